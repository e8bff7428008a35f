"""p2pledger network proposal: propose changes to the network, and vote on them (docs/operating/governance.md)."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2pledger.cli.options import Common, Only, SignerOption
from p2pledger.cli.output import command, counted, echo, emit, list_command, print_list
from p2pledger.cli.shared.approvals import request_approval
from p2pledger.cli.shared.draft_output import print_draft, write_draft
from p2pledger.cli.shared.names import account_named_by, known_names
from p2pledger.cli.shared.risks import AcceptedRisks, AcceptRiskOption, confirm, risk_scope, warn
from p2pledger.cli.shared.sending import DraftSending, Sending, finish, refuse_simulated_draft, with_key
from p2pledger.cli.shared.views import emit_response, number_named, plain_of, read_view
from p2pledger.client.risks import Risk

if TYPE_CHECKING:
    from p2pledger.cli.shared.sending import Ending
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.client import Client
    from p2pledger.client.api.drafting.drafts import Draft
    from p2pledger.client.api.preparing.proposals import ProposalFile
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.market.changes import UpgradeApplication
    from p2pledger.primitives.market.governance import CastVote, Decree, Option, Propose, WithdrawProposal
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.governance import ProposalLine, Proposals, ProposalStatement
    from p2pledger.primitives.schema.schemas import Operation


app = typer.Typer(help="Change members, validators and rules by vote.", no_args_is_help=True)

_POLL_S: Final = 0.25

_File = Annotated[
    Path | None, typer.Argument(metavar="[FILE]", help="The changes, in TOML (see 'p2pledger docs governance').")
]
_Number = Annotated[str, typer.Argument(metavar="NUMBER", help="The proposal's number, or a prefix of its identifier.")]
_Set = Annotated[
    list[str] | None, typer.Option("--set", metavar="NAME=VALUE", help="A parameter to change, instead of a file.")
]
_Title = Annotated[str, typer.Option("--title", help="The proposal's title, if the file has none.")]
_UnknownRules = Annotated[
    bool, typer.Option("--unknown-rules", help="Accept a rules version that this release cannot execute.")
]
_Proposing = Annotated[
    Sending, Only("directory", "node", "simulate", "timeout", "as_json", "draft", "once", "for_approval")
]


@app.command()
@command
def make(
    by: SignerOption,
    file: _File = None,
    settings: _Set = None,
    title: _Title = "",
    unknown_rules: _UnknownRules = False,
    *,
    sending: _Proposing,
    accept_risk: AcceptRiskOption = None,
) -> None:
    """Submit a proposal for a vote. Proposing does not count as voting for it.

    \b
    Example: p2pledger network proposal make --set due_per_block=2048 --by CCDC
    """
    import os

    written = _written(file, settings or (), title)

    async def operation(client: Client, account: bytes, names: Names) -> Propose:
        with risk_scope(accept_risk):
            made = await written.proposal(client, account, os.urandom(16), names)
        if not unknown_rules:
            _require_known_rules(made.options)
        return made

    _send(operation, by, sending, accept_risk=accept_risk)


@app.command()
@command
def vote(
    proposal: _Number,
    choice: Annotated[
        str, typer.Argument(metavar="VOTE", help="yes, no, abstain, or comma-separated options in order of preference.")
    ],
    by: SignerOption,
    unknown_rules: _UnknownRules = False,
    *,
    sending: DraftSending,
    accept_risk: AcceptRiskOption = None,
) -> None:
    """Vote on a proposal. Each member votes once.

    \b
    Example: p2pledger network proposal vote 1 yes --by CSDC
    """
    from itertools import takewhile

    from p2pledger.client.api.preparing.proposals import parse_ranking
    from p2pledger.primitives.market.governance import CastVote

    number = number_named(sending.directory, sending.node, "proposal", proposal)

    async def operation(client: Client, account: bytes, names: Names) -> CastVote:
        response = (await client.proposal(number)).statement
        ranking = parse_ranking(choice, response.options)
        if not unknown_rules:
            _require_known_rules(response.options[at - 1] for at in takewhile(bool, ranking))
        return CastVote(account, response.proposal.id, ranking)

    _send(operation, by, sending, accept_risk=accept_risk)


@app.command()
@command
def withdraw(proposal: _Number, by: SignerOption, sending: DraftSending) -> None:
    """Withdraw your own open proposal.

    \b
    Example: p2pledger network proposal withdraw 1 --by CCDC
    """
    from p2pledger.primitives.market.governance import WithdrawProposal

    number = number_named(sending.directory, sending.node, "proposal", proposal)

    async def operation(client: Client, account: bytes, names: Names) -> WithdrawProposal:
        return WithdrawProposal(account, (await client.proposal(number)).statement.proposal.id)

    _send(operation, by, sending)


@app.command()
@command
def decree(
    by: SignerOption,
    file: _File = None,
    settings: _Set = None,
    title: _Title = "",
    *,
    sending: _Proposing,
    accept_risk: AcceptRiskOption = None,
) -> None:
    """Make changes without a vote, as the designated operator.

    \b
    Example: p2pledger network proposal decree --set due_per_block=2048 --by CCDC
    """
    import os

    written = _written(file, settings or (), title)

    async def operation(client: Client, account: bytes, names: Names) -> Decree:
        with risk_scope(accept_risk):
            return await written.decree(client, account, os.urandom(16), names)

    _send(operation, by, sending, accept_risk=accept_risk)


@app.command()
@command
def show(
    proposal: _Number,
    wait: Annotated[
        bool, typer.Option("--wait", help="Wait until the proposal is in force; exit code 1 if it ends otherwise.")
    ] = False,
    timeout: Annotated[float, typer.Option("--timeout", min=0.1, help="The timeout of --wait, in seconds.")] = 600.0,
    *,
    common: Common,
) -> None:
    """Show the changes, the votes and the outcome of a proposal.

    \b
    Example: p2pledger network proposal show 1 --wait
    """
    from p2pledger.cli.governance.proposal_text import proposal_text
    from p2pledger.client.api.preparing.proposals import change_to_table

    number = number_named(common.directory, common.node, "proposal", proposal)

    async def query(client: Queries, names: Names) -> Viewed[ProposalStatement]:
        return await (_ended(client, number, timeout) if wait else client.proposal(number))

    answer, names = read_view(common.directory, common.node, query)
    response = answer.statement
    if common.as_json:
        options = [
            {"name": option.name, "changes": [change_to_table(change, names) for change in option.changes]}
            for option in response.options
        ]
        rules = [
            plain_of(rule) | {name: getattr(rule, name).name.lower() for name in ("question", "method", "default")}
            for rule in response.rules
        ]
        emit_response("proposal.show", answer, options=options, rules=rules)
    else:
        print(proposal_text(response, names))
    if wait and not response.proposal.enacted_height:
        raise SystemExit(1)


@app.command("list")
@list_command
def listed(common: Common) -> None:
    """List all proposals, decrees and changes made by node keys.

    \b
    Example: p2pledger network proposal list
    """
    from p2pledger.cli.governance.proposal_text import standing_text

    lines: list[ProposalLine] = []

    async def query(client: Queries, names: Names) -> Viewed[Proposals]:
        while True:
            page = await client.proposals(after=lines[-1].number if lines else 0)
            lines.extend(page.statement.lines)
            if not page.statement.next:
                return page

    answer, _ = read_view(common.directory, common.node, query, lists="proposals")
    if common.as_json:
        emit_response("proposal.list", answer, lines=plain_of(tuple(lines)))
        return
    print_list(
        lines,
        (">number", lambda line: line.number),
        ("by", lambda line: f"{line.by} (decree)" if line.is_decree else line.by),
        ("title", lambda line: line.title),
        ("status", standing_text),
        ("+id", lambda line: line.id.hex()),
        is_quiet=True,
    )
    echo(f"{counted(len(lines), 'proposal')} at height {answer.height}")


async def _ended(client: Queries, number: int, timeout_s: float) -> Viewed[ProposalStatement]:
    """Wait until the proposal has ended or governs the next block, and return it.

    An upgrade of the application ends with its migration. Raises P2PLedgerError ``upgrade_failed``.
    """
    import trio

    from p2pledger.cli.governance.proposal_text import standing_text
    from p2pledger.client.api.code.application_upgrades import wait_for_upgrade
    from p2pledger.engine.rpc.connection import TimedOut

    stated, until_s = "", trio.current_time() + timeout_s
    while True:
        answer = await client.proposal(number)
        line = answer.statement.proposal
        if not line.status.is_pending and answer.height + 1 >= line.effective_height:
            if (upgrade := _enacted_upgrade(answer.statement)) is None:
                return answer
            with trio.move_on_at(until_s):
                await wait_for_upgrade(client, upgrade, line.decided_height)
                return answer
            hint = "See its progress: p2pledger application show"
            raise TimedOut(f"the migration of proposal {number} has not ended after {timeout_s:g} s", hint=hint)
        if (standing := standing_text(line)) != stated:
            stated = standing
            echo(f"waiting at height {answer.height}: {standing}")
        if trio.current_time() > until_s:
            hint = f"See who has voted: p2pledger network proposal show {number}"
            raise TimedOut(
                f"proposal {number} is not in force after {timeout_s:g} s", why=f"it is {standing}", hint=hint
            )
        await trio.sleep(_POLL_S)


def _enacted_upgrade(response: ProposalStatement) -> UpgradeApplication | None:
    from p2pledger.primitives.market.changes import UpgradeApplication, decode_change

    changes = map(
        decode_change, response.options[response.winner - 1].changes if response.proposal.enacted_height else ()
    )
    return next((each for each in changes if isinstance(each, UpgradeApplication)), None)


def _written(file: Path | None, settings: Sequence[str], title: str) -> ProposalFile:
    from p2pledger.client.api.preparing.proposals import ProposalFile
    from p2pledger.primitives.errors import InvalidInput

    if (file is None) != bool(settings) or not all("=" in setting for setting in settings):
        raise InvalidInput(
            "give either a file or --set NAME=VALUE", hint="'p2pledger docs governance' shows both", code="usage"
        )
    if file is not None:
        loaded = ProposalFile.load(file)
        return ProposalFile({**loaded.tables, "title": title}, loaded.where) if title else loaded
    pairs = [setting.split("=", 1) for setting in settings]
    changes = [{"do": "set_parameter", "name": name.strip(), "value": value} for name, value in pairs]
    return ProposalFile({"title": title or f"Set {', '.join(settings)}"[:200], "change": changes}, "--set")


def _require_known_rules(options: Iterable[Option]) -> None:
    from p2pledger.primitives.chain.versions import NEWEST_RULES
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.primitives.market.changes import ActivateRules, decode_change

    for change in [decode_change(data) for option in options for data in option.changes]:
        if isinstance(change, ActivateRules) and change.version > NEWEST_RULES:
            raise InvalidInput(
                f"this release does not support rules version {change.version}",
                why="every node that runs this release would stop, and no vote could reverse that",
                hint="Install the newer release first, or pass --unknown-rules",
                code="unknown_rules",
            )


async def _confirm_risks(
    remote: RemoteNetwork,
    client: Client,
    operation: Propose | Decree | CastVote | WithdrawProposal,
    names: Names,
    *,
    accepted: AcceptedRisks,
    is_harmless: bool,
) -> None:
    """Check each option of a new proposal, or the option that a vote would carry."""
    from p2pledger.client.api.checks.proposal_risks import find_proposal_risks
    from p2pledger.client.api.checks.upgrade_risks import upgrade_risks
    from p2pledger.cluster.risks import change_risks
    from p2pledger.primitives.market.changes import decode_change
    from p2pledger.primitives.market.governance import CastVote, Propose

    options: Sequence[Option] = ()
    if isinstance(operation, Propose):
        options = operation.options
    elif isinstance(operation, CastVote):
        options = _carried((await client.proposal(identifier=operation.proposal)).statement, operation)
    risks = await upgrade_risks(client, [operation], warn)
    for option in options:
        changes = [decode_change(data) for data in option.changes]
        risks += await change_risks(remote, client, changes, names, warn if isinstance(operation, Propose) else None)
    confirm({Risk.HALT: risks, **await find_proposal_risks(client, [operation])}, accepted, is_harmless=is_harmless)


def _carried(response: ProposalStatement, vote: CastVote) -> Sequence[Option]:
    """Return the option that would win with this vote, at once or at the deadline, so that its risks can be checked.

    The result is empty for a vote against any change, which never needs a confirmation.
    """
    from dataclasses import replace

    from p2pledger.market.features.governance.count import verdict_of
    from p2pledger.primitives.market.governance import NO_CHANGE
    from p2pledger.primitives.responses.governance import ProposalStatus

    may_vote = any(voter.account == vote.by and voter.ranking is None for voter in response.voters)
    if response.proposal.status is not ProposalStatus.OPEN or not may_vote or vote.ranking[:1] == (NO_CHANGE,):
        return ()
    voters = [replace(one, ranking=vote.ranking) if one.account == vote.by else one for one in response.voters]
    verdict = verdict_of(response.rules, voters, len(response.options), is_over=True)
    return [response.options[verdict.winner - 1]] if verdict.status is ProposalStatus.ACCEPTED else ()


def _send(
    operation_by: Callable[[Client, bytes, Names], Awaitable[Propose | Decree | CastVote | WithdrawProposal]],
    by: str,
    sending: Sending,
    *,
    accept_risk: AcceptedRisks = None,
) -> None:
    """Sign and send the operation and print its proposal's status, or write it to a draft."""

    import trio

    from p2pledger.cli.governance.proposal_text import standing_text
    from p2pledger.cli.shared.waiting import print_waits
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.ledger_base import find_payer_and_keys
    from p2pledger.primitives.market.governance import Decree, Propose
    from p2pledger.primitives.names import account_of_key, genesis_account_id
    from p2pledger.primitives.schema.schemas import operation_name

    refuse_simulated_draft(sending.simulate, sending.draft)
    remote = RemoteNetwork(sending.directory)
    members, nodes = remote.consortium.member_keys, remote.consortium.node_keys

    async def build(client: Client) -> list[list[Operation]]:
        names = await known_names(client, remote)
        return [[await operation_by(client, account_named_by(names, by), names)]]

    if sending.for_approval:
        request_approval(remote, build, sending.node, sending.timeout, sending.as_json, once=sending.once)
        return

    async def run() -> Draft | tuple[Ending, str, ProposalLine | None]:
        async with remote.connect(node=sending.node) as client:
            names = await known_names(client, remote)
            # A seat without a member votes with its node key.
            if by in nodes and names.party_name(genesis_account_id(by)) is None:
                account, keys = account_of_key(nodes[by].public_key), nodes
            else:
                account, keys = account_named_by(names, by), members
            operation = await operation_by(client, account, names)
            await _confirm_risks(remote, client, operation, names, accepted=accept_risk, is_harmless=sending.simulate)
            if sending.draft is not None:
                return await write_draft(client, [operation], names, sending.draft, account, None, sending.once)
            payer, keypairs = await find_payer_and_keys(client, [operation], keys.values(), names)
            transaction = await with_key(client, await client.draft([operation], payer), sending.once)
            ending = await finish(client, transaction, keypairs, simulate=sending.simulate, timeout_s=sending.timeout)
            called = operation_name(type(operation))
            if ending.code or sending.simulate:
                return ending, called, None
            identifier = operation.id if isinstance(operation, Propose | Decree) else operation.proposal
            if ending.first:
                identifier = bytes.fromhex(ending.first.made)
            return ending, called, (await client.proposal(identifier=identifier)).statement.proposal

    result = trio.run(run)
    if not isinstance(result, tuple):
        assert sending.draft is not None, "a draft is made only where one is asked for"
        print_draft(result, sending.draft, as_json=sending.as_json)
        return
    ending, called, line = result
    if sending.as_json:
        emit("p2pledger.proposal/1", {**ending.values, "number": line and line.number, "status": line and line.status})
    elif line is None:
        ending.print_outcome(operation=called)
    else:
        print(f"proposal {line.number}: {standing_text(line)}")
        print_waits(ending.waits_for)
    if ending.code:
        raise SystemExit(1)
