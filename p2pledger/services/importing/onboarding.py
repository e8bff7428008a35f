"""Onboards parties from GLEIF's files: registers them by LEI, and records their flags and parents as claims.

Only differences are sent, so it can run on every new file. A file may be a delta: data that it omits stay unchanged.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from tempfile import gettempdir
from typing import Final

import trio

from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.client.api.client import Client
from p2pledger.client.api.ledger import Ledger
from p2pledger.engine.storage.scratch import scratch_in
from p2pledger.market.conditions.claims import Claim, Trusted, topic_key
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.groups import DIRECT_PARENT, LEI_FLAGGED, ULTIMATE_PARENT, ultimate_parent
from p2pledger.primitives.market.parties import is_valid_lei
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.text.csv_writer import csv_lines
from p2pledger.services.importing.gleif import DELETED, Entity, Relationship, read_gleif
from p2pledger.services.importing.market import Market
from p2pledger.services.importing.run import import_market

_TOPIC_OF: Final = {"IS_DIRECTLY_CONSOLIDATED_BY": DIRECT_PARENT, "IS_ULTIMATELY_CONSOLIDATED_BY": ULTIMATE_PARENT}
_MAX_CLAIM_BYTES: Final = 64
UNSIGNED: Final = "not signed yet"
"""The match status of a new party whose registration waits in a draft for its own signature."""


@dataclass(frozen=True, slots=True)
class Onboarded:
    """A party with an LEI, and what the files say of it. ``changes`` counts the claims issued or revoked."""

    party: str
    lei: str
    match: str
    legal_name: str
    flag: str
    direct_parent: str
    ultimate_parent: str
    changes: int


@dataclass(slots=True)
class Extract:
    """The data taken from GLEIF's files: all companies' parents, and the records of the wanted companies and parents.

    A parent is "" if the relationship has ended.
    """

    entities: dict[str, Entity] = field(default_factory=dict)
    parents: dict[str, dict[str, str]] = field(default_factory=lambda: {DIRECT_PARENT: {}, ULTIMATE_PARENT: {}})
    ended: set[tuple[str, str, str]] = field(default_factory=set)
    """The topic, child and parent of the wanted companies' relationships that have ended."""

    def has_ended(self, lei: str, topic: str, parent: str) -> bool:
        """Return whether the files end the relationship with this parent.

        The end of a former parent does not affect the current one.
        """
        if lei in self.parents[topic] and not self.parents[topic][lei]:
            return (topic, lei, parent) in self.ended
        return True

    def parents_of(self, lei: str) -> dict[str, str]:
        """Return the parents that the files determine, by topic."""
        direct, ultimate = self.parents[DIRECT_PARENT], self.parents[ULTIMATE_PARENT]
        found = {DIRECT_PARENT: direct[lei]} if lei in direct else {}
        if found or lei in ultimate:
            found[ULTIMATE_PARENT] = ultimate_parent(lei, direct, ultimate)
        return {topic: "" if parent == lei else parent for topic, parent in found.items()}

    def knows_top(self, lei: str) -> bool:
        """Return whether the files state a company's ultimate parent, or any parent of its direct parent.

        A delta file may contain only the direct parent, which is not enough to determine the ultimate one.
        """
        direct, ultimate = self.parents[DIRECT_PARENT], self.parents[ULTIMATE_PARENT]
        return lei in ultimate or direct.get(lei) in direct or direct.get(lei) in ultimate

    def claims_of(self, lei: str) -> dict[str, str]:
        """Return the value of each claim that the files determine; "" if there should be none."""
        claims = {LEI_FLAGGED: self.entities[lei].flag} if lei in self.entities else {}
        for topic, parent in self.parents_of(lei).items():
            name = self.entities[parent].legal_name if parent in self.entities else ""
            claims[topic] = " ".join(f"{parent} {name}".split())
        return {topic: each.encode()[:_MAX_CLAIM_BYTES].decode(errors="ignore") for topic, each in claims.items()}


def extract(files: Sequence[str | Path], leis: Collection[str]) -> Extract:
    """Read the files, relationships first. Later files overrule earlier ones."""
    found = Extract()
    of_relationships = [isinstance(next(read_gleif(each), None), Relationship) for each in files]
    for path in (path for path, is_of in zip(files, of_relationships, strict=True) if is_of):
        _read_relationships(path, found, leis)
    wanted = {*leis, *(parent for lei in leis for parent in found.parents_of(lei).values())}
    for path in (path for path, is_of in zip(files, of_relationships, strict=True) if not is_of):
        records = [each for each in read_gleif(path) if isinstance(each, Entity) and each.lei in wanted]
        found.entities.update((each.lei, each) for each in sorted(records, key=_is_current))
    return found


def _is_current(record: Entity | Relationship) -> bool:
    """Return whether a record is current, rather than left over from an LEI's transfer to another LEI issuer.

    During a transfer, GLEIF's concatenated file has both the old record and the new one.
    """
    return record.registration_status not in ("PENDING_ARCHIVAL", "TRANSFERRED")


def _read_relationships(path: str | Path, found: Extract, leis: Collection[str]) -> None:
    """Apply one file. Raises InvalidInput if it gives a wanted company two parents, and neither record has lapsed."""
    standing: dict[tuple[str, str], dict[str, int]] = {}
    for each in read_gleif(path):
        if not isinstance(each, Relationship) or not (topic := _TOPIC_OF.get(each.kind)):
            continue
        parents, key = found.parents[topic], (topic, each.child)
        if each.is_in_force:
            standing.setdefault(key, {})[each.parent] = _is_current(each) * (1 + (each.registration_status != "LAPSED"))
            continue
        if each.registration_status in ("DUPLICATE", "PENDING_VALIDATION"):  # They say nothing of the real record.
            continue
        if each.registration_status == DELETED:
            standing.get(key, {}).pop(each.parent, None)
        if parents.get(each.child, each.parent) == each.parent:
            parents[each.child] = ""
        if each.child in leis:
            found.ended.add((topic, each.child, each.parent))
    for (topic, child), ranks in standing.items():
        best = [parent for parent, rank in ranks.items() if rank == max(ranks.values())]
        if best[1:] and child in leis:
            why = f"{child} has both {best[0]} and {best[1]} as its {topic.replace('_', ' ')}"
            raise InvalidInput(f"cannot read {path}", why=why, code="bad_gleif_file")
        if best:
            found.parents[topic][child] = best[-1]


async def onboard(
    files: Sequence[str | Path],
    directory: Path,
    by: str,
    *,
    register: Mapping[str, str] | None = None,
    roles: str = "investor",
    accept_lapsed: bool = False,
    dry_run: bool = False,
    node: str = "",
) -> list[Onboarded]:
    """Check every party that has an LEI, as the depository, operator or regulator ``by``.

    ``register`` maps the LEIs of new parties to their public keys; for an empty one a key is made in the directory.
    A party whose key is elsewhere gets a draft to sign, and its claims in the first run after that.
    """
    remote, register = RemoteNetwork(directory, node=node), register or {}
    if bad := [lei for lei in register if not is_valid_lei(lei)]:
        raise InvalidInput(
            f"{bad[0]} is not a valid LEI", hint="Check its 20 characters for a typing error", code="bad_lei"
        )
    _, known = await _parties(remote, by, node)
    async with remote.connect(by, node) as client:
        for lei, key in register.items():
            if key and lei in known:
                await _require_key(client, lei, key, *known[lei])
    found = await trio.to_thread.run_sync(extract, files, {*known, *register})
    new = [_admissible(found, lei, accept_lapsed) for lei in register if lei not in known]
    if new:
        rows = [(each.legal_name, roles, each.country, each.lei, by, register[each.lei]) for each in new]
        await _register(rows, directory, dry_run, node)
    issuer, parties = await _parties(remote, by, node)
    lines = []
    async with remote.connect(by, node) as client:
        ledger = Ledger(client, await remote.keypairs(client, [by]))
        for lei, (name, account) in ({x.lei: (x.legal_name, b"") for x in new} | parties).items():
            claims, entity = found.claims_of(lei), found.entities.get(lei)
            is_unsigned = not account and not dry_run
            operations = (
                [] if is_unsigned else await _changes(client, issuer, account, claims, partial(found.has_ended, lei))
            )
            if not found.knows_top(lei) and all(fields["topic"] != DIRECT_PARENT for _, fields in operations):
                operations = [each for each in operations if each[1]["topic"] != ULTIMATE_PARENT]
            if operations and not dry_run:
                (await ledger.all_of(await _trust(client, issuer, operations) + operations)).check()
            match = "not in the files" if entity is None else "matched" if lei in known else "new"
            facts = (entity.legal_name, entity.flag) if entity else ("", "")
            parents = claims.get(DIRECT_PARENT, ""), claims.get(ULTIMATE_PARENT, "")
            lines.append(Onboarded(name, lei, UNSIGNED if is_unsigned else match, *facts, *parents, len(operations)))
    return sorted(lines, key=lambda each: (not each.flag, each.party))


async def _parties(remote: RemoteNetwork, by: str, node: str) -> tuple[bytes, dict[str, tuple[str, bytes]]]:
    """Return the account of ``by``, and the name and account of each party by its LEI."""
    async with remote.connect(by, node) as client:
        market = Market(remote, client)
        await market.load()
    if (issuer := market.find_party(by)) is None:
        raise InvalidInput(f"there is no party {by!r}", code="unknown_account")
    parties = {line.lei: (line.name, account) for account, line in market.parties.items() if line.lei}
    return issuer, parties


async def _require_key(client: Client, lei: str, key: str, name: str, account: bytes) -> None:
    """Refuse a second key for an LEI. A party that has replaced its keys since its registration is not compared."""
    policy = Policy.decode((await client.party(account)).policy)
    if policy.version == 1 and key.lower() not in {each.hex() for each, _ in policy.keys}:
        raise InvalidInput(f"cannot register {lei}", why=f"{name} has that LEI, and another key", code="bad_party")


def _admissible(found: Extract, lei: str, accept_lapsed: bool) -> Entity:
    entity = found.entities.get(lei)
    if entity is None:
        raise InvalidInput(f"the files have no record of {lei}", hint="Use a full file", code="unknown_lei")
    is_lapsed = entity.flag == "registration lapsed"
    if entity.flag and not (is_lapsed and accept_lapsed):
        hint = "Have it renewed, or give --accept-lapsed" if is_lapsed else ""
        raise InvalidInput(f"cannot register {lei}", why=entity.flag, hint=hint, code="flagged_lei")
    return entity


async def _register(rows: Sequence[Sequence[str]], directory: Path, dry_run: bool, node: str) -> None:
    with scratch_in(Path(gettempdir())) as folder:
        path = folder / "parties.csv"
        with path.open("w", encoding="utf-8", newline="") as file:
            file.writelines(csv_lines(("name", "roles", "country", "lei", "sponsor", "public_key"), rows))
        report = await import_market([path], directory, dry_run=dry_run, node=node)
    if not report.ok:
        why = "; ".join(str(each).replace(str(folder), "").lstrip("/") for each in report.problems[:3])
        raise InvalidInput("cannot register the new parties", why=why, code="bad_party")


async def _changes(
    client: Client, issuer: bytes, account: bytes, claims: Mapping[str, str], has_ended: Callable[[str, str], bool]
) -> list[tuple[str, dict[str, str]]]:
    operations: list[tuple[str, dict[str, str]]] = []
    for topic, value in claims.items():
        row = (await client.row(Claim.table, account + topic_key(topic) + issuer)).value if account else None
        present, fields = Claim.decode(row).value if row else "", {"issuer": issuer.hex(), "subject": account.hex()}
        if present and not value:
            if topic == LEI_FLAGGED or has_ended(topic, present.partition(" ")[0]) or _revokes_direct(operations):
                operations.append(("revoke_claim", {**fields, "topic": topic}))
        elif value != present and not (topic != LEI_FLAGGED and present.startswith(f"{value} ")):  # Keep a known name.
            operations.append(("issue_claim", {**fields, "topic": topic, "value": value}))
    return operations


def _revokes_direct(operations: Sequence[tuple[str, dict[str, str]]]) -> bool:
    return any(name == "revoke_claim" and fields["topic"] == DIRECT_PARENT for name, fields in operations)


async def _trust(
    client: Client, issuer: bytes, operations: Sequence[tuple[str, dict[str, str]]]
) -> list[tuple[str, dict[str, str]]]:
    """Return the operations that make the issuer trusted for the claims' topics, where it is not trusted yet."""
    topics = [fields["topic"] for name, fields in operations if name == "issue_claim"]
    return [
        ("trust_issuer", {"by": issuer.hex(), "issuer": issuer.hex(), "topic": topic, "on": "on"})
        for topic in topics
        if (await client.row(Trusted.table, topic_key(topic) + issuer)).value is None
    ]
