"""Posts a command's operations as an approval request, and prints requests."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import asdict
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.output import echo, emit
from p2pledger.cli.shared.names import known_names
from p2pledger.cli.shared.risks import warn
from p2pledger.cli.shared.views import plain_of
from p2pledger.cli.unfinished import current_command
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.client import Client
    from p2pledger.client.api.drafting.approvals import ApprovalQueue, ApprovalRequest
    from p2pledger.primitives.schema.schemas import Operation


_MAX_PRINTED_STEPS = 10
"""An import has thousands of steps, whose transactions only the JSON lists."""
ForApprovalOption = Annotated[
    bool, typer.Option("--for-approval", help="Sign with your key only, and queue it for your colleagues' approval.")
]


def with_queue[T](
    remote: RemoteNetwork, node: str, timeout_s: float, work: Callable[[ApprovalQueue], Awaitable[T]]
) -> T:
    import trio

    from p2pledger.client.api.drafting.approvals import ApprovalQueue

    current_command().watch()

    async def run() -> T:
        async with remote.connect(node=node) as client:
            keypairs = remote.consortium.member_keys.values()
            return await work(ApprovalQueue(client, keypairs, await known_names(client, remote), timeout_s))

    return trio.run(run)


def request_approval(
    remote: RemoteNetwork,
    build: Callable[[Client], Awaitable[Sequence[Sequence[Operation]]]],
    node: str,
    timeout_s: float,
    as_json: bool,
    *,
    by: str = "",
    **terms: Any,
) -> ApprovalRequest:
    """Post, print and return a request for the steps of ``build``. ``terms`` go to ``ApprovalQueue.prepare``.

    If the steps cannot be built or signed any more, the command may be a repeat of an executed request. ``by`` names
    its account, if that is known.
    """
    import time

    if not terms.get("once"):  # The key belongs to these arguments, whichever operations they give in a repeat.
        terms |= {"once": current_command().automatic_key(), "content": terms.get("content") or bytes(6)}
        terms["is_key_automatic"] = True

    async def prepare(queue: ApprovalQueue) -> ApprovalRequest:
        queue.warn = warn
        try:
            steps = await build(queue.client)
            if current_command().is_repeat:
                await current_command().require_present_units(queue.client, [each for step in steps for each in step])
            return await queue.prepare(steps, time.time_ns() // 1_000_000 + remote.ahead_ms(), **terms)
        except InvalidInput:
            if first := await queue.find_repeated(by, terms.get("once", ""), terms.get("content", b"")):
                return first
            raise

    request = with_queue(remote, node, timeout_s, prepare)
    if request.status == "executed":
        current_command().require_not_overtaken(f"its request {request.id.hex()} was executed")
    report_request(request, as_json)
    return request


def report_request(request: ApprovalRequest, as_json: bool) -> None:
    """Print a command's request. Exit with code 1 if the command is a repeat, and its request can never execute."""
    print_request(request, as_json)
    if request.status in ("rejected", "expired"):
        raise SystemExit(1)


async def find_repeated_request(
    client: Client, remote: RemoteNetwork, once: str, content: bytes, by: str
) -> ApprovalRequest | None:
    """Return the request that an account has already made for this call under the key ``once``, if any."""
    from p2pledger.client.api.drafting.approvals import ApprovalQueue

    return await ApprovalQueue(client, (), await known_names(client, remote)).find_repeated(by, once, content)


def print_request(request: ApprovalRequest, as_json: bool, *, steps: bool = True) -> None:
    from p2pledger.primitives.reasons import reason_message

    refusals = {n: f"{reason_message(each.code)} {each.rule}".strip() for n, each in request.refusals.items()}
    lines = [
        {"number": step.number, "status": step.status, "text": text, "refusal": refusals.get(step.number, "")}
        for step, text in zip(request.steps, request.descriptions, strict=True)
    ]
    executed = [{"number": n, "id": each.id.hex(), "height": each.height} for n, each in request.outcomes.items()]
    if as_json:
        totals = [{**asdict(each), "amount": f"{each.amount:f}"} for each in request.totals]
        values = {"account": request.account, "counts": request.counts, "totals": totals, "steps": lines}
        emit("p2pledger.approval/1", {**plain_of(request.line), **values, "transactions": executed})
        return
    print(request.text(steps=steps))
    for each in executed if len(executed) <= _MAX_PRINTED_STEPS else ():
        print(f"step {each['number']} is final at height {each['height']}  {each['id']}")
    for line in lines:
        if line["refusal"]:
            print(f"REFUSED  {line['number']}. {line['text']}\n         {line['refusal']}")
    if request.steps:
        who = "a colleague runs" if request.status == "waiting" else "to execute the pending steps, run"
        echo(f"next: {who} p2pledger account approval approve {request.id.hex()}")
