"""p2pledger link describe, propose, vote and list."""

from __future__ import annotations

from itertools import permutations
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.links.shared import DirectoriesOption, OnOption, chosen, pairs_of, require_none_skipped, with_ledgers
from p2pledger.cli.options import JsonOption, SignerOption
from p2pledger.cli.output import command, echo, emit, list_command, print_list, short_id
from p2pledger.cli.shared.risks import AcceptRiskOption, risk_scope
from p2pledger.cli.shared.views import plain_of, time_text
from p2pledger.cli.shared.waiting import print_waits
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.amounts import amount_text

if TYPE_CHECKING:
    from p2pledger.primitives.responses.cross_ledger import LedgerLinkLine
    from p2pledger.primitives.responses.governance import ProposalLine
    from p2pledger.services.relay.descriptions import Description
    from p2pledger.services.relay.linked import LinkedLedgers

_Described = Annotated[Path, typer.Argument(metavar="FILE", help="The other network's description.")]
_Hash = Annotated[
    str | None,
    typer.Option("--genesis-hash", metavar="HASH", help="The other network's hash, known from another source."),
]


@command
def describe(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="The file to write; it must not exist.")],
    on: OnOption = "",
    directories: DirectoriesOption = None,
    as_json: JsonOption = False,
) -> None:
    """Write a network's public description: its genesis, and the proof of its present validators.

    \b
    Example: p2pledger link describe cash.description -d cash
    """
    from p2pledger.engine.storage.files import write_durably

    found = with_ledgers(directories, lambda linked: linked.describe(chosen(on, list(linked.ledgers))))
    try:
        write_durably(file, found.data, fresh=True)
    except OSError as error:
        raise InvalidInput(f"{file} cannot be written", why=error.strerror or str(error), code="no_file") from None
    if as_json:
        emit("p2pledger.link.describe/1", {"file": str(file), "genesis_hash": found.genesis.hash.hex()})
    else:
        print(found.text())


@command
def propose(
    file: _Described,
    name: Annotated[str, typer.Option("--name", help="The other network's name on this ledger.")],
    by: SignerOption,
    trust_period: Annotated[
        str | None,
        typer.Option(
            "--trust-period", metavar="DURATION", help="The link lapses after so long without a header; at first 14d."
        ),
    ] = None,
    max_open: Annotated[
        int | None, typer.Option("--max-open", min=1, help="The most open earmarks; at first 10,000.")
    ] = None,
    max_per_party: Annotated[
        int | None, typer.Option("--max-per-party", min=1, help="The same for one party; at first 1,000.")
    ] = None,
    caps: Annotated[
        list[str] | None,
        typer.Option("--cap", metavar="ASSET=AMOUNT", help="The most earmarked at once; only capped assets then pass."),
    ] = None,
    genesis_hash: _Hash = None,
    on: OnOption = "",
    directories: DirectoriesOption = None,
    as_json: JsonOption = False,
    no_caps: Annotated[bool, typer.Option("--no-caps", help="Remove the caps of the link that is renewed.")] = False,
    accept_risk: AcceptRiskOption = None,
) -> None:
    """Propose a link to another network, or renew one. The other network must vote a link back.

    A renewal keeps the limits that it does not name. With --cap, give all caps, or 'without ASSET' to remove one.

    \b
    Example: p2pledger link propose cash.description --name cash --by CCDC -d securities
    """
    from p2pledger.client.api.preparing.expiry import duration_ms
    from p2pledger.primitives.notation.operations import WITHOUT

    if caps and no_caps:
        raise InvalidInput("--cap and --no-caps exclude each other", hint="Leave one out", code="usage")
    limits = {limit: value for limit, value in (("max_open", max_open), ("max_per_party", max_per_party)) if value}
    if trust_period is not None:
        if not (period_ms := duration_ms(trust_period)):
            raise InvalidInput(f"{trust_period!r} is not a duration", hint="Write it like 14d", code="usage")
        limits["trust_period_s"] = period_ms // 1_000
    other = _described(file, genesis_hash)
    removed = {each.removeprefix(WITHOUT).strip(): None for each in caps or () if each.startswith(WITHOUT)}
    stated = pairs_of("--cap", [each for each in caps or () if not each.startswith(WITHOUT)], "ASSET=AMOUNT")
    if both := stated.keys() & removed.keys():
        raise InvalidInput(f"the cap of {min(both)} is both given and removed", code="usage")
    capped = {**stated, **removed} if caps or no_caps else None

    async def work(linked: LinkedLedgers) -> ProposalLine:
        return await linked.propose_link(_own(linked, on, other), other, by=by, name=name, caps=capped, **limits)

    with risk_scope(accept_risk):
        line = with_ledgers(directories, work)
    _print_result(line, as_json)
    echo(f"next, each voter: p2pledger link vote {line.number} FILE --by MEMBER")


@command
def vote(
    proposal: Annotated[int, typer.Argument(metavar="NUMBER", min=1, help="The proposal's number.")],
    file: _Described,
    by: SignerOption,
    genesis_hash: _Hash = None,
    on: OnOption = "",
    directories: DirectoriesOption = None,
    as_json: JsonOption = False,
) -> None:
    """Vote for a link, after checking the proposal against a description that you have obtained yourself.

    'network proposal show' prints its limits, and 'network proposal vote' votes against it.

    \b
    Example: p2pledger link vote 1 cash.description --by CSDC -d securities
    """
    other = _described(file, genesis_hash)
    line = with_ledgers(directories, lambda linked: linked.vote_link(_own(linked, on, other), proposal, other, by=by))
    _print_result(line, as_json)


def _described(file: Path, genesis_hash: str | None) -> Description:
    from p2pledger.services.relay.descriptions import Description

    other = Description.load(file, genesis_hash)
    echo(other.text())
    if genesis_hash is None:
        echo("Anybody can write such a file: confirm the genesis hash with that network's members.")
    return other


def _own(linked: LinkedLedgers, on: str, other: Description) -> str:
    described = other.genesis.network_id
    others = [name for name, each in linked.ledgers.items() if each.client.genesis.network_id != described]
    if not others or (on in linked.ledgers and on not in others):
        hint = "Give the other network's description, and your own network's directory"
        raise InvalidInput("the file describes your own network, not the one to link to", hint=hint, code="usage")
    return chosen(on, others)


def _print_result(line: ProposalLine, as_json: bool) -> None:
    from p2pledger.cli.governance.proposal_text import standing_text

    if as_json:
        emit("p2pledger.link.proposal/1", plain_of(line))
    else:
        print(f"proposal {line.number}: {standing_text(line)}")
        print_waits([f"further votes on proposal {line.number}"] * (line.status == "open"))


@list_command
def listed(directories: DirectoriesOption = None, as_json: JsonOption = False) -> None:
    """List each ledger's links to others. It warns of a link that would refuse the other ledger's proofs."""
    from p2pledger.services.relay.link_checks import LinkChecks
    from p2pledger.services.relay.views import hash_of

    faults: list[str] = []
    missing: list[str] = []

    async def work(linked: LinkedLedgers) -> list[tuple[str, LedgerLinkLine]]:
        checks = LinkChecks(linked.ledgers)
        found = [(on, line) for on in linked.ledgers for line in await linked.links(on)]
        faults.extend([await checks.find_fault(on, line.ledger) for on, line in found])
        hashes = {on: hash_of(ledger.client) for on, ledger in linked.ledgers.items()}
        statuses = {(on, line.ledger): line.status for on, line in found}
        for on, other in permutations(hashes, 2):
            if (on, hashes[other]) not in statuses and statuses.get((other, hashes[on]), "closed") != "closed":
                missing.append(await checks.find_fault(on, hashes[other]))
        return found

    skipped: list[str] = []
    lines = with_ledgers(directories, work, needs_all=False, skipped=skipped)
    if as_json:
        values: list[dict[str, Any]] = [
            {"on": on, **plain_of(line), "trouble": fault} for (on, line), fault in zip(lines, faults, strict=True)
        ]
        emit("p2pledger.link.list/1", {"lines": values, "missing": missing})
    else:
        print_list(
            lines,
            ("on", lambda each: each[0]),
            ("link to", lambda each: each[1].name),
            ("genesis", lambda each: short_id(each[1].ledger)),
            ("status", lambda each: each[1].status),
            (">height", lambda each: each[1].height),
            ("trusted until", lambda each: time_text(each[1].trusted_until_ms)),
            (">open", lambda each: each[1].open),
            (">most", lambda each: each[1].max_open),
            ("caps", lambda each: _caps_text(each[1])),
        )
        for (_, line), fault in zip(lines, faults, strict=True):
            if fault and line.status != "closed":
                echo(f"warning: {fault}")
        for fault in missing:
            echo(f"warning: {fault}")
    require_none_skipped(skipped)


def _caps_text(line: LedgerLinkLine) -> str:
    return ", ".join(f"{amount_text(each.cap, each.decimals)} {asset_text(each.asset)}" for each in line.assets)
