"""p2pledger account approval: the queue of an account that needs several keys."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.options import Common, KeyOption, Target
from p2pledger.cli.output import command, counted, echo, emit, list_command, print_list
from p2pledger.cli.shared.approvals import print_request, request_approval, with_queue
from p2pledger.cli.shared.draft_output import print_term_sheets
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.risks import AcceptRiskOption, confirm, risk_scope, warn
from p2pledger.cli.shared.sending import PlainSending
from p2pledger.cli.shared.views import WhoArgument, plain_of, time_text
from p2pledger.client.api.preparing.references import resolve_identifier
from p2pledger.client.risks import Risk
from p2pledger.primitives.chain.idempotency import NO_KEY

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.client.api.drafting.approvals import ApprovalQueue, ApprovalRequest
    from p2pledger.primitives.responses.approvals import ApprovalLine
    from p2pledger.primitives.schema.schemas import Operation

app = typer.Typer(help="Approve or reject what a colleague has prepared.", no_args_is_help=True)

_Request = Annotated[str, typer.Argument(metavar="ID", help="An approval request, or a unique prefix.")]


@app.command("list")
@list_command
def list_requests(
    who: WhoArgument,
    ended: Annotated[bool, typer.Option("--all", help="Include executed, rejected and expired requests.")] = False,
    *,
    common: Common,
) -> None:
    """List a party's approval requests.

    \b
    Example: p2pledger account approval list broker-1
    """
    from p2pledger.client.api.drafting.approvals import OPEN_STATUSES
    from p2pledger.client.api.reading.signer_context import fetch_key_names

    async def run(queue: ApprovalQueue) -> tuple[Sequence[ApprovalLine], dict[bytes, dict[bytes, str]]]:
        found = (await queue.for_party(account_named_by(queue.names, who))).lines
        return found, {by: await fetch_key_names(queue.client, by) for by in {each.by for each in found}}

    found, names = _run(common, run)
    lines = sorted((each for each in found if ended or each.status in OPEN_STATUSES), key=lambda each: each.expires_ms)
    if common.as_json:
        emit("p2pledger.approvals/1", {"requests": list(map(plain_of, lines))})
        return
    print_list(
        lines,
        ("id", lambda line: line.id.hex()),
        ("status", lambda line: line.status),
        ("note", lambda line: line.note),
        ("pending", lambda line: f"{line.pending_count:,} of {line.step_count:,}"),
        ("signed by", lambda line: ", ".join(names[line.by].get(key, key.hex()[:8]) for key in line.signed)),
        ("deadline", lambda line: time_text(line.expires_ms)),
    )
    echo(f"{counted(len(lines), 'request')}; read one with: p2pledger account approval show ID")


@app.command()
@command
def show(identifier: _Request, common: Common) -> None:
    """Show a request's steps, totals and signatures.

    \b
    Example: p2pledger account approval show ID
    """
    from p2pledger.client.api.drafting.approval_text import StepDescriber

    async def run(queue: ApprovalQueue) -> None:
        print_request(request := await _get(queue, identifier), common.as_json)
        if not common.as_json:
            print_term_sheets(StepDescriber(request.steps).pending_operations(), queue.names)

    _run(common, run)


@app.command()
@command
def approve(identifier: _Request, sending: PlainSending, accept_risk: AcceptRiskOption = None) -> None:
    """Sign a request. The last signature executes its steps; run it again to resume. Exit code 1 if one is refused.

    \b
    Example: p2pledger account approval approve ID
    """
    from p2pledger.client.api.checks.upgrade_risks import upgrade_risks

    async def confirm_risks(client: Client, operations: Sequence[Operation]) -> None:
        confirm({Risk.HALT: await upgrade_risks(client, operations, warn)}, accept_risk)

    async def run(queue: ApprovalQueue) -> ApprovalRequest:
        queue.confirm = confirm_risks
        return await queue.approve(await _get(queue, identifier))

    with risk_scope(accept_risk):
        request = _run(sending, run, sending.timeout)
    print_request(request, sending.as_json, steps=False)
    if request.refusals or request.status in ("rejected", "expired"):
        raise SystemExit(1)


@app.command()
@command
def reject(
    identifier: _Request,
    step: Annotated[
        list[int] | None, typer.Option("--step", metavar="N", help="Only this step; may be repeated.")
    ] = None,
    reason: Annotated[str, typer.Option("--reason", help="The reason, for your colleagues.")] = "",
    *,
    sending: PlainSending,
) -> None:
    """Reject a request's pending steps, or withdraw your own. One key suffices.

    \b
    Example: p2pledger account approval reject ID --reason "yesterday's file"
    """

    async def run(queue: ApprovalQueue) -> ApprovalRequest:
        request = await _get(queue, identifier)
        await queue.reject(request.line, reason, step or ())
        return await queue.get(request.id)

    print_request(_run(sending, run, sending.timeout), sending.as_json, steps=False)


@app.command()
@command
def prepare(
    files: Annotated[list[Path], typer.Argument(metavar="FILE", help="Unsigned drafts, as --draft writes them.")],
    note: Annotated[str, typer.Option("--note", help="A note for your colleagues.")] = "",
    deadline: Annotated[
        str, typer.Option("--deadline", help="A duration such as 8h, or a time with its offset.")
    ] = "3d",
    once: KeyOption = NO_KEY,
    *,
    sending: PlainSending,
) -> None:
    """Request one approval for several drafts. For a single step, add --for-approval to its command instead.

    \b
    Example: p2pledger account approval prepare rent.draft fees.draft --note "month end" --deadline 8h
    """
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.drafting.approvals import idempotency_key, unsigned_operations
    from p2pledger.client.api.drafting.drafts import Draft

    drafts = [Draft.load(file) for file in files]
    once = idempotency_key(drafts, once)

    async def build(client: Client) -> list[Sequence[Operation]]:
        return [await unsigned_operations(draft, client) for draft in drafts]

    remote, terms = RemoteNetwork(sending.directory), {"deadline": deadline, "note": note, "once": once}
    request_approval(
        remote, build, sending.node, sending.timeout, sending.as_json, draft_ids=[x.id for x in drafts], **terms
    )


async def _get(queue: ApprovalQueue, identifier: str) -> ApprovalRequest:
    return await queue.get(await resolve_identifier(queue.client, "approval", identifier))


def _run[T](target: Target, work: Callable[[ApprovalQueue], Awaitable[T]], timeout_s: float = 60.0) -> T:
    from p2pledger.client.access.remote import RemoteNetwork

    return with_queue(RemoteNetwork(target.directory), target.node, timeout_s, work)
