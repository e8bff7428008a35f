"""Posts, reads, signs and declines drafts on the ledger (docs/integrating/keys.md).

A posted draft's identifier is a hash of its content. The client checks it, so a node cannot show one draft and get a
signature for another.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import field
from datetime import timedelta
from functools import partial

from p2pledger.client.api.checks.booking_warnings import (
    may_cross,
    require_no_crossed_posting,
    require_no_equal_posting,
    require_no_rival,
    require_no_unattributed,
)
from p2pledger.client.api.checks.confirmed_terms import confirm_drafted
from p2pledger.client.api.checks.hash_locks import confirm_claims
from p2pledger.client.api.checks.order_disclosure import confirm_disclosure
from p2pledger.client.api.checks.upgrade_risks import confirm_upgrades
from p2pledger.client.api.client import Client
from p2pledger.client.api.code.program_files import names_with_descriptions
from p2pledger.client.api.drafting.draft_stamps import require_usable
from p2pledger.client.api.drafting.drafts import Draft, format_columns, operation_rows
from p2pledger.client.api.ledger_base import LedgerBase
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.preparing.expiry import duration_ms
from p2pledger.client.api.preparing.party_cache import DisplayNames, run_with_display
from p2pledger.client.api.preparing.references import resolve_identifier
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.api.sending.signing import keys_for
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.failover import read_with_retry
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.chain.validity import DRAFT_VALIDITY_S
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.key_rings import by_public_key
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.drafts import (
    MAX_DRAFT_BYTES,
    MAX_DRAFT_OPERATIONS,
    ExecuteDraft,
    PostDraft,
    SignDraft,
    encode_operations,
)
from p2pledger.primitives.notation.parser import parse_operation
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason
from p2pledger.primitives.responses.keys import DraftLine
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import time_text
from p2pledger.primitives.text.display import escape_invisible, html_table
from p2pledger.primitives.text.typed_text import normalise_characters
from p2pledger.primitives.text.typed_times import read_time


@dataclass(frozen=True, slots=True)
class PostedDraft:
    """A draft on the ledger, as it was when it was read. ``operations`` is empty once it has ended.

    ``outcome`` is that of its transaction, in the result of the signature that has executed it.
    """

    line: DraftLine
    operations: tuple[Operation, ...]
    names: Names = field(repr=False, compare=False)
    outcome: Outcome | None = field(default=None, repr=False, compare=False)

    @property
    def id(self) -> bytes:
        """The draft's identifier: a hash of its poster, operations and deadline."""
        return self.line.id

    @property
    def status(self) -> str:
        """The draft's status: ``open``, ``executed``, ``declined`` or ``expired``."""
        return self.line.status

    @property
    def missing(self) -> tuple[str, ...]:
        """The accounts that still have to sign, by name or else in hexadecimal."""
        return tuple(map(self._account_name, self.line.missing))

    def text(self) -> str:
        """Describe the operations, the signers and the deadline."""
        return format_columns(self._display_rows())

    def __str__(self) -> str:
        return self.text()

    def _repr_html_(self) -> str:
        return html_table(self._display_rows())

    def _display_rows(self) -> list[tuple[str, str]]:
        line, status = self.line, self.status
        status += f" by {self._account_label(line.ended_by)}" if line.ended_by else ""
        status += f" at height {line.ended_height:,}" if line.ended_height else ""
        status += f": {escape_invisible(line.reason)}" if line.reason else ""
        return [
            ("draft", self.id.hex()),
            ("status", status),
            ("posted by", self._account_label(line.by)),
            ("deadline", time_text(line.expires_ms)),
            *(operation_rows(self.operations, self.names) or [("about", ", ".join(line.about))]),
            ("signed by", ", ".join(map(self._account_label, line.signed)) or "nobody"),
            ("missing", ", ".join(map(self._account_label, line.missing)) or "nobody"),
        ]

    def _account_label(self, account: bytes) -> str:
        return escape_invisible(self.names.display_name(account))

    def _account_name(self, account: bytes) -> str:
        return escape_invisible(self.names.name_of(account) or account.hex())


class PostedDrafts:
    """A client's calls on posted drafts. A refusal by the ledger raises ``Refused``."""

    def __init__(self, client: Client, keypairs: Iterable[Keypair], names: Names, timeout_s: float = 60.0) -> None:
        self.client, self.names = client, names
        self._keypairs, self._timeout_s = by_public_key(keypairs), timeout_s
        self.warn: Callable[[str], None] = logging.getLogger("p2pledger").warning
        self.confirm: Callable[[Client, Sequence[Operation]], Awaitable[None]] = confirm_upgrades
        """The check that runs before operations are sent, and raises to stop them.

        The default refuses risky upgrades.
        """

    async def get(self, identifier: bytes, *, has_sent: bool = False) -> PostedDraft:
        async def fetch_draft() -> PostedDraft:
            draft = self._verify_draft((await self.client.posted_draft(identifier)).statement, identifier)
            return (await self._with_names([draft], describe=True))[0]

        return await read_with_retry([self.client], fetch_draft, self._timeout_s, has_sent=has_sent)

    async def _with_names(self, drafts: Sequence[PostedDraft], *, describe: bool = False) -> list[PostedDraft]:
        """Look up the parties that these drafts display; with ``describe``, also their books and program calls."""

        async def display() -> list[PostedDraft]:
            operations = [each for draft in drafts for each in draft.operations] if describe else []
            names = await names_with_descriptions(self.client, self.names, operations)
            found = [replace(draft, names=names) for draft in drafts]
            for draft in found if isinstance(names, DisplayNames) else ():
                draft.text()
            return found

        return await run_with_display(self.client, self.names, display)

    async def for_party(self, party: bytes, *, ended: bool = False) -> list[PostedDraft]:
        """Return the drafts that concern a party, earliest deadline first."""
        lines = sorted((await self._fetch_drafts(party))[0], key=lambda line: line.expires_ms)
        drafts = [self._verify_draft(line, line.id) for line in lines if ended or line.status == "open"]
        return await self._read_with_retry(partial(self._with_names, drafts))

    async def post(
        self, draft: Draft, by: bytes, deadline: str | timedelta, now_ms: int, *, sign: bool, separate: bool = False
    ) -> PostedDraft:
        """Post a draft's operations, or return this account's earlier posting if it is open or executed."""
        body = draft.check(self.client.genesis.network_id).transaction
        operations = encode_operations(body.operations)
        if body.once:
            raise InvalidInput("a draft with an idempotency key cannot be posted", code="usage")
        if draft.signatures:
            why = "it could settle twice, from the file and from the ledger"
            raise InvalidInput("a signed draft cannot be posted", why=why, hint="Make a new one", code="signed_draft")
        if len(operations) > MAX_DRAFT_OPERATIONS or sum(map(len, operations)) > MAX_DRAFT_BYTES:
            why = f"the limits are {MAX_DRAFT_OPERATIONS} operations and {MAX_DRAFT_BYTES:,} bytes"
            raise InvalidInput(
                "the draft is too large to post",
                why=why,
                hint="Send the draft file to the signers instead",
                code="too_large",
            )
        lines, ledger_ms = await self._fetch_drafts(by)
        for line in lines:
            if (
                line.status in ("open", "executed")
                and line.id == PostDraft(by, body.salt, operations, line.expires_ms).id
            ):
                return (await self._read_with_retry(partial(self._with_names, [self._verify_draft(line, line.id)])))[0]
        await self._read_with_retry(partial(require_usable, self.client, draft, "posting"))
        if not separate:
            require_no_equal_posting(body.operations, [line for line in lines if line.by == by])
            if may_cross(body.operations):
                require_no_crossed_posting(body.operations, by, lines)
            await self._read_with_retry(partial(require_no_unattributed, self.client, body.operations, by))
        post = PostDraft(by, body.salt, operations, deadline_ms(deadline, max(now_ms, ledger_ms)), separate)
        requested = (await self._read_with_retry(partial(self.client.signers, operations))).statement.accounts
        await self._read_with_retry(partial(confirm_disclosure, self.client, body.operations, self.warn))
        await self._read_with_retry(partial(confirm_claims, self.client, [post]))
        signs = sign and by in requested and len(requested) > 1
        (await self._send([post, SignDraft(post.id, by)] if signs else [post], by)).check()
        return await self.get(post.id, has_sent=True)

    def _signing_operations(self, draft: PostedDraft, by: bytes) -> tuple[Operation, ...]:
        """Return the operations by which an account signs a posted draft; none if it has signed already."""
        if draft.status not in ("open", "executed"):
            what, why = f"the draft is {draft.status}", escape_invisible(draft.line.reason)
            raise InvalidInput(what, why=why, hint="Post a new one", code="draft_ended")
        if by in draft.line.signed:
            return ()
        if by not in draft.line.missing:
            what = f"the draft does not need a signature from {self.names.name_of(by) or by.hex()}"
            raise InvalidInput(what, why=f"missing: {', '.join(draft.missing) or 'nobody'}", code="stranger")
        if len(draft.missing) > 1:
            return (SignDraft(draft.id, by),)
        return ExecuteDraft(draft.id, by), *draft.operations

    async def require_new(self, draft: PostedDraft, by: bytes) -> None:
        """Refuse a deal that the signer may have booked. The poster's own similar bookings are other deals."""
        require = require_no_unattributed if by == draft.line.by else require_no_rival
        await self._read_with_retry(partial(require, self.client, draft.operations, by))
        if may_cross(draft.operations):
            try:
                require_no_crossed_posting(draft.operations, draft.line.by, (await self._fetch_drafts(by))[0])
            except RequestFailed as error:
                if error.code != "not_entitled":
                    raise

    async def sign(self, identifier: bytes, by: bytes, *, separate: bool = False) -> PostedDraft:
        """Sign for an account, and execute the draft if no other signature is missing."""
        while operations := self._signing_operations(draft := await self.get(identifier), by):
            if not separate:
                await self.require_new(draft, by)
            await self._read_with_retry(partial(confirm_drafted, self.client, draft.operations))
            outcome = await self._send(operations, by)
            if outcome.code == Reason.LAST_SIGNATURE:  # Another signed at the same time.
                continue
            at = outcome.operation  # People count the operations of the draft.
            replace(outcome, operation=at - 1 if 0 < at < WHOLE_TRANSACTION else WHOLE_TRANSACTION).check()
            execution = outcome if isinstance(operations[0], ExecuteDraft) else None
            return replace(await self.get(identifier, has_sent=True), outcome=execution)
        return await self.get(identifier, has_sent=True)

    async def signature_draft(self, identifier: bytes, by: bytes, *, separate: bool = False) -> Draft:
        """Return the transaction that ``sign`` would send, for an account with several key holders."""
        draft = await self.get(identifier)
        operations = self._signing_operations(draft, by)
        if not operations:
            raise InvalidInput("this account has signed the draft already", code="usage")
        if not separate:
            await self.require_new(draft, by)
        transaction = await self.client.draft(operations, by, valid_for_s=DRAFT_VALIDITY_S)
        requested = {by: Policy.decode((await self.client.party(by)).policy)}
        posted = [_to_post_operation(draft.line)] if isinstance(operations[0], SignDraft) else []
        return Draft(transaction, requested, names=draft.names, posted=posted)

    async def decline(self, identifier: bytes, by: bytes, reason: str) -> PostedDraft:
        if (await self.get(identifier)).status != "declined":
            decline = parse_operation("decline_draft", {"draft": identifier, "by": by, "reason": reason}, self.names)
            (await self._send([decline], by)).check()
        return await self.get(identifier, has_sent=True)

    async def _send(self, operations: Sequence[Operation], by: bytes) -> Outcome:
        await self._read_with_retry(partial(self.confirm, self.client, operations))
        local = self._keypairs.values()
        keypairs = await self._read_with_retry(partial(keys_for, self.client, [by], local, self.names))
        return await self.client.transact(operations, by, keypairs, timeout_s=self._timeout_s)

    async def _fetch_drafts(self, party: bytes) -> tuple[list[DraftLine], int]:
        """Return a party's posted drafts, and the time of the newest block."""
        found = (
            await self._read_with_retry(lambda: fetch_all_pages(partial(self.client.posted_drafts, party)))
        ).statement
        return list(found.lines), found.time_ms

    async def _read_with_retry[T](self, fetch: Callable[[], Awaitable[T]]) -> T:
        return await read_with_retry([self.client], fetch, self._timeout_s)

    def _verify_draft(self, line: DraftLine, identifier: bytes) -> PostedDraft:
        # An ended draft has no content to check, so it must never lead to a signature.
        has_ended = line.status in ("declined", "expired") or (line.status == "executed" and not line.missing)
        if has_ended and line.id == identifier:
            return PostedDraft(line, (), self.names)
        return PostedDraft(line, verified_operations(line, identifier), self.names)


def verified_operations(line: DraftLine, identifier: bytes) -> tuple[Operation, ...]:
    """Return an open draft's operations. Raises PeerFault unless they are those that its identifier commits to."""
    try:
        post = _to_post_operation(line)
        fits = line.status == "open" and post.id == line.id == identifier
    except ValueError:
        fits = False
    if not fits:
        raise PeerFault("the node's draft does not match its identifier", hint="Ask another node", code="other_draft")
    return tuple(map(decode_operation, post.operations))


def _to_post_operation(line: DraftLine) -> PostDraft:
    return PostDraft(line.by, bytes.fromhex(line.salt), tuple(map(bytes.fromhex, line.operations)), line.expires_ms)


def deadline_ms(deadline: str | timedelta, now_ms: int) -> int:
    if isinstance(deadline, timedelta):
        return max(0, now_ms + deadline // timedelta(milliseconds=1))
    text = normalise_characters(str(deadline)).strip()
    if (span_ms := duration_ms(text)) is not None:
        return now_ms + span_ms
    try:
        if not text.isdecimal():
            return read_time(text)
        why = "it has no unit"
    except ValueError as error:
        why = str(error)
    hint = "Write a duration such as 30m, 8h or 3d, or a time such as 2026-03-02T17:00+08:00"
    raise InvalidInput(f"{text[:80]!r} is not a deadline", why=why, hint=hint, code="bad_field")


class PostedDraftCalls(LedgerBase):
    """The methods of ``Ledger`` for posted drafts."""

    @checks_arguments
    async def post(
        self,
        draft: Draft,
        *,
        by: str,
        deadline: str | timedelta = "24h",
        sign: bool = True,
        timeout_s: float = 60.0,
        separate: bool = False,
    ) -> PostedDraft:
        """Post an unsigned draft on the ledger.

        With ``sign``, ``by`` also signs it if it needs this account and others.

        ``deadline`` is a duration (``30m``, ``8h``, ``3d``) or a time with its offset. Posting a draft again returns
        the first one while that is open or executed. Raises ``Refused``.

        A trade, repo or contract whose terms the other firm has booked is refused with ``already_booked``. ``separate``
        declares a further one. A repo or contract that equals an open one from a file
        raises InvalidInput with the same code.

        A regulatory order logs who can read it. If its target can, a network that was founded closed raises
        InvalidInput ``risk_not_accepted``.
        """
        drafts, account = await self._drafts_and_account(by, timeout_s)
        return await drafts.post(draft, account, deadline, self._now_ms, sign=sign, separate=separate)

    @checks_arguments
    async def drafts(self, who: str, *, ended: bool = False) -> list[PostedDraft]:
        """Return the open drafts that a party has posted or is asked to sign; with ``ended``, also the others."""
        drafts, account = await self._drafts_and_account(who)
        return await drafts.for_party(account, ended=ended)

    @checks_arguments
    async def posted(self, draft: str | bytes) -> PostedDraft:
        """Return the posted draft with this ``id`` or unique prefix."""
        names = await self._read_with_retry(partial(self._resolver.display_names, fresh=True))
        drafts = PostedDrafts(self.client, (), names)
        return await drafts.get(await self._draft_id(draft))

    @checks_arguments
    async def sign_posted(
        self, draft: str | bytes, *, by: str, timeout_s: float = 60.0, separate: bool = False
    ) -> PostedDraft:
        """Sign a posted draft. The last signature executes it, and signing again has no effect.

        Raises ``Refused`` if the ledger refuses its operations. The draft then stays open, without this signature.
        Raises InvalidInput ``already_booked`` if the signer's firm has booked a similar deal, unless ``separate``
        declares this one a further deal.
        """
        drafts, account = await self._drafts_and_account(by, timeout_s)
        return await drafts.sign(await self._draft_id(draft), account, separate=separate)

    @checks_arguments
    async def decline(self, draft: str | bytes, *, by: str, reason: str = "", timeout_s: float = 60.0) -> PostedDraft:
        """End a posted draft for everybody. Raises ``Refused`` if it has been executed or has expired."""
        drafts, account = await self._drafts_and_account(by, timeout_s)
        return await drafts.decline(await self._draft_id(draft), account, reason)

    async def _draft_id(self, draft: str | bytes) -> bytes:
        return await self._read_with_retry(lambda: resolve_identifier(self.client, "draft", draft))

    async def _drafts_and_account(self, who: str, timeout_s: float = 60.0) -> tuple[PostedDrafts, bytes]:
        async def prepare() -> tuple[PostedDrafts, bytes]:
            account = await self._resolver.run(partial(self._resolve_account, who))
            names = await self._resolver.display_names(fresh=True)
            await names.cache.look_up(self.client, [account])
            return PostedDrafts(self.client, self._keypairs, names, timeout_s), account

        return await self._read_with_retry(prepare, timeout_s)
