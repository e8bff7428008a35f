"""p2pledger network rules: show the rules version in force, and activate a later one.

Each member runs *upgrade*. For node keys that are offline, an activation is passed around as a file instead: *propose*
writes it, each validator signs it with *approve*, and *submit* sends it. Rules version 1 has no transaction for this,
so there *submit* copies the file into the directories of the nodes.
"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.governance.node_keys import print_time_lock
from p2pledger.cli.options import DEFAULT_DIRECTORY, Common, DirectoryOption, JsonOption
from p2pledger.cli.output import command, counted, echo, emit
from p2pledger.cli.shared.risks import AcceptRiskOption, confirm, risk_scope, warn
from p2pledger.cli.shared.sending import DirectSending
from p2pledger.client.risks import Risk

if TYPE_CHECKING:
    from p2pledger.client.access.consortium import Consortium
    from p2pledger.cluster.rules import RulesStanding
    from p2pledger.engine.server.rules_file import RulesProposal


app = typer.Typer(help="Show and upgrade the rules version.", no_args_is_help=True)

FileArgument = Annotated[Path, typer.Argument(help="The proposal file.")]


@app.command()
@command
def show(common: Common) -> None:
    """Show the current, scheduled and newest known rules version.

    \b
    Example: p2pledger network rules show
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.cluster.rules import rules_standing

    remote = RemoteNetwork(common.directory)
    standing = trio.run(rules_standing, remote, common.node)
    if common.as_json:
        emit("p2pledger.rules/1", _standing_values(standing, remote.consortium))
    else:
        _print_standing(standing, remote.consortium)


def _standing_values(standing: RulesStanding, consortium: Consortium) -> dict[str, Any]:
    from p2pledger.primitives.chain.versions import NEWEST_RULES

    blocks = consortium.genesis.parameters.epoch_blocks
    return {
        "height": standing.height,
        "epoch": standing.epoch,
        "epoch_blocks": blocks,
        "in_force": standing.in_force,
        "known": NEWEST_RULES,
        "activated": [
            {"version": version, "epoch": epoch, "from_height": epoch * blocks + 1}
            for version, epoch in standing.to_come
        ],
    }


def _print_standing(standing: RulesStanding, consortium: Consortium) -> None:
    from p2pledger.primitives.chain.versions import NEWEST_RULES, RULES_VERSIONS

    blocks = consortium.genesis.parameters.epoch_blocks
    print(f"in force   {standing.in_force}")
    for version, epoch in standing.to_come:
        print(f"activated  {version} from height {epoch * blocks + 1:,} on (epoch {epoch:,})")
    print(f"known      {NEWEST_RULES}")
    end = (standing.epoch + 1) * blocks
    echo(f"height {standing.height:,}, epoch {standing.epoch:,}, which ends with height {end:,}")
    if any(version not in RULES_VERSIONS for version, _ in standing.to_come):
        echo(
            "this release does not support the scheduled version, so its nodes will stop before that height; install "
            "a newer one"
        )


@app.command()
@command
def upgrade(
    to: Annotated[
        int | None, typer.Option("--to", metavar="VERSION", help="The version to reach.", show_default="the newest")
    ] = None,
    wait: Annotated[bool, typer.Option("--wait", help="Wait until that version is in force.")] = False,
    accept_risk: AcceptRiskOption = None,
    *,
    common: Common,
) -> None:
    """Vote for the newest rules, through all versions in between. Each voting member runs this once.

    Upgrade every node first. The command signs with the keys in the directory, and is safe to repeat. Under rules
    versions 1 and 3 it waits until a quorum of validators has run it.

    \b
    Example: p2pledger network rules upgrade -d alpha
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.cluster.upgrading import Upgrade
    from p2pledger.primitives.chain.retired_rules import is_retired
    from p2pledger.primitives.chain.versions import NEWEST_RULES, RULES_VERSIONS
    from p2pledger.primitives.errors import InvalidInput

    target, choices = NEWEST_RULES if to is None else to, [each for each in RULES_VERSIONS if not is_retired(each)]
    if target not in choices:
        hint = f"Choose {' or '.join(map(str, choices))}"
        raise InvalidInput(f"a network cannot be upgraded to rules version {target}", hint=hint, code="usage")
    remote = RemoteNetwork(common.directory)

    async def run() -> tuple[str, RulesStanding]:
        async with remote.connect(node=common.node) as client:
            step = Upgrade(remote, client, target, echo)
            if obstacle := await step.vote():
                echo(obstacle)
            if wait:
                await step.wait_until_in_force()
            return "" if wait else obstacle, await step.standing()

    with risk_scope(accept_risk):
        obstacle, standing = trio.run(run)
    if common.as_json:
        emit("p2pledger.rules.upgrade/1", {**_standing_values(standing, remote.consortium), "waits_for": obstacle})
    else:
        _print_standing(standing, remote.consortium)


@app.command()
@command
def propose(
    file: FileArgument,
    epoch: Annotated[
        int | None,
        typer.Option(
            "--epoch", min=1, help="The epoch in which the version takes effect.", show_default="the one after the next"
        ),
    ] = None,
    *,
    common: Common,
) -> None:
    """Write a proposal for the next rules version. The file must not exist.

    Upgrade every node before you submit it: a node that does not know the version stops when it takes effect.

    \b
    Example: p2pledger network rules propose rules.json
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.cluster.rules import rules_standing
    from p2pledger.engine.server.rules_file import RulesProposal
    from p2pledger.primitives.chain.versions import NEWEST_RULES
    from p2pledger.primitives.errors import InvalidInput

    remote = RemoteNetwork(common.directory)
    standing = trio.run(rules_standing, remote, common.node)
    if standing.newest >= NEWEST_RULES:
        raise InvalidInput(
            f"there is no rules version after {standing.newest}",
            why=f"this release supports versions up to {NEWEST_RULES}",
            code="no_newer_rules",
        )
    earliest = standing.earliest_epoch
    if epoch is not None and epoch < earliest:
        raise InvalidInput(
            f"epoch {epoch} is too early", hint=f"The earliest possible epoch is {earliest}", code="bad_epoch"
        )
    if epoch is not None and epoch >= 2**64:
        raise InvalidInput(
            f"epoch {epoch} is too far in the future",
            hint=f"The earliest possible epoch is {earliest}",
            code="bad_epoch",
        )
    genesis = remote.consortium.genesis
    proposal = RulesProposal(genesis.network_id, NEWEST_RULES, earliest if epoch is None else epoch)
    proposal.save(file, fresh=True)
    _show(proposal, file, remote.consortium, common.as_json)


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
    Example: p2pledger network rules approve rules.json CCDC
    """
    from p2pledger.client.access.consortium import Consortium
    from p2pledger.cluster.approving import approve
    from p2pledger.engine.server.rules_file import RulesProposal

    proposal = approve(RulesProposal.load(file), file, validator, directory)
    _show(proposal, file, Consortium.load(directory), as_json)


@app.command()
@command
def submit(
    file: FileArgument,
    payer: Annotated[
        str,
        typer.Option(
            "--payer", help="The member that submits and pays; by default CCDC. Unused under rules version 1."
        ),
    ] = "",
    *,
    sending: DirectSending,
    accept_risk: AcceptRiskOption = None,
) -> None:
    """Submit a proposal that a quorum has approved.

    Under rules version 1 the file is copied to each node's directory, where the running node reads it. Copy it
    yourself, as rules.json, to nodes on other machines.

    \b
    Example: p2pledger network rules submit rules.json
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.checks.upgrade_risks import upgrade_risks
    from p2pledger.cluster.approving import require_network
    from p2pledger.cluster.rules import lay_out, require_quorum, rules_standing
    from p2pledger.engine.server.rules_file import RulesProposal
    from p2pledger.primitives.chain.activation import rules_message
    from p2pledger.primitives.chain.versions import Gate

    remote = RemoteNetwork(sending.directory)
    proposal = RulesProposal.load(file)
    require_network(proposal, file, remote.consortium)
    operation = proposal.operation()
    standing: RulesStanding = trio.run(rules_standing, remote, sending.node)

    async def risks() -> list[str]:
        async with remote.connect(node=sending.node) as client:
            return await upgrade_risks(client, [operation], warn)

    confirm({Risk.HALT: trio.run(risks)}, accept_risk, is_harmless=sending.simulate)
    if Gate.ACTIVATION_BY_OPERATION.applies(standing.in_force):
        sending.send(remote, [remote.payer(payer or "CCDC")], [], lambda decimals: [operation])
        if not sending.simulate:
            print_time_lock(remote, sending.node, rules_message(proposal.network_id, proposal.version, proposal.epoch))
        return
    if payer:
        echo(f"--payer {payer} has no effect: under rules version 1 the nodes read a file, and no transaction is sent")
    require_quorum(proposal, standing)
    names = [] if sending.simulate else lay_out(proposal, sending.directory)
    height = max(proposal.epoch, standing.epoch + 1) * remote.consortium.genesis.parameters.epoch_blocks + 1
    if sending.as_json:
        values = {"version": proposal.version, "epoch": proposal.epoch, "from_height": height, "nodes": names}
        emit("p2pledger.rules.submitted/1", values)
        return
    print(f"rules version {proposal.version} comes into force with height {height:,}")
    echo(
        f"the proposal would be copied to the nodes in {sending.directory}"
        if sending.simulate
        else f"read by {', '.join(names)}"
    )


def _show(proposal: RulesProposal, file: Path, consortium: Consortium, as_json: bool) -> None:
    approved = sorted(key.hex() for key, _ in proposal.approvals)
    height = proposal.epoch * consortium.genesis.parameters.epoch_blocks + 1
    values: dict[str, Any] = {
        "file": str(file),
        "network": proposal.network_id.hex(),
        "version": proposal.version,
        "epoch": proposal.epoch,
        "from_height": height,
        "approvals": approved,
    }
    if as_json:
        emit("p2pledger.rules.proposal.show/1", values)
        return
    print(f"version    {proposal.version}")
    print(f"from       height {height:,} (epoch {proposal.epoch:,})")
    print(f"approvals  {len(approved)}")
    echo(f"{file} has {counted(len(approved), 'approval')}; next: approve it for a quorum, then submit it")
