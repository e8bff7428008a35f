"""p2pledger draft: the subcommands for drafts that are posted on the ledger."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.options import Common
from p2pledger.cli.output import command, counted, echo, emit, list_command, print_list
from p2pledger.cli.shared.approvals import ForApprovalOption, request_approval
from p2pledger.cli.shared.draft_output import operations_plain, print_draft, print_term_sheets
from p2pledger.cli.shared.names import account_named_by, known_names
from p2pledger.cli.shared.risks import AcceptedRisks, AcceptRiskOption, confirm, risk_scope, warn
from p2pledger.cli.shared.sending import PlainSending, Sending
from p2pledger.cli.shared.views import WhoArgument, plain_of, time_text, who_text
from p2pledger.cli.shared.waiting import print_waits, waits_for
from p2pledger.cli.trading.booking_checks import warn_of_bookings
from p2pledger.cli.unfinished import current_command
from p2pledger.client.api.preparing.prefixes import is_prefix
from p2pledger.client.api.preparing.references import resolve_identifier
from p2pledger.client.risks import Risk
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.client.api.drafting.drafts import Draft
    from p2pledger.client.api.drafting.posted import PostedDraft, PostedDrafts
    from p2pledger.primitives.schema.schemas import Operation


KeyOption = Annotated[list[Path] | None, typer.Option("--key", metavar="FILE", help="A key file; may be repeated.")]


@command
def post(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="An unsigned draft, as --draft writes it.")],
    by: Annotated[str, typer.Option("--by", metavar="WHO", help="The member that posts the draft.")],
    deadline: Annotated[
        str,
        typer.Option("--deadline", help="The deadline: a duration such as 30m, 8h or 3d, or a time with its offset."),
    ] = "24h",
    unsigned: Annotated[bool, typer.Option("--unsigned", help="Post the draft without signing it.")] = False,
    key: KeyOption = None,
    *,
    sending: PlainSending,
    accept_risk: AcceptRiskOption = None,
    for_approval: ForApprovalOption = False,
    separate: Annotated[
        bool,
        typer.Option("--separate", help="Post a further deal that equals your open draft or another firm's booking."),
    ] = False,
) -> None:
    """Post a draft on the ledger for others to sign. If it needs your signature and others', this also signs it.

    Before it posts a regulatory order, it says who can read it. If the target can, it needs --accept-risk.

    \b
    Example: p2pledger draft post trade.draft --by broker-1 --deadline 8h
    """
    import time

    from p2pledger.client.access.directory import ClusterState
    from p2pledger.client.api.drafting.approvals import idempotency_key, unsigned_operations
    from p2pledger.client.api.drafting.drafts import Draft

    draft, cluster = Draft.load(file), ClusterState.load(sending.directory)

    async def step(drafts: PostedDrafts) -> Sequence[Operation]:
        return await unsigned_operations(draft, drafts.client)

    if for_approval:
        terms = {"deadline": deadline, "once": idempotency_key([draft]), "draft_ids": [draft.id], "separate": separate}
        with risk_scope(accept_risk):
            _request(step, by, sending, sending.timeout, has_other_signers=bool(key or unsigned), **terms)
        return

    async def run(drafts: PostedDrafts) -> PostedDraft:
        now_ms = time.time_ns() // 1_000_000 + (cluster.ahead_ms if cluster else 0)
        return await drafts.post(
            draft, account_named_by(drafts.names, by), deadline, now_ms, sign=not unsigned, separate=separate
        )

    with risk_scope(accept_risk):
        _print_result(
            _session(run, sending.directory, sending.node, by, key, sending.timeout, accept_risk), sending.as_json
        )


@list_command
def listed(
    who: WhoArgument,
    ended: Annotated[bool, typer.Option("--all", help="Include executed, declined and expired drafts.")] = False,
    *,
    common: Common,
) -> None:
    """List the drafts that a party has posted or is asked to sign.

    \b
    Example: p2pledger draft list broker-2
    """
    found = _session(
        lambda drafts: drafts.for_party(account_named_by(drafts.names, who), ended=ended),
        common.directory,
        common.node,
        who,
    )
    if common.as_json:
        emit("p2pledger.posted_drafts/1", {"drafts": list(map(_plain, found))})
        return
    print_list(
        found,
        ("id", lambda draft: draft.id.hex()),
        ("status", lambda draft: draft.status),
        ("posted by", lambda draft: who_text(draft.names, draft.line.by)),
        ("about", lambda draft: ", ".join(dict.fromkeys(draft.line.about))),
        ("deadline", lambda draft: time_text(draft.line.expires_ms)),
        ("missing", lambda draft: ", ".join(draft.missing)),
    )
    echo(f"{counted(len(found), 'draft')}; read one with: p2pledger draft show ID")


@command
def decline(
    identifier: Annotated[str, typer.Argument(metavar="ID", help="A draft on the ledger.")],
    who: WhoArgument,
    reason: Annotated[str, typer.Option("--reason", help="The reason, which the other signers can read.")] = "",
    key: KeyOption = None,
    *,
    sending: PlainSending,
    for_approval: ForApprovalOption = False,
) -> None:
    """Decline a draft on the ledger, or withdraw your own. This ends the draft for all signers.

    \b
    Example: p2pledger draft decline ID broker-2 --reason "wrong price"
    """
    from p2pledger.primitives.notation.parser import parse_operation

    async def step(drafts: PostedDrafts) -> Sequence[Operation]:
        fields = {"draft": (await _draft_named(drafts, identifier)).hex(), "by": who, "reason": reason}
        return [parse_operation("decline_draft", fields, drafts.names)]

    if for_approval:
        _request(step, who, sending, sending.timeout, has_other_signers=bool(key))
        return

    async def run(drafts: PostedDrafts) -> PostedDraft:
        named = await _draft_named(drafts, identifier)
        return await drafts.decline(named, account_named_by(drafts.names, who), reason)

    _print_result(_session(run, sending.directory, sending.node, who, key, sending.timeout), sending.as_json)


def identifier_in(file: Path) -> str:
    """Return the digits of the posted draft that an argument names; empty if it names a file."""
    return str(file) if re.fullmatch("[0-9a-fA-F]{4,64}", str(file)) and not file.exists() else ""


async def _draft_named(drafts: PostedDrafts, text: str) -> bytes:
    identifier = await resolve_identifier(drafts.client, "draft", text)
    if is_prefix(text):
        echo(f"{text} is draft {identifier.hex()}")
    return identifier


def show_posted(identifier: str, directory: Path, node: str, as_json: bool) -> None:
    async def run(drafts: PostedDrafts) -> PostedDraft:
        draft = await drafts.get(await _draft_named(drafts, identifier))
        await warn_of_bookings(drafts.client, draft.operations, draft.line.missing)
        return draft

    _print_result(_session(run, directory, node), as_json)


def sign_posted(
    identifier: str,
    who: Sequence[str],
    key: Sequence[Path] | None,
    common: Common,
    timeout_s: float,
    path: Path | None,
    *,
    accept_risk: AcceptedRisks,
    separate: bool,
) -> None:
    """Sign a posted draft for each account in ``who``.

    With ``path``, write a file for one account's key holders to sign.
    """
    if not who or (path and len(who) > 1):
        hint = f"Name one account: p2pledger draft sign {identifier} WHO"
        raise InvalidInput("--draft takes only one signer" if who else "no signer is given", hint=hint, code="usage")

    async def run(drafts: PostedDrafts) -> tuple[PostedDraft, tuple[str, ...]]:
        accounts = [account_named_by(drafts.names, one) for one in who]
        named = await _draft_named(drafts, identifier)
        operations = (await drafts.get(named)).operations  # An executed draft has none.
        signed = [await drafts.sign(named, account, separate=separate) for account in accounts][-1]
        return signed, await waits_for(drafts.client, operations if signed.status == "executed" else ())

    async def leave(drafts: PostedDrafts) -> Draft:
        named = await _draft_named(drafts, identifier)
        return await drafts.signature_draft(named, account_named_by(drafts.names, who[0]), separate=separate)

    if path is None:
        with risk_scope(accept_risk):
            signed, waits = _session(run, common.directory, common.node, who[0], key, timeout_s, accept_risk)
        _print_result(signed, common.as_json, waits)
        return
    draft = _session(leave, common.directory, common.node, who[0])
    draft.save(path)
    print_draft(draft, path, as_json=common.as_json)


def request_signature(identifier: str, who: str, common: Common, timeout_s: float, *, separate: bool) -> None:
    """Ask an account's other keys to approve its signature on a posted draft."""

    async def step(drafts: PostedDrafts) -> Sequence[Operation]:
        named = await _draft_named(drafts, identifier)
        signature = await drafts.signature_draft(named, account_named_by(drafts.names, who), separate=separate)
        return signature.transaction.operations

    _request(step, who, common, timeout_s, separate=separate)


def _request(
    step: Callable[[PostedDrafts], Awaitable[Sequence[Operation]]],
    who: str,
    options: Common | Sending,
    timeout_s: float,
    *,
    has_other_signers: bool = False,
    **terms: object,
) -> None:
    """Request the approval of one step for the account ``who``."""
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.drafting.posted import PostedDrafts

    if has_other_signers:
        raise InvalidInput("--for-approval cannot be used with --key or --unsigned", code="usage")
    remote = RemoteNetwork(options.directory)

    async def build(client: Client) -> list[Sequence[Operation]]:
        return [await step(PostedDrafts(client, (), await known_names(client, remote), timeout_s))]

    request_approval(remote, build, options.node, timeout_s, options.as_json, by=who, who=who, **terms)


def _session[T](
    work: Callable[[PostedDrafts], Awaitable[T]],
    directory: Path,
    node: str,
    who: str = "",
    key: Sequence[Path] | None = None,
    timeout_s: float = 60.0,
    accept_risk: AcceptedRisks = None,
) -> T:
    import trio

    from p2pledger.client.access.keyfiles import KeyFile
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.checks.upgrade_risks import upgrade_risks
    from p2pledger.client.api.drafting.posted import PostedDrafts
    from p2pledger.primitives.key_rings import join_keypairs

    remote = RemoteNetwork(directory)
    keypairs = join_keypairs(remote.consortium.member_keys, [KeyFile.load(each).keypair for each in key or ()])

    async def confirm_risks(client: Client, operations: Sequence[Operation]) -> None:
        confirm({Risk.HALT: await upgrade_risks(client, operations, warn)}, accept_risk)

    async def run() -> T:
        async with remote.connect("" if key else remote.member_if_local(who), node) as client:
            drafts = PostedDrafts(client, keypairs, await known_names(client, remote), timeout_s)
            drafts.confirm, drafts.warn = confirm_risks, warn
            return await work(drafts)

    current_command().watch()
    return trio.run(run)


def _plain(draft: PostedDraft) -> dict[str, Any]:
    line, names = draft.line, draft.names
    by, ended_by, *signed = (names.name_of(one) or one.hex() for one in (line.by, line.ended_by, *line.signed))
    named = {"by": by, "ended_by": ended_by, "signed": signed, "missing": list(draft.missing)}
    return {**plain_of(line), **named, "operations": operations_plain(draft.operations, names)}


def _print_result(draft: PostedDraft, as_json: bool, waits: Sequence[str] = ()) -> None:
    from shlex import quote

    if as_json:
        waits = [f"{name} to sign" for name in draft.missing] if draft.status == "open" else waits
        transaction = draft.outcome and draft.outcome.id.hex()
        emit("p2pledger.posted_draft/1", {**_plain(draft), "waits_for": list(waits), "transaction": transaction})
        return
    print(draft.text())
    if draft.outcome:
        print(f"final at height {draft.outcome.height}  {draft.outcome.id.hex()}")
    print_term_sheets(draft.operations, draft.names)
    print_waits(waits)
    if draft.status == "open":
        echo(f"next: p2pledger draft sign {draft.id.hex()} {quote(draft.missing[0])}")
