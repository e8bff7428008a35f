"""p2pledger draft: collect signatures for a transaction, in a file or on the ledger (``posted_drafts.py``)."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.options import Common
from p2pledger.cli.output import command, echo, emit
from p2pledger.cli.shared.approvals import ForApprovalOption
from p2pledger.cli.shared.draft_output import DraftOption, print_draft
from p2pledger.cli.shared.risks import AcceptRiskOption, confirm, risk_scope, warn
from p2pledger.cli.shared.sending import PlainSending, TimeoutOption, ended
from p2pledger.cli.trading import posted_drafts
from p2pledger.cli.trading.booking_checks import SeparateOption, check_file
from p2pledger.client.risks import Risk

if TYPE_CHECKING:
    from p2pledger.cli.shared.sending import Ending
    from p2pledger.client.api.drafting.drafts import Draft
    from p2pledger.primitives.notation.values import Names


app = typer.Typer(help="Collect several parties' signatures for a transaction.", no_args_is_help=True)

FileArgument = Annotated[Path, typer.Argument(metavar="FILE", help="The draft file.")]
DraftArgument = Annotated[Path, typer.Argument(metavar="FILE", help="A draft's file, or its ID on the ledger.")]

app.command()(posted_drafts.post)
app.command("list")(posted_drafts.listed)
app.command()(posted_drafts.decline)


@app.command()
@command
def show(file: DraftArgument, common: Common) -> None:
    """Show a draft's operations, and who has and has not signed.

    \b
    Example: p2pledger draft show trade.draft
    """
    if identifier := posted_drafts.identifier_in(file):
        posted_drafts.show_posted(identifier, common.directory, common.node, common.as_json)
    else:
        print_draft(_known(file, common.directory, common.node), file, as_json=common.as_json)


@app.command()
@command
def sign(
    file: DraftArgument,
    who: Annotated[
        list[str] | None,
        typer.Argument(metavar="WHO", help="The members that sign; their keys must be in the directory."),
    ] = None,
    key: posted_drafts.KeyOption = None,
    *,
    common: Common,
    timeout: TimeoutOption = 60.0,
    to_file: DraftOption = None,
    accept_risk: AcceptRiskOption = None,
    for_approval: ForApprovalOption = False,
    separate: SeparateOption = False,
) -> None:
    """Sign a draft, in its file or on the ledger. On the ledger the last signature executes it.

    \b
    Examples: p2pledger draft sign trade.draft broker-2
              p2pledger draft sign trade.draft --key broker-2.json
              p2pledger draft sign ID broker-2
    """
    from p2pledger.cli.shared.names import keys_named
    from p2pledger.client.access.keyfiles import KeyFile
    from p2pledger.client.api.drafting.drafts import require_posted_contents
    from p2pledger.primitives.errors import InvalidInput

    if for_approval:
        if key or to_file or not who or len(who) > 1 or not posted_drafts.identifier_in(file):
            raise InvalidInput("--for-approval takes a posted draft and one account, and no file", code="usage")
        posted_drafts.request_signature(str(file), who[0], common, timeout, separate=separate)
        return
    if identifier := posted_drafts.identifier_in(file):
        posted_drafts.sign_posted(
            identifier, who or (), key, common, timeout, to_file, accept_risk=accept_risk, separate=separate
        )
        return
    if to_file:
        raise InvalidInput(
            "--draft applies only to drafts that are posted on the ledger",
            hint="A draft file is signed in place",
            code="usage",
        )
    with risk_scope(accept_risk):
        draft = _known(file, common.directory, common.node, allows_similar=separate, to_sign=True)
    require_posted_contents(draft)
    if not who and not key:
        missing = ", ".join(draft.missing) or "nobody"
        hint = "Name a member, or a key file with --key"
        raise InvalidInput("no signer is given", why=f"missing: {missing}", hint=hint, code="usage")
    named = [keypair for name in who or () for keypair in keys_named(draft, name, common.directory)]
    draft.sign(*named, *[KeyFile.load(each).keypair for each in key or ()]).save(file)
    print_draft(draft, file, as_json=common.as_json)


@app.command()
@command
def merge(
    file: FileArgument,
    others: Annotated[list[Path], typer.Argument(metavar="OTHER", help="Copies that others have signed.")],
    common: Common,
) -> None:
    """Merge the signatures of several copies into one file.

    \b
    Example: p2pledger draft merge trade.draft from-broker-2.draft
    """
    from p2pledger.client.api.drafting.drafts import Draft

    draft = _known(file, common.directory, common.node)
    for other in others:
        draft.merge(Draft.load(other))
    draft.save(file)
    print_draft(draft, file, as_json=common.as_json)


@app.command()
@command
def send(
    file: FileArgument, sending: PlainSending, accept_risk: AcceptRiskOption = None, separate: SeparateOption = False
) -> None:
    """Send a fully signed draft, and wait until it is final. Sending it again is safe.

    \b
    Example: p2pledger draft send trade.draft
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.checks.confirmed_terms import confirm_drafted
    from p2pledger.client.api.checks.hash_locks import confirm_claims
    from p2pledger.client.api.checks.upgrade_risks import upgrade_risks
    from p2pledger.client.api.drafting.draft_stamps import require_single_route
    from p2pledger.client.api.drafting.drafts import Draft
    from p2pledger.client.api.outcomes import Outcome

    remote = RemoteNetwork(sending.directory)
    draft = Draft.load(file, _names_of_members(sending.directory)).check(remote.consortium.genesis.network_id)

    async def run() -> Ending:
        async with remote.connect(node=sending.node) as client:
            confirm({Risk.HALT: await upgrade_risks(client, draft.transaction.operations, warn)}, accept_risk)
            with risk_scope(accept_risk):
                await confirm_claims(client, draft.transaction.operations)
                await confirm_drafted(client, draft.transaction.operations)
                await check_file(client, draft, allows_similar=separate)
                await require_single_route(client, draft, "file")
            before = await client.lookup([(draft.transaction.valid_until, draft.id)])
            ending = await ended(client, draft.transaction, draft.signed, simulate=False, timeout_s=sending.timeout)
            # The lookup does not find a transaction that has expired since it settled.
            if not ending.code and (before.lines[0] or ending.height <= before.height):
                first = Outcome(ending.id, ending.height, 0, ending.code, ending.operation, is_repeat=True)
                return replace(ending, first=first, seconds=0.0)
            return ending

    ending = trio.run(run)
    if sending.as_json:
        emit("p2pledger.tx/1", {**ending.values, "operation": ending.refused_at})
    else:
        ending.print_outcome()
    if ending.code:
        raise SystemExit(1)


def _known(file: Path, directory: Path, node: str, *, allows_similar: bool = True, to_sign: bool = False) -> Draft:
    """Load a draft, with names and terms from its network if a node answers. InvalidInput for another network."""
    import trio

    from p2pledger.cli.shared.names import known_names
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.code.program_files import names_with_descriptions
    from p2pledger.client.api.drafting.draft_stamps import require_usable
    from p2pledger.client.api.drafting.drafts import Draft
    from p2pledger.client.api.reading.signer_context import fetch_key_names
    from p2pledger.client.api.sending.clocks import read_node_clock
    from p2pledger.primitives.errors import P2PLedgerError

    draft = Draft.load(file, _names_of_members(directory))

    async def query(remote: RemoteNetwork) -> tuple[Names, int, int]:
        async with remote.connect(node=node) as client:
            names = await names_with_descriptions(client, await known_names(client, remote), draft.shown_operations)
            shared = [account for account, policy in draft.asked.items() if len(policy.keys) > 1]
            names = replace(names, key_names={each: await fetch_key_names(client, each) for each in shared})
            await check_file(client, draft, allows_similar=allows_similar)
            if to_sign and draft.transaction.network_id == client.genesis.network_id:
                await require_usable(client, draft, "file")
            clock = await read_node_clock(client)
            return names, clock.height, clock.time_ms

    try:
        remote = RemoteNetwork(directory)
        draft.names, height, time_ms = trio.run(query, remote)
    except P2PLedgerError as error:
        if node or error.code in ("already_booked", "draft_ended", "expired", "other_route", "unstamped_draft"):
            raise
        echo(f"no ledger was asked, so amounts are smallest units: {error.what}")
        return draft
    return draft.check(remote.consortium.genesis.network_id, height, time_ms)


def _names_of_members(directory: Path) -> Names:
    """Return the members' names from the genesis, if the directory has one."""
    from p2pledger.client.access.consortium import load_genesis
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.primitives.notation.values import Names

    try:
        return Names({member.name: member.account for member in load_genesis(directory).members})
    except InvalidInput:
        return Names()
