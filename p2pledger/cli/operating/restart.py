"""p2pledger network restart: continue a network that has lost its quorum (docs/operating/disaster-recovery.md)."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2pledger.cli.operating.genesis import write_new
from p2pledger.cli.options import DEFAULT_DIRECTORY, InstitutionOption, JsonOption
from p2pledger.cli.output import command, echo, emit, listing
from p2pledger.cli.shared.risks import AcceptRiskOption, confirm, risk_scope, warn
from p2pledger.client.risks import Risk

if TYPE_CHECKING:
    from p2pledger.cluster.restart_plan import Plan
    from p2pledger.primitives.chain.genesis import Genesis

app = typer.Typer(help="Restart a network that has lost its quorum.", no_args_is_help=True)

_MAX_NAMES: Final = 40

PlanArgument = Annotated[Path, typer.Argument(help="The restart file.")]
HashOption = Annotated[
    str,
    typer.Option(
        "--genesis-hash",
        metavar="HEX",
        help="The new genesis hash, from a surviving validator; required without an up-to-date node.",
    ),
]


@app.command()
@command
def report(
    file: Annotated[Path, typer.Argument(help="The report to write; it must not exist.")],
    yes: Annotated[bool, typer.Option("--yes", help="Confirm this irreversible step.")] = False,
    directory: InstitutionOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Report a stopped node's final blocks and finalise votes. The node can never run on the old chain again.

    \b
    Example: p2pledger network restart report Alpha.report --yes -d alpha
    """
    from p2pledger.client.access.institution import Institution
    from p2pledger.cluster import restarting
    from p2pledger.engine.storage.files import write_durably
    from p2pledger.primitives.errors import InvalidInput

    institution = Institution.load(directory)
    restarting.restartable_genesis(directory)
    if not yes:
        raise InvalidInput(
            f"once it has written a restart report, {institution.card.name} can run again only after a restart of the "
            "network",
            hint="If the lost validators cannot come back with their vote logs, add --yes",
            code="usage",
        )
    _require_new(file)
    made = restarting.make_report(institution)
    write_durably(file, restarting.encode_report(made), mode=0o600, fresh=True)
    if as_json:
        values = {"file": str(file), "name": made.name, "final_height": made.final_height}
        emit("p2pledger.restart.report/1", {**values, "knows_votes": made.knows_votes})
    else:
        print(f"{file}: {made.name} has final height {made.final_height:,}")
    if not made.knows_votes:
        echo("warning: the vote log is lost or a copy, so this report gives blocks and does not count as a survivor's")
    echo("next: send it to the survivor with the greatest final height; it holds the transactions of the last blocks")


@app.command()
@command
def propose(
    file: Annotated[Path, typer.Argument(help="The restart file to write; it must not exist.")],
    reports: Annotated[list[Path], typer.Argument(help="The reports of all survivors, this node's included.")],
    validators: Annotated[
        list[Path], typer.Option("--validator", metavar="CARD", help="A card of new validators; may be repeated.")
    ],
    directory: InstitutionOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
    accept_risk: AcceptRiskOption = None,
) -> None:
    """Choose the last block from the reports, and the new validators.

    \b
    Example: p2pledger network restart propose draft.restart *.report --validator cards.toml -d alpha
    """
    from p2pledger.client.access.cards import parse_cards, read_toml
    from p2pledger.client.access.institution import Institution
    from p2pledger.cluster import restarting

    institution, genesis = Institution.load(directory), restarting.restartable_genesis(directory)
    _require_new(file)
    cards = [card for path in validators for card in parse_cards(read_toml(path, "card"), str(path))]
    plan = restarting.make_plan(institution, [restarting.load_report(path, genesis) for path in reports], cards)
    risks = _risks(plan, genesis)
    confirm({Risk.LOST_BLOCKS: risks, Risk.HALT: plan.stall_risks()}, accept_risk)
    seated = {seat.key for seat in plan.restart.validators.members}
    old = {seat.key for each in plan.record.sets.values() for seat in each.members}
    if dropped := sorted(each.name for each in plan.record.reports if each.key in old - seated):
        warn(f"no card names the node of {', '.join(dropped)}, which would lose its seat")
    write_new(file, plan.encode())
    _show(plan, file, risks, as_json)
    echo(f"next: send {file} to all members, and the genesis hash by another channel")
    echo("      each runs 'p2pledger network restart sign'")


@app.command()
@command
def show(file: PlanArgument, directory: InstitutionOption = DEFAULT_DIRECTORY, as_json: JsonOption = False) -> None:
    """Check a restart file, and show its validators and signers. It also rechecks the choice of the last block."""
    from p2pledger.cluster import restarting

    plan = restarting.load_plan(file)
    risks = _risks(plan, restarting.restartable_genesis(directory))
    confirm({Risk.LOST_BLOCKS: risks}, None, is_harmless=True)
    _show(plan, file, risks, as_json)


@app.command()
@command
def sign(
    file: PlanArgument,
    out: Annotated[Path | None, typer.Option("--out", help="The file to write; by default NAME.approval.")] = None,
    keys: Annotated[
        list[Path] | None, typer.Option("--key", metavar="FILE", help="Sign with these keys, not the member key.")
    ] = None,
    genesis_hash: HashOption = "",
    replace: Annotated[
        bool, typer.Option("--replace", help="Sign even though a competing restart was signed here.")
    ] = False,
    directory: InstitutionOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
    accept_risk: AcceptRiskOption = None,
) -> None:
    """Check a restart, and sign it with this institution's member key. Nothing is sent.

    \b
    Example: p2pledger network restart sign draft.restart --genesis-hash HASH -d alpha
    """
    from p2pledger.client.access.institution import Institution
    from p2pledger.client.access.keyfiles import KeyFile
    from p2pledger.cluster import restarting

    plan, institution = restarting.load_plan(file), Institution.load(directory)
    _require_new(out := out or Path(f"{institution.card.name}.approval"))
    is_checked = restarting.check(plan, directory, _hash(genesis_hash, directory), institution)
    risks = _risks(plan, restarting.restartable_genesis(directory))
    confirm({Risk.LOST_BLOCKS: risks, Risk.HALT: restarting.own_seat_risks(plan, institution)}, accept_risk)
    keypairs = [KeyFile.load(path).keypair for path in keys or [institution.member_key_file]]
    restarting.sign(plan, directory, keypairs, out, is_second=replace)
    _show(plan, out, risks, as_json, state_checked=is_checked)
    if is_checked:
        echo("the state, the members and the old validators are those of this node")
    else:
        echo("no node here has the state, so the members and the old validators rest on the genesis hash")
    echo(f"next: send {out} to whoever runs 'p2pledger network restart assemble'")


@app.command()
@command
def assemble(
    file: PlanArgument,
    approvals: Annotated[list[Path], typer.Argument(help="The members' signature files.")],
    out: Annotated[Path, typer.Option("--out", help="The signed restart file to write.")] = Path("signed.restart"),
    directory: InstitutionOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Add the members' signatures. More than two thirds of the members must have signed."""
    from p2pledger.cluster import restarting

    plan = restarting.assemble(restarting.load_plan(file), approvals)
    risks = _risks(plan, genesis := restarting.restartable_genesis(directory))
    plan.require_approved(genesis)
    write_new(out, plan.encode())
    _show(plan, out, risks, as_json)
    echo(f"next: send {out} to everybody; each runs 'p2pledger network restart accept'")


@app.command()
@command
def accept(
    file: PlanArgument,
    genesis_hash: HashOption = "",
    genesis: Annotated[
        Path | None,
        typer.Option("--genesis", metavar="FILE", help="Update only this genesis file, which a client program uses."),
    ] = None,
    directory: InstitutionOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
    accept_risk: AcceptRiskOption = None,
) -> None:
    """Accept a signed restart. From then on, this directory refuses the old chain.

    \b
    Example: p2pledger network restart accept signed.restart --genesis-hash HASH -d alpha
    """
    from p2pledger.client.access.institution import Institution
    from p2pledger.cluster import restarting
    from p2pledger.primitives.errors import InvalidInput

    plan, known = restarting.load_plan(file), _hash(genesis_hash, directory)
    if genesis is not None and not genesis.is_file():
        raise InvalidInput("there is no genesis file here", where=str(genesis), code="no_file")
    risks = _risks(plan, restarting.restartable_genesis(genesis or directory))
    confirm({Risk.LOST_BLOCKS: risks}, accept_risk)
    with risk_scope(accept_risk):
        if genesis is None:
            restarting.accept(plan, Institution.load(directory), known)
        else:
            restarting.accept_in_file(plan, genesis, known)
    _show(plan, file, risks, as_json)
    echo("next: start the node and the programs that use this genesis")


def _require_new(path: Path) -> None:
    """Check that a new file can be written, before the step that cannot be undone."""
    from tempfile import TemporaryFile

    from p2pledger.primitives.errors import InvalidInput

    if path.exists():
        raise InvalidInput(f"{path} exists already", hint="Choose another file", code="exists")
    if not path.parent.is_dir():
        raise InvalidInput(f"{path.parent} is not a directory", code="no_directory")
    try:
        with TemporaryFile(dir=path.parent, buffering=0) as probe:
            probe.write(bytes(4_096))
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(path)) from None


def _hash(text: str, directory: Path) -> bytes | None:
    from p2pledger.cli.proofs.verify import known_hash

    return known_hash(text, directory) if text else None


def _risks(plan: Plan, genesis: Genesis) -> list[str]:
    """Repeat the choice of the last block, and return the risks of losing a final block."""
    from p2pledger.cluster.restarting import genesis_before

    height = plan.restart.header.height - 1
    risks = plan.check(genesis_before(plan, genesis)).risks
    return [f"trades that clients saw final above height {height:,} may be lost: {risk}" for risk in risks]


def _show(plan: Plan, file: Path, risks: list[str], as_json: bool, **more: object) -> None:
    from p2pledger.primitives.chain.validators import quorum_of
    from p2pledger.primitives.text.display import escape_invisible

    restart, record = plan.restart, plan.record
    signed, needed = restart.approving_members(record.members), quorum_of(len(record.members))
    addresses = {contact.key: contact.address for contact in record.contacts}
    seats = sorted(restart.validators.members, key=lambda seat: seat.name)
    if as_json:
        values = {
            "file": str(file),
            "genesis_hash": plan.new_hash.hex(),
            "last_height": restart.header.height - 1,
            "last_block": restart.header.parent.hex(),
            "reports": [{"name": each.name, "final_height": each.final_height} for each in record.reports],
            "risks": risks,
            "validators": [
                {"name": seat.name, "key": seat.key.hex(), "weight": seat.weight, "address": addresses[seat.key]}
                for seat in seats
            ],
            "members": list(record.members),
            "signed": signed,
            "needed": needed,
        }
        emit("p2pledger.restart/1", {**values, **more})
        return
    shown = listing(
        seats,
        ("validator", lambda seat: seat.name),
        (">weight", lambda seat: str(seat.weight)),
        ("address", lambda seat: addresses[seat.key]),
        ("node key", lambda seat: seat.key.hex()),
    )
    reports = ", ".join(f"{each.name} (final height {each.final_height:,})" for each in record.reports)
    print(f"{shown}\n\nreports       {reports}")
    print(f"last block    {restart.header.parent.hex()} at height {restart.header.height - 1:,}")
    print(f"final trades  {'may be lost' if risks else 'are all kept, if the reports are truthful'}")
    print(f"signed        {len(signed)} of {len(record.members)} members, {needed} needed")
    if signed and (unsigned := sorted(record.members.keys() - set(signed))):
        print(
            f"not signed    {escape_invisible(', '.join(unsigned[:_MAX_NAMES]))}"
            f"{', ...' * (len(unsigned) > _MAX_NAMES)}"
        )
    print(f"genesis hash  {plan.new_hash.hex()}")
