"""An account's confidential holdings. The wallet has no files: its key and the ledger determine everything.

**Reading.** Balances come from all notes of a pool, which the wallet tries to open. To pay, it asks the keeper for its
notes. A node is asked only for whole lists (``reading.py``), and never gets a confidential transaction from a wallet.

**Paying once.** Each payment has a reference, from which its *marker* derives (``messages.py``). Every attempt begins
by showing the marker to the keeper, who answers with the outcome if the payment has settled, or with the notes that an
undecided attempt spends. The new attempt spends these too. So any step may be interrupted and the call repeated.
Within one call the wallet does not rely on the keeper for that: only the ledger can show that a signed attempt is dead.

**Trading.** The security's keeper passes tickets, legs and signatures between the parties. A party signs only a
transaction of its own leg and a leg that pays it the agreed amount. Leaving the session withdraws the trade, and the
legs expire on the ledger after ``VALIDITY_MS``.
"""

from __future__ import annotations

import secrets
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.features.wallets import NoteBalance, TradeTerms
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.confidential import group, messages
from p2pledger.client.confidential.channel import Channel, KeeperDown, open_channel
from p2pledger.client.confidential.legs import prove_leg
from p2pledger.client.confidential.messages import REFERENCE_BYTES, VALIDITY_MS, Consent, KeeperRefused, Position
from p2pledger.client.confidential.notes import (
    NoteContents,
    SignedTicket,
    check_note,
    new_ticket,
    note_keypair,
    read_as_owner,
)
from p2pledger.client.confidential.reading import Policies, all_pools, local_seeds, note_pages, pool_of
from p2pledger.client.risks import Risk, confirm_risk
from p2pledger.engine.rpc.connection import ConnectionLost, RequestFailed, TimedOut
from p2pledger.engine.rpc.failover import read_with_retry
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.codec import Value, encode
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.confidential import (
    MAX_INPUTS,
    EnterPool,
    LeavePool,
    NoteLeg,
    TransferNotes,
    WithdrawNote,
)
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.confidential import NoteWithdrawal, PoolLine
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.amounts import amount_text

_INCOME_POLL_S: Final = 0.5
_PAUSE_S: Final = 0.25
_CONFLICT_CODES: Final = frozenset({"unknown_note", "stale_pool_key", "expired", "leg_expired"})
"""The refusal codes after which a new attempt can succeed.

Their causes are another payment, a new pool key or the clock.
"""
_TRANSIENT_CODES: Final = _CONFLICT_CODES | {"busy", "attempt_pending", "ticket_used", "counterparty_left", "repeat"}


def signing_keys(policy: Policy, keypairs: Iterable[Keypair], account: bytes) -> list[Keypair]:
    """Return the fewest local keys that satisfy a policy. Raises InvalidInput ``no_key``."""
    here, chosen = {keypair.public_key: keypair for keypair in keypairs}, list[Keypair]()
    for key, _ in sorted(policy.keys, key=lambda item: -item[1]):
        if key in here:
            chosen.append(here[key])
            if policy.satisfied_by(keypair.public_key for keypair in chosen):
                return chosen
    hint = "Run this in the owner's directory, with enough of its keys to satisfy its policy"
    raise InvalidInput(f"the keys of account {account.hex()[:16]} are not here", hint=hint, code="no_key")


def select_notes(amounts: dict[bytes, int], amount: int, required: Sequence[bytes] = ()) -> list[bytes]:
    """Return the notes to spend for an amount. If their sum is less than the amount, notes must be merged first.

    The smallest note that suffices is preferred. Unused input slots are filled with notes of value zero, to remove
    those from the state.
    """
    chosen = [note for note in required if note in amounts]
    rest = sorted((note for note in amounts if note not in chosen), key=lambda note: (amounts[note], note))
    while rest and len(chosen) < MAX_INPUTS and (missing := amount - sum(amounts[note] for note in chosen)) > 0:
        chosen.append(next((note for note in rest if amounts[note] >= missing), rest[-1]))
        rest.remove(chosen[-1])
    return (chosen + [note for note in rest if not amounts[note]])[:MAX_INPUTS]


def _payment_marker(seed: bytes, owner: bytes, asset: bytes, once: str, terms: tuple[Value, ...]) -> bytes:
    """Return a payment's marker under a seed, before any blinding.

    The reference derives from ``owner``. That is the account, so that the keeper recognises it whichever keys sign. In
    a keeper's own payments, and in notes of release 0.7.0 and earlier, it is the seed.
    """
    reference = group.derive(owner, b"reference", asset + once.encode(errors="surrogatepass"), REFERENCE_BYTES)
    return reference + group.derive(seed, b"terms", reference + encode(terms), 32 - REFERENCE_BYTES)


def change_ticket(seed: bytes, payer: bytes, receiver: bytes, asset: bytes, amount: int, once: str) -> bytes:
    """Return the ticket hash of the change note of a keeper's payment. If the ledger has it, the payment has settled.

    An empty ``receiver`` means a payment into the pool.
    """
    terms: tuple[Value, ...] = ("transfer", receiver, amount) if receiver else ("enter", amount)
    return new_ticket(seed, payer, _payment_marker(seed, seed, asset, once, terms)).digest


@dataclass(slots=True)
class _PaymentAttempt:
    """One attempt at a payment: a session with the asset's keeper, and the keeper's responses."""

    pools: dict[bytes, PoolLine]
    pool: PoolLine
    policies: Policies
    keys: list[Keypair]
    channel: Channel
    marker: bytes
    position: Position
    signed: list[set[bytes]]
    """The inputs of the attempts that this call has signed, and that may still settle."""
    inputs: dict[bytes, NoteContents] = field(default_factory=dict)

    @property
    def expires_ms(self) -> int:
        return self.position.time_ms + VALIDITY_MS


class Wallet:
    """The notes of one account. Amounts are in smallest units.

    ``keypairs`` must satisfy the account's policy. Further unencrypted ones are tried as its former keys. ``once`` is
    the reference of a payment: repeating a call with it returns the first outcome. The methods raise KeeperDown,
    KeeperRefused, TimedOut, and InvalidInput ``insufficient_notes``, ``name_reused``, ``no_key`` or ``unknown_pool``.

    A pool's account has no keys. Its ``keeper`` signs for the notes in which it holds its income.
    """

    def __init__(self, client: Client, account: bytes, keypairs: Sequence[Keypair], *, keeper: bytes = b"") -> None:
        self._client, self._account, self._keypairs = client, account, keypairs
        self._signer, self._is_keepers = keeper or account, bool(keeper)
        self._network_id = client.genesis.network_id
        self._seeds: dict[bytes, bytes] = {}

    async def balances(self) -> list[NoteBalance]:
        """Return the account's units in each pool in which it has any, from the ledger alone."""
        _, pools = await all_pools(self._client)
        await self._signing_keys(Policies(self._client, is_secret=False))
        lines = []
        for asset, pool in pools.items():
            notes = await self._scan_notes(asset)
            frozen = sum(contents.amount for contents, is_frozen in notes.values() if is_frozen)
            if total := sum(contents.amount for contents, _ in notes.values()):
                lines.append(NoteBalance(asset, pool.decimals, total - frozen, frozen, len(notes)))
        return lines

    async def lodge(self, asset: bytes, *, timeout_s: float = 60.0) -> None:
        """Give an asset's keeper the tickets by which others can pay this account.

        Every payment also lodges tickets.
        """

        async def attempt() -> None:
            async with self._begin_attempt(asset, secrets.token_hex(16), (), []):
                pass

        await self._retry_transient(attempt, timeout_s, "")

    async def waiting_income(self, asset: bytes, *, in_public: bool = False, timeout_s: float = 60.0) -> Counter[bytes]:
        """Return the account's unpaid income on an asset, by money, as its keeper reports it.

        With ``in_public``, have the keeper pay in public the part whose money has no open pool, and return that part.
        """
        released = Counter[bytes]()

        async def attempt() -> Counter[bytes]:
            _, pools = await all_pools(self._client)
            pool = pool_of(pools, asset)
            if pool.status == "closed":  # Its address can no longer be changed.
                served = (each for each in pools.values() if each.keeper == pool.keeper and each.status != "closed")
                pool = next((each for each in served if each.address), pool)
            policies = Policies(self._client, self._signer, pool.keeper)
            keys = await self._signing_keys(policies)
            async with self._open_keeper_session(pool, await policies.of(pool.keeper), keys) as channel:
                while True:
                    answer = await channel.send_request(messages.Income(asset, in_public), messages.WaitingIncome)
                    waiting = Counter[bytes]()
                    for share in answer.shares:
                        waiting[share.money] += 0 if in_public and share.in_notes else share.amount
                    if not in_public:
                        return waiting
                    released.update(waiting - released)
                    if not waiting.total():
                        return released
                    await trio.sleep(_INCOME_POLL_S)

        return await self._retry_transient(attempt, timeout_s, "", "the keeper has not paid the income yet")

    async def enter(self, asset: bytes, amount: int, *, once: str = "", timeout_s: float = 60.0) -> Outcome:
        """Turn free units into a note. The account and the amount are public."""

        async def build_operation(attempt: _PaymentAttempt) -> Operation:
            leg = await self._prove_leg(attempt, self._new_signed_ticket(attempt.keys), amount, entering=amount)
            return EnterPool(self._account, asset, amount, leg, attempt.expires_ms)

        return await self._pay(asset, amount, ("enter",), build_operation, once, timeout_s)

    async def leave(self, asset: bytes, amount: int, *, once: str = "", timeout_s: float = 60.0) -> Outcome:
        """Turn notes into free units. The account and the amount are public."""

        async def build_operation(attempt: _PaymentAttempt) -> Operation:
            await self._select_inputs(attempt, amount)
            leg = await self._prove_leg(attempt, self._new_signed_ticket(attempt.keys), 0, leaving=amount)
            return LeavePool(self._account, asset, amount, leg, attempt.expires_ms)

        return await self._pay(asset, amount, ("leave",), build_operation, once, timeout_s)

    async def transfer(
        self, receiver: bytes, asset: bytes, amount: int, *, once: str = "", timeout_s: float = 60.0
    ) -> Outcome:
        """Pay an account that has lodged tickets with the asset's keeper."""

        async def build_operation(attempt: _PaymentAttempt) -> Operation:
            await self._select_inputs(attempt, amount)
            offered = await attempt.channel.send_request(messages.TicketFor(receiver), messages.Ticket)
            ticket = await self._verify_ticket(attempt, offered.ticket, receiver)
            return await self._transfer(attempt, ticket, amount)

        return await self._pay(asset, amount, ("transfer", receiver), build_operation, once, timeout_s)

    async def trade(self, deal: TradeTerms, *, once: str = "", timeout_s: float = 60.0) -> Outcome:
        """Settle this account's side of a delivery versus payment, when the counterparty calls with the same deal."""
        if deal.seller == deal.buyer or deal.security == deal.money:
            raise InvalidInput("a confidential trade needs two parties and two assets", code="usage")
        _require_amounts(deal.quantity, deal.price)
        once, sells, signed = once or secrets.token_hex(16), self._account == deal.seller, list[set[bytes]]()
        terms = ("trade", deal.seller, deal.buyer, deal.security, deal.quantity, deal.money, deal.price)

        async def attempt() -> Outcome:
            async with self._begin_attempt(deal.security if sells else deal.money, once, terms, signed) as own:
                return (
                    replace(own.position.settled.outcome, is_repeat=not own.signed)
                    if own.position.settled
                    else await self._settle_trade_side(own, deal, terms)
                )

        return await self._retry_transient(
            attempt, timeout_s, once, "the counterparty has not come with the same terms"
        )

    async def withdraw(self, asset: bytes, *, timeout_s: float = 60.0) -> list[Outcome]:
        """Open all unfrozen notes in public, and pay them to the account. It needs no keeper, and may be repeated.

        A keeper that answers also reveals the notes of keys that the account has lost. A block publishes a note even
        if it refuses the withdrawal. So a foreseeable refusal raises InvalidInput ``risk_not_accepted``, and any other
        is the last outcome.
        """

        async def read() -> tuple[list[Keypair], dict[bytes, tuple[NoteContents, bool]]]:
            _, pools = await all_pools(self._client)
            keys = await self._signing_keys(Policies(self._client, is_secret=False))
            return keys, await self._scan_notes(pool_of(pools, asset).asset)

        keys, notes = await read_with_retry([self._client], read, timeout_s)
        with trio.move_on_after(5), suppress(P2PLedgerError):
            async with self._begin_attempt(asset, secrets.token_hex(16), (), []) as attempt:
                for listed in attempt.position.notes:  # The keeper's word must not hide a note.
                    notes.setdefault(listed.id, (NoteContents.decode(listed.contents), listed.is_frozen))
        free = {note: contents for note, (contents, is_frozen) in notes.items() if contents.amount and not is_frozen}
        if free and not self._is_keepers:  # A pool's income is public.
            await read_with_retry([self._client], partial(self._confirm_withdrawal, asset), timeout_s)
        outcomes = []
        for note, contents in free.items():
            opening = self._account, contents.ticket.salt, contents.amount, contents.blinder
            operation = WithdrawNote(self._signer, asset, note, *opening)
            outcomes.append(await self._client.transact([operation], self._signer, keys, timeout_s=timeout_s))
            if not outcomes[-1].ok:
                break
        return outcomes

    async def _confirm_withdrawal(self, asset: bytes) -> None:
        try:
            found = (await self._client.view(NoteWithdrawal, "note_withdrawal", asset, self._account)).statement
        except RequestFailed as error:
            if error.code not in ("unknown_view", "not_entitled"):
                raise
            cause = "this node cannot check it for you"
        else:
            if not found.reason:
                return
            cause = f"the ledger would refuse it with {found.reason}" + (f" ({found.rule})" if found.rule else "")
        sentence = f"the withdrawal would publish a note's owner and amount, but may pay nothing: {cause}"
        confirm_risk(Risk.REVEALED_OWNER, sentence, "Repeat it when that has changed")

    # Keys and notes ---------------------------------------------------------------------------------------------------

    async def _signing_keys(self, policies: Policies) -> list[Keypair]:
        policy = await policies.of(self._signer)
        keys = signing_keys(policy, self._keypairs, self._signer)
        new = [keypair for keypair in self._keypairs if keypair.public_key not in self._seeds]
        self._seeds |= local_seeds(policy, new, self._network_id)
        return keys

    def _new_signed_ticket(self, keys: Sequence[Keypair], salt: bytes = b"") -> SignedTicket:
        return new_ticket(self._seeds[keys[0].public_key], self._account, salt).with_signatures(self._network_id, keys)

    def _note_key(self, ticket: SignedTicket) -> Keypair | None:
        for seed in self._seeds.values():
            with suppress(InvalidInput):
                return note_keypair(seed, ticket)
        return None

    async def _scan_notes(self, asset: bytes) -> dict[bytes, tuple[NoteContents, bool]]:
        """Return the account's notes in one state, each with whether it is frozen."""
        tried: dict[bytes, NoteContents | None] = {}
        previous = None
        while True:
            notes, states = {}, set()
            async with aclosing(note_pages(self._client, asset)) as pages:
                async for page in pages:
                    states.add((page.statement.pool.notes, page.statement.pool.offset))
                    for line in page.statement.notes:
                        if line.id not in tried:
                            readings = (read_as_owner(line.note, seed) for seed in self._seeds.values())
                            tried[line.id] = next(filter(None, readings), None)
                        if (contents := tried[line.id]) and contents.ticket.account == self._account:
                            notes[line.id] = contents, bool(line.frozen_by)
            # A busy pool never stands still for a whole scan, but the account's own notes do.
            if len(states) == 1 or notes.keys() == previous:
                return notes
            previous = notes.keys()

    # One payment ------------------------------------------------------------------------------------------------------

    async def _retry_transient[T](
        self, attempt: Callable[[], Awaitable[T]], timeout_s: float, once: str, why: str = ""
    ) -> T:
        """Repeat an attempt as long as its failures are transient."""
        is_first = True
        with trio.move_on_after(timeout_s):
            while True:
                try:
                    result = await attempt()
                    if not (isinstance(result, Outcome) and result.reason and result.reason.title in _CONFLICT_CODES):
                        return result
                except KeeperDown as error:
                    if is_first:
                        raise
                    why = error.what
                except ConnectionLost as error:
                    why = error.what
                    await self._client.try_reconnect()
                except KeeperRefused as error:
                    if error.code not in _TRANSIENT_CODES:
                        raise
                    why = why if error.code == "repeat" else error.what
                is_first = False
                await trio.sleep(_PAUSE_S)
        hint = f"Repeat it with the reference {once}, which prevents it from being executed twice" if once else ""
        raise TimedOut(f"no outcome within {timeout_s:g} s", why=why, hint=hint)

    @asynccontextmanager
    async def _begin_attempt(
        self, asset: bytes, once: str, terms: tuple[Value, ...], signed: list[set[bytes]]
    ) -> AsyncIterator[_PaymentAttempt]:
        _, pools = await all_pools(self._client)
        keepers = [each.keeper for each in pools.values() if each.asset in (asset, *terms)]
        pool, policies = pool_of(pools, asset), Policies(self._client, self._signer, *keepers)
        keys = await self._signing_keys(policies)
        seeds = dict.fromkeys((self._seeds[keys[0].public_key], *self._seeds.values()))
        markers = tuple(
            _payment_marker(seed, owner, asset, once, terms)
            for seed in seeds
            for owner in ((seed,) if self._is_keepers else (self._account, seed))
        )
        marker, former = markers[0], markers[: messages.MAX_EARLIER_MARKERS]
        async with self._open_keeper_session(pool, await policies.of(pool.keeper), keys) as channel:
            if not self._is_keepers:  # A keeper must find its own payments in the blocks, without another's secret.
                blinded = await channel.send_request(messages.Blind(asset, marker[:REFERENCE_BYTES]), messages.Blinded)
                marker = blinded.reference + marker[REFERENCE_BYTES:]
            position = await channel.send_request(messages.Begin(asset, marker, former), Position)
            if position.tickets_wanted:
                tickets = tuple(self._new_signed_ticket(keys).encode() for _ in range(position.tickets_wanted))
                await channel.send_request(messages.Lodge(tickets), messages.Nothing)
            yield _PaymentAttempt(pools, pool, policies, keys, channel, marker, position, signed)

    @asynccontextmanager
    async def _open_keeper_session(
        self, pool: PoolLine, keeper: Policy, keys: Sequence[Keypair]
    ) -> AsyncIterator[Channel]:
        async with open_channel(self._client.genesis, pool.address, keeper, self._account, keys[0]) as channel:
            yield channel

    async def _pay(
        self,
        asset: bytes,
        amount: int,
        terms: tuple[Value, ...],
        make: Callable[[_PaymentAttempt], Awaitable[Operation]],
        once: str,
        timeout_s: float,
    ) -> Outcome:
        _require_amounts(amount)
        once, signed = once or secrets.token_hex(16), list[set[bytes]]()

        async def attempt() -> Outcome:
            async with self._begin_attempt(asset, once, (*terms, amount), signed) as own:
                return (
                    replace(own.position.settled.outcome, is_repeat=not own.signed)
                    if own.position.settled
                    else await self._settle(own, await make(own))
                )

        return await self._retry_transient(attempt, timeout_s, once)

    async def _select_inputs(self, attempt: _PaymentAttempt, amount: int) -> None:
        """Choose the inputs. If four notes do not suffice, merge them and have the attempt repeated."""
        position, pool = attempt.position, attempt.pool
        listed = {note.id: NoteContents.decode(note.contents) for note in position.notes if not note.is_frozen}
        notes = {note: contents for note, contents in listed.items() if self._note_key(contents.ticket)}
        amounts = {note: contents.amount for note, contents in notes.items()}
        if any(not inputs <= notes.keys() for inputs in attempt.signed):
            unspent = await self._scan_notes(pool.asset)
            own_half = attempt.marker[REFERENCE_BYTES:]  # The keeper could choose another first half each time.
            if not any(contents.ticket.salt.endswith(own_half) for contents, _ in unspent.values()):
                attempt.signed[:] = [inputs for inputs in attempt.signed if inputs <= unspent.keys()]
            if any(not inputs <= notes.keys() for inputs in attempt.signed):
                raise KeeperRefused(
                    "the keeper and the ledger disagree about the outcome of an earlier attempt", code="attempt_pending"
                )
        required = dict.fromkeys((*(note for inputs in attempt.signed for note in inputs), *position.required))
        chosen = select_notes(amounts, amount, list(required))
        if sum(amounts[note] for note in chosen) >= amount:
            attempt.inputs = {note: notes[note] for note in chosen}
            return
        available = sum(amounts.values()) + position.unlisted_units
        if available < amount or len(amounts) <= len(chosen):
            what = f"the notes hold {amount_text(available, pool.decimals)} {asset_text(pool.asset)}"
            why = "other notes are frozen" if len(listed) < len(position.notes) else ""
            why = (
                "other notes belong to a key that is not here, and can be withdrawn"
                if len(notes) < len(listed)
                else why
            )
            hint = "" if why else "Add units with: p2pledger confidential enter"
            raise InvalidInput(f"{what}, which is too little", why=why, hint=hint, code="insufficient_notes")
        attempt.inputs, attempt.marker = {note: notes[note] for note in chosen}, secrets.token_bytes(32)
        attempt.signed = []  # A merge pays nobody.
        merge = await self._transfer(
            attempt, self._new_signed_ticket(attempt.keys), sum(amounts[note] for note in chosen)
        )
        outcome = await self._settle(attempt, merge)
        if outcome.reason is not Reason.UNKNOWN_NOTE:
            outcome.check()
        raise KeeperRefused("the wallet's notes had to be merged first, so the request must be repeated", code="repeat")

    async def _prove_leg(
        self, attempt: _PaymentAttempt, ticket: SignedTicket, amount: int, *, entering: int = 0, leaving: int = 0
    ) -> NoteLeg:
        change = sum(contents.amount for contents in attempt.inputs.values()) + entering - leaving - amount
        paid = NoteContents.new(ticket, amount)
        if ticket.account != self._account:  # The payer can open this one later.
            paid = NoteContents.for_payment(
                ticket, amount, self._seeds[attempt.keys[0].public_key], list(attempt.inputs)
            )
        outputs = [paid, NoteContents.new(self._new_signed_ticket(attempt.keys, attempt.marker), change)]
        secrets.SystemRandom().shuffle(outputs)
        prove = partial(prove_leg, attempt.inputs, outputs, attempt.pool.keys, entering=entering, leaving=leaving)
        return await trio.to_thread.run_sync(prove)

    async def _transfer(self, attempt: _PaymentAttempt, ticket: SignedTicket, amount: int) -> TransferNotes:
        leg = await self._prove_leg(attempt, ticket, amount)
        return TransferNotes(attempt.pool.asset, leg, attempt.expires_ms)

    async def _verify_ticket(self, attempt: _PaymentAttempt, data: bytes, receiver: bytes) -> SignedTicket:
        """Decode a ticket and verify that the receiver signed it, so that a keeper cannot substitute its own."""
        ticket = SignedTicket.decode(data)
        if ticket.account != receiver:
            raise PeerFault("the keeper sent the ticket of another account", code="bad_ticket")
        ticket.check(self._network_id, await attempt.policies.of(receiver))
        return ticket

    def _signatures(self, attempt: _PaymentAttempt, transaction: Transaction) -> tuple[tuple[bytes, bytes], ...]:
        attempt.signed.append(set(attempt.inputs))
        keys = filter(None, (self._note_key(contents.ticket) for contents in attempt.inputs.values()))
        return tuple({key.public_key: key.sign(transaction.message) for key in keys}.items())

    def _sign_consent(self, attempt: _PaymentAttempt, transaction: Transaction) -> Consent:
        message = messages.consent_message(transaction, self._account)
        return Consent(attempt.marker, tuple((key.public_key, key.sign(message)) for key in attempt.keys))

    async def _settle(self, attempt: _PaymentAttempt, operation: Operation) -> Outcome:
        position, salt = attempt.position, secrets.token_bytes(16)
        transaction = Transaction(
            self._network_id, position.valid_until, salt, attempt.pool.keeper, (operation,), position.fee
        )
        signatures, body = self._signatures(attempt, transaction), transaction.encode()
        if isinstance(operation, EnterPool):
            signatures += tuple(
                (key.public_key, key.sign_transaction(transaction.message, body)) for key in attempt.keys
            )
        request = messages.Settle(body, signatures, self._sign_consent(attempt, transaction))
        return (await attempt.channel.send_request(request, messages.Result)).outcome

    async def _settle_trade_side(self, own: _PaymentAttempt, deal: TradeTerms, terms: tuple[Value, ...]) -> Outcome:
        sells = self._account == deal.seller
        security, money = pool_of(own.pools, deal.security), pool_of(own.pools, deal.money)
        given, wanted, wanted_pool = (
            (deal.quantity, deal.price, money) if sells else (deal.price, deal.quantity, security)
        )
        await self._select_inputs(own, given)
        ticket, digest = self._new_signed_ticket(own.keys), group.derive(b"", b"deal", encode(terms))
        async with AsyncExitStack() as stack:
            host = own.channel
            if own.pool.keeper != security.keeper:
                keeper = await own.policies.of(security.keeper)
                host = await stack.enter_async_context(self._open_keeper_session(security, keeper, own.keys))
            meet = messages.Meet(deal.seller, deal.buyer, deal.security, digest, ticket.encode())
            while not (other := (await host.send_request(meet, messages.Ticket)).ticket):
                # An earlier attempt may have settled meanwhile, or another payment spent the notes.
                own.position = await own.channel.send_request(messages.Begin(own.pool.asset, own.marker, ()), Position)
                if own.position.settled:
                    return replace(own.position.settled.outcome, is_repeat=not own.signed)
                await self._select_inputs(own, given)
            receiver = await self._verify_ticket(own, other, deal.buyer if sells else deal.seller)
            operation = await self._transfer(own, receiver, given)
            body = (await host.send_request(messages.Offer(encode(operation.values())), messages.Body)).body
            transaction = messages.read_body(body)
            self._check_trade(own, transaction, operation, ticket, wanted_pool, wanted)
            signatures, consent = self._signatures(own, transaction), self._sign_consent(own, transaction)
            if host is own.channel:
                request = messages.Sign(signatures, consent)
            else:
                cosigned = await own.channel.send_request(messages.Cosign(body, consent), messages.Signatures)
                request = messages.Sign(signatures + cosigned.signatures, None)
            return (await host.send_request(request, messages.Result)).outcome

    def _check_trade(
        self,
        own: _PaymentAttempt,
        transaction: Transaction,
        leg: Operation,
        ticket: SignedTicket,
        pool: PoolLine,
        amount: int,
    ) -> None:
        """Raise PeerFault ``bad_trade`` unless the transaction consists of this wallet's leg and a leg that pays it.

        The other leg must pay ``amount`` to ``ticket``.
        """
        others = [operation for operation in transaction.operations if operation != leg]
        if len(transaction.operations) == 2 and len(others) == 1 and transaction.network_id == self._network_id:
            other, seed = others[0], self._seeds[own.keys[0].public_key]
            if isinstance(other, TransferNotes) and other.asset == pool.asset:
                if (other.leg.regulator_key, other.leg.keeper_key) != (pool.keys.regulator_key, pool.keys.keeper_key):
                    raise KeeperRefused("the pool's keys have been replaced", code="stale_pool_key")
                signers = {contents.ticket.key for contents in own.inputs.values()}
                for note in other.leg.outputs if signers.isdisjoint(spent.key for spent in other.leg.inputs) else ():
                    contents = read_as_owner(note, seed)
                    if contents is not None and (contents.ticket, contents.amount) == (ticket, amount):
                        check_note(note, contents, pool.keys)
                        return
        raise PeerFault("the counterparty's leg does not pay what was agreed, so nothing was signed", code="bad_trade")


def _require_amounts(*amounts: int) -> None:
    if not all(amounts):
        raise InvalidInput("an amount must not be zero", code="zero_amount")
