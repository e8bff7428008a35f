"""p2pledger network validators: show the validator set, and change it with the approval of a quorum (simplex).

A change is passed around as a file: *propose* writes it, each validator signs it with *approve*, and the fee payer
sends it with *submit*. It takes effect in the epoch after the next; under ``voted_powers``, counted from the end of
the time lock.
"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.governance.node_keys import print_time_lock
from p2pledger.cli.options import DEFAULT_DIRECTORY, Common, DirectoryOption, JsonOption
from p2pledger.cli.output import command, counted, echo, emit, list_command, print_rows, short_id, table, wants_csv
from p2pledger.cli.shared.risks import AcceptedRisks, AcceptRiskOption, confirm, warn
from p2pledger.cli.shared.sending import DirectSending
from p2pledger.client.risks import Risk

if TYPE_CHECKING:
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.cluster.proposal import Proposal


app = typer.Typer(help="Show and change the validator set.", no_args_is_help=True)

FileArgument = Annotated[Path, typer.Argument(help="The proposal file.")]


@app.command()
@list_command
def show(common: Common) -> None:
    """Show the current and future validators, and equivocators.

    \b
    Example: p2pledger network validators show
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.cluster.validator_sets import validator_sets

    remote = RemoteNetwork(common.directory)
    height, epoch, sets, culprits = trio.run(validator_sets, remote, common.node)
    genesis = remote.consortium.genesis
    if common.as_json:
        emit(
            "p2pledger.validators/1",
            {
                "engine": genesis.engine,
                "height": height,
                "epoch": epoch,
                "epoch_blocks": genesis.parameters.epoch_blocks if genesis.engine == "simplex" else None,
                "sets": [
                    {
                        "from_epoch": first,
                        "quorum": members.quorum,
                        "members": [
                            {"name": seat.name, "weight": seat.weight, "key": seat.key.hex()}
                            for seat in members.members
                        ],
                    }
                    for first, members in sets
                ],
                "found_guilty": [key.hex() for key in culprits],
            },
        )
        return
    titles = ("+>from epoch", "name", ">weight", "key", "(note)")
    rows = [
        (first, seat.name, seat.weight, seat.key.hex(), "found guilty" if seat.key in culprits else "")
        for first, members in sets
        for seat in members.members
    ]
    if wants_csv():
        print_rows(titles, rows)
    else:
        for first, members in sets:
            print(f"from epoch {first}, quorum {members.quorum} of {members.total_weight}")
            print_rows(titles, [row for row in rows if row[0] == first])
    if genesis.engine == "simplex":
        blocks = genesis.parameters.epoch_blocks
        echo(f"height {height:,}, epoch {epoch:,}, which ends with height {(epoch + 1) * blocks:,}")
    else:
        echo(f"height {height:,}; under {genesis.engine} there is one epoch")


@app.command()
@list_command
def attendance(common: Common) -> None:
    """Show each validator's made, missed and withheld proposals.

    The counts are one node's observations since its start. A leader's turn is excused if that node has no reason to
    blame the leader. Ask several nodes before a vote (see 'p2pledger docs monitoring').

    \b
    Example: p2pledger network validators attendance --node CCDC
    """
    import time
    from dataclasses import asdict

    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.engine.server.observability.attendance import Attendance
    from p2pledger.primitives.codec import Fields

    async def query() -> tuple[str, Fields]:
        async with RemoteNetwork(common.directory).connect(node=common.node) as client:
            return client.node.name, Fields(await client.query("attendance", 1), what="attendance", count=3)

    node_name, answer = trio.run(query)
    since_ms, checks_proposals = answer.integer("since_ms"), bool(answer.integer("checks_proposals"))
    lines = [Attendance.decode(values) for values in answer.array("lines", most=4_096)]
    if common.as_json:
        about = {"node": node_name, "since_ms": since_ms, "checks_proposals": checks_proposals}
        validators = [{**asdict(line), "key": line.key.hex()} for line in lines]
        emit("p2pledger.validators.attendance/1", {**about, "validators": validators})
        return
    rows = [(x.name, x.proposed, x.missed, x.withheld, x.excused, short_id(x.key), x.passed) for x in lines]
    print_rows(("name", ">proposed", ">missed", ">withheld", ">excused", "key", ">passed"), rows)
    echo(
        f"as {node_name} saw it "
        f"since {time.strftime('%Y-%m-%d %H:%M:%S UTC', time.gmtime(min(since_ms // 1_000, 2**37)))}"
    )
    if not checks_proposals:
        echo(f"{node_name} does not vote, so it excuses every turn without a block; ask a validator with --node")


@app.command()
@command
def propose(
    file: FileArgument,
    add: Annotated[
        list[str] | None, typer.Option("--add", metavar="NAME=KEY[:WEIGHT]", help="Add a validator; may be repeated.")
    ] = None,
    remove: Annotated[
        list[str] | None, typer.Option("--remove", metavar="NAME", help="Remove a validator; may be repeated.")
    ] = None,
    weight: Annotated[
        list[str] | None,
        typer.Option("--weight", metavar="NAME=WEIGHT", help="Change a validator's weight; may be repeated."),
    ] = None,
    *,
    common: Common,
    accept_risk: AcceptRiskOption = None,
) -> None:
    """Write a proposal to change the validator set. The file must not exist.

    \b
    Examples: p2pledger network validators propose change.json --remove VENUE-B
              p2pledger network validators propose change.json --weight CCDC=2
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.cluster.proposal import Proposal, changed
    from p2pledger.cluster.validator_sets import validator_sets
    from p2pledger.engine.ledger.approvals import EPOCHS_AHEAD
    from p2pledger.primitives.errors import InvalidInput

    remote = RemoteNetwork(common.directory)
    genesis = remote.consortium.genesis
    if genesis.engine != "simplex":
        raise InvalidInput(f"this command cannot change the validators under {genesis.engine}", code="wrong_engine")
    _, epoch, sets, _ = trio.run(validator_sets, remote, common.node)
    seats = changed(sets[-1][1].members, add or [], remove or [], weight or [])
    proposal = Proposal(genesis.network_id, epoch + EPOCHS_AHEAD, seats)
    _confirm_risks(proposal, remote, common.node, accept_risk, is_early=True)
    proposal.save(file, fresh=True)
    _show(proposal, file, remote, common.as_json)


@app.command()
@command
def approve(
    file: FileArgument,
    validator: Annotated[str, typer.Argument(help="The approving validator, whose node key is in the directory.")],
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Sign a proposal with a validator's node key. This works offline, so each key can stay on its own machine.

    \b
    Example: p2pledger network validators approve change.json CCDC
    """
    from p2pledger.cluster.approving import approve
    from p2pledger.cluster.proposal import Proposal

    proposal = approve(Proposal.load(file), file, validator, directory)
    _show(proposal, file, None, as_json)


@app.command()
@command
def submit(
    file: FileArgument,
    payer: Annotated[str, typer.Option("--payer", help="The member that submits the proposal.")] = "CCDC",
    *,
    sending: DirectSending,
    accept_risk: AcceptRiskOption = None,
) -> None:
    """Submit a proposal that a quorum has approved.

    \b
    Example: p2pledger network validators submit change.json
    """
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.cluster.proposal import Proposal
    from p2pledger.primitives.chain.transactions import approval_message

    remote, proposal = RemoteNetwork(sending.directory), Proposal.load(file)
    operation = proposal.operation()
    _confirm_risks(proposal, remote, sending.node, accept_risk, is_harmless=sending.simulate)
    sending.send(remote, [remote.payer(payer)], [], lambda decimals: [operation])
    if not sending.simulate:
        print_time_lock(remote, sending.node, approval_message(proposal.network_id, proposal.epoch, proposal.seats))


def _confirm_risks(
    proposal: Proposal,
    remote: RemoteNetwork,
    node: str,
    accepted: AcceptedRisks,
    *,
    is_harmless: bool = False,
    is_early: bool = False,
) -> None:
    import trio

    from p2pledger.cluster.risks import seat_risks

    async def query() -> list[str]:
        async with remote.connect(node=node) as client:
            return await seat_risks(remote, client, proposal.seats, warn if is_early else None)

    confirm({Risk.HALT: trio.run(query)}, accepted, is_harmless=is_harmless)


def _show(proposal: Proposal, file: Path, remote: RemoteNetwork | None, as_json: bool) -> None:
    approved = {key for key, _ in proposal.approvals}
    values: dict[str, Any] = {
        "file": str(file),
        "network": proposal.network_id.hex(),
        "epoch": proposal.epoch,
        "seats": [{"name": seat.name, "weight": seat.weight, "key": seat.key.hex()} for seat in proposal.seats],
        "approvals": sorted(key.hex() for key in approved),
    }
    if as_json:
        emit("p2pledger.validators.proposal.show/1", values)
        return
    print(f"epoch      {proposal.epoch}")
    rows = [(seat.name, seat.weight, seat.key.hex()) for seat in proposal.seats]
    print(table(("name", "weight", "key"), rows, right=("weight",)))
    print(f"approvals  {len(approved)}")
    if remote is not None:
        blocks = remote.consortium.genesis.parameters.epoch_blocks
        echo(
            f"{file}: it can be submitted until height {(proposal.epoch - 1) * blocks:,}, and takes effect in "
            "the next epoch"
        )
    echo(f"{file} has {counted(len(approved), 'approval')}; next: approve it for a quorum, then submit it")
