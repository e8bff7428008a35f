"""The central bank, which opens the first period and closes each one.

The bank runs no server. Its folder stores the opening notes of the current period, under the period's id. It writes the
next period's notes before it sends their roots to the ledger. So the folder always has the notes of the ledger's
current period. Every other step is idempotent: after a crash, run ``close`` or ``resume`` again.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path

from p2pledger.client.api.sending.business_rules import require_business_rules
from p2pledger.engine.storage.errors import DamagedStore
from p2pledger.engine.storage.files import write_durably
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.rscoin import (
    MAX_SHARDS,
    NOTE_ID_BYTES,
    SHARD_SIZE,
    EndRscoin,
    ExpelMintette,
    MintetteAddress,
    Note,
    OpenRscoinPeriod,
)
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.rscoin import RscoinEntries, RscoinScheme
from p2pledger.services.rscoin.audit import Audit, audit
from p2pledger.services.rscoin.committee import TIMEOUT_S, address_of, address_text, committee_of
from p2pledger.services.rscoin.journal import locked
from p2pledger.services.rscoin.party import Party
from p2pledger.services.rscoin.protocol import Period, RscoinFailed, by_shard, root_of, split_notes, total_of
from p2pledger.services.rscoin.wallet import receipt_of


@dataclass(frozen=True, slots=True)
class Closing:
    """The result of closing a period. ``notes`` and ``total`` are those of the next one. Keys and ids are hexadecimal.

    ``expelled`` has the offence of each cheating mintette. The ``silent`` mintettes sent no complete log, and the
    ``unreached`` ones lack the new period.
    """

    period: int
    payments: int
    void: tuple[str, ...]
    covered: Decimal
    expelled: dict[str, str]
    silent: tuple[str, ...]
    unreached: tuple[str, ...]
    notes: int
    total: Decimal


def _addresses(texts: Sequence[str]) -> list[MintetteAddress]:
    addresses = list(map(address_of, texts))
    if len({each.key for each in addresses}) != len(addresses):
        raise InvalidInput("a mintette is named twice", code="usage")
    return addresses


def _shards(texts: Sequence[str]) -> list[MintetteAddress]:
    if len(texts) % SHARD_SIZE or not 0 < len(texts) <= SHARD_SIZE * MAX_SHARDS:
        raise InvalidInput(f"name {SHARD_SIZE} mintettes for each of 1 to {MAX_SHARDS} shards", code="usage")
    return _addresses(texts)


class Bank:
    """The central bank's calls. ``party`` is the issuer of the money. Mintettes are written ``KEY@HOST:PORT``."""

    def __init__(self, party: Party, folder: str | Path, *, timeout_s: float = TIMEOUT_S) -> None:
        self._party, self._timeout_s = party, timeout_s
        self._folder = Path(folder) / party.scheme_id.hex()[:16]

    async def open(self, mintettes: Sequence[str]) -> tuple[str, ...]:
        """Open a scheme, and return the keys of the mintettes that it did not reach."""
        addresses = _shards(mintettes)
        with locked(self._folder, "the bank"):
            ended = await self._party.scheme_if_any()
            if ended is None:
                return await self._open(1, addresses, [], 0, 0)
            if ended.mintettes:
                raise InvalidInput("a period is open already", hint="Close it instead", code="already_open")
            return await self._open(ended.period + 1, addresses, [], ended.entries, 0)

    async def end(self) -> RscoinScheme:
        """End the scheme if its reserve is empty or its notice period is over. Otherwise give notice (``ends_ms``)."""
        party = self._party
        with locked(self._folder, "the bank"):
            (await party.send(EndRscoin(party.account, party.asset))).check()
            return await party.scheme()

    async def resume(self) -> tuple[str, ...]:
        """Give the current period to the mintettes that lack it, and return the keys of those that it did not reach."""
        with locked(self._folder, "the bank"):
            period = self._party.period_of(await self._scheme())
            return await self._start(period, self._notes(period))

    async def close(
        self,
        *,
        mintettes: Sequence[str] = (),
        spares: Sequence[str] = (),
        receipts: Sequence[bytes] = (),
        cover: str | int | Decimal = 0,
        force: bool = False,
    ) -> Closing:
        """Seal and audit the period, report its cheats to the ledger, and open the next.

        The next period uses ``mintettes``, by default the current ones, and ``spares`` replace any that are expelled.
        ``receipts`` are checked against the logs. ``cover`` is the most that the bank pays to honour double spends.
        Raises RscoinFailed ``logs_missing`` if a payment with a receipt could be lost, unless ``force``; and
        ``spares_needed``. The period then stays sealed until it is closed.
        """
        party, chosen, unused = self._party, _shards(mintettes) if mintettes else [], _addresses(spares)
        shown, limit = list(map(receipt_of, receipts)), party.units(cover)
        await require_business_rules(party.client)  # A later refusal would leave the period sealed.
        with locked(self._folder, "the bank"):
            scheme = await self._scheme()
            period = party.period_of(scheme)
            opening = self._notes(period)
            chosen = chosen or list(period.mintettes)
            unused = [each for each in unused if each.key not in {other.key for other in chosen}]
            async with committee_of(period, party.keypair, self._timeout_s) as committee:
                logs = await committee.seal(await committee.start(opening))
            result = audit(period, [note for shard in opening for note in shard], logs, shown, limit)
            scheme = await self._report(result)
            if result.short and not force:
                silent = ", ".join(key.hex()[:16] for key in result.silent)
                hint = (
                    "Start the mintettes that do not answer, and close the period again. Forcing it can lose payments "
                    "that have receipts"
                )
                what = f"too few mintettes of shard {result.short[0]} delivered their sealed logs"
                raise RscoinFailed(what, why=f"silent: {silent}", hint=hint, code="logs_missing")
            expelled = {line.key for line in scheme.named if line.offence}
            unused = [each for each in unused if each.key not in expelled]
            if len(cheats := [each for each in chosen if each.key in expelled]) > len(unused):
                why, hint = (
                    ", ".join(map(address_text, cheats)),
                    "Close the period again, with a spare mintette for each",
                )
                raise RscoinFailed(
                    "more mintettes were expelled than there are spares", why=why, hint=hint, code="spares_needed"
                )
            chosen = [unused.pop(0) if each in cheats else each for each in chosen]
            notes = await self._with_entries(result.notes, scheme)
            unreached = await self._open(period.number + 1, chosen, notes, scheme.entries, result.covered)
        return Closing(
            period.number,
            result.payments,
            tuple(each.hex() for each in result.void),
            party.amount(result.covered),
            {each.mintette.hex(): each.offence for each in result.evidence},
            tuple(each.hex() for each in result.silent),
            unreached,
            len(notes),
            party.amount(total_of(notes)),
        )

    async def _scheme(self) -> RscoinScheme:
        scheme = await self._party.scheme()
        if scheme.central_bank != self._party.account:
            raise InvalidInput("only the issuer of the money may open and close its periods", code="not_the_bank")
        return scheme

    async def _report(self, result: Audit) -> RscoinScheme:
        party = self._party
        for each in result.evidence:
            outcome = await party.send(
                ExpelMintette(party.account, party.asset, each.mintette, each.first, each.second)
            )
            if outcome.code != Reason.BAD_EVIDENCE:  # It was expelled before.
                outcome.check()
        return await party.scheme()

    async def _with_entries(self, audited: Iterable[bytes], scheme: RscoinScheme) -> list[bytes]:
        """Return the audited notes, updated with the ledger's issues and redemptions."""
        notes, number = {note[:NOTE_ID_BYTES]: note for note in audited}, scheme.included
        while number < scheme.entries:
            page = (await self._party.client.view(RscoinEntries, "rscoin_entries", scheme.asset, number)).statement
            if not page.lines or page.lines[0].number != number:
                raise RscoinFailed(
                    "the node's list of RSCoin entries has a gap", hint="Close the period again", code="stale_entries"
                )
            for entry in page.lines[: scheme.entries - number]:
                if entry.is_issue:
                    notes[entry.note] = Note(entry.note, entry.owner, entry.amount).encode()
                else:
                    notes.pop(entry.note, None)
                number += 1
        return list(notes.values())

    async def _open(
        self, number: int, mintettes: list[MintetteAddress], notes: list[bytes], entries: int, cover: int
    ) -> tuple[str, ...]:
        party, shards = self._party, by_shard(notes, len(mintettes) // SHARD_SIZE)
        period = Period(party.scheme_id, number, tuple(mintettes), tuple(map(root_of, shards)))
        write_durably(self._path(period), b"".join(notes), mode=0o600)
        terms = number, period.mintettes, period.roots, entries, total_of(notes), cover
        (await party.send(OpenRscoinPeriod(party.account, party.asset, *terms))).check()
        for path in self._folder.glob("*.notes"):
            if path != self._path(period):
                path.unlink()
        return await self._start(period, shards)

    async def _start(self, period: Period, shards: list[list[bytes]]) -> tuple[str, ...]:
        async with committee_of(period, self._party.keypair, self._timeout_s) as committee:
            return tuple(key.hex() for key in await committee.start(shards))

    def _path(self, period: Period) -> Path:
        return self._folder / f"{period.number}-{period.id.hex()[:32]}.notes"

    def _notes(self, period: Period) -> list[list[bytes]]:
        path = self._path(period)
        shards = by_shard(split_notes(path.read_bytes()) if path.exists() else [], len(period.roots))
        if tuple(map(root_of, shards)) != period.roots:
            hint = "Restore it, or join the files 'notes' of one mintette of each shard"
            what = f"the bank's notes of period {period.number} are missing or damaged"
            raise DamagedStore(what, where=str(path), hint=hint)
        return shards
