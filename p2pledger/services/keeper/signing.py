"""Checks a leg, co-signs it, and submits it.

The keeper's signature authorises *everything* in a transaction that its account may do. It therefore signs only one
leg, or the two legs of a trade, and only if the owner of each of its legs has consented under the account's policy.

Before a signature leaves the process, the store has the *attempt*: whose notes it spends, and under which reference.
An attempt stays until it expires or one of its notes is spent. A transaction that the keeper submits is in the outbox
until its outcome is known, and is submitted again after a restart.
"""

from __future__ import annotations

import logging
import os
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import astuple, dataclass, field
from functools import partial
from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.confidential import group
from p2pledger.client.confidential.keys import wallet_seed
from p2pledger.client.confidential.messages import (
    MAX_LISTED_NOTES,
    REFERENCE_BYTES,
    VALIDITY_MS,
    Consent,
    KeeperRefused,
    OwnNote,
    Position,
    Result,
    consent_message,
)
from p2pledger.client.confidential.notes import NoteContents, SignedTicket, check_note, read_as_viewer
from p2pledger.client.confidential.reading import pool_of
from p2pledger.client.confidential.wallet import signing_keys
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.rpc.connection import ConnectionLost
from p2pledger.market.features.confidential.verification import verify_legs
from p2pledger.market.rule import BlockContext, Refused, require_account
from p2pledger.primitives.chain.transactions import SignedTransaction, Transaction, Transfer
from p2pledger.primitives.chain.validity import SHORT_LEAD_MS, is_deadline, is_long_lived
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.keys import Keypair, verify
from p2pledger.primitives.market.confidential import (
    EnterPool,
    LeavePool,
    LegOperation,
    PayPoolIncome,
    TransferNotes,
    net_units,
)
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.confidential import PoolLine
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.services.keeper import tickets
from p2pledger.services.keeper.compliance import Payment, Rows, require_allowed, signer_of
from p2pledger.services.keeper.register import Register, stored

_LOG: Final = logging.getLogger("p2pledger.keeper")
_MAX_ATTEMPTS: Final = 64
"""The maximum number of an account's signed payment attempts whose outcome is still open."""
_MAX_OUTBOX: Final = 1_024
_VALID_HEIGHTS: Final = 5_000
"""The number of blocks for which a transaction is valid on a network without deadlines."""


@dataclass(frozen=True, slots=True)
class _Attempt:
    id: bytes
    asset: bytes
    account: bytes
    reference: bytes
    ticket: bytes
    amount: bytes
    inputs: bytes
    expires_ms: int


@dataclass(slots=True)
class _Delivery:
    done: trio.Event = field(default_factory=trio.Event)
    outcome: Outcome | None = None


class Keeper:
    """The keeper of all pools of one account's registers. Deliveries run in ``nursery``."""

    def __init__(
        self,
        client: Client,
        account: bytes,
        keypairs: Sequence[Keypair],
        register: Register,
        rows: Rows,
        nursery: trio.Nursery,
        ahead_ms: Callable[[], int],
    ) -> None:
        self.client, self.account, self.keypairs, self.register = client, account, keypairs, register
        self._db, self._rows, self._nursery, self._ahead_ms = register.db, rows, nursery, ahead_ms
        self._lock = trio.Lock()
        self._spec = Chainspec.of(client.genesis)
        for identifier, signed in self._db.execute("SELECT id, signed FROM outbox").fetchall():
            nursery.start_soon(self._deliver, identifier, signed, _Delivery())

    @property
    def now_ms(self) -> int:
        return max(self.register.time_ms, time.time_ns() // 1_000_000 + self._ahead_ms())

    @asynccontextmanager
    async def current(self) -> AsyncIterator[None]:
        """Lock the register for a ``with`` block, after bringing it up to the node's final state."""
        async with self._lock:
            await self.register.follow(self.now_ms)
            yield

    async def read[T](self, rule: Callable[[Books, BlockContext], T]) -> T:
        """Call ``rule`` on the ledger's current state, and return its result."""
        block = BlockContext(self.register.height + 1, self.now_ms, self._spec, NEWEST_RULES)
        return await self._rows.run(self.register.height, lambda books: rule(books, block))

    async def policy(self, account: bytes) -> Policy:
        return await self.read(lambda books, _: require_account(books, signer_of(books, account)).policy)

    async def keys(self) -> list[Keypair]:
        """Return the keys that sign for the keeper. During a rotation, the new key is preferred."""
        policy, replacements = await self.policy(self.account), self.client.key_replacements
        held = {each.public_key for each in self.keypairs}
        for new in replacements.with_successors(self.keypairs):
            if new.public_key not in held and new.public_key in dict(policy.keys):
                self.register.add_seed(wallet_seed(new, self._spec.network_id))
                self.keypairs = [*self.keypairs, new]
        newest = [each for each in self.keypairs if each.public_key not in replacements.successors]
        is_enough = policy.satisfied_by(each.public_key for each in newest)
        return signing_keys(policy, newest if is_enough else self.keypairs, self.account)

    def pool(self, asset: bytes) -> PoolLine:
        if pool_of(self.register.all_pools, asset).keeper != self.account:
            raise KeeperRefused(
                f"the confidential pool of {asset_text(asset)} has a different keeper", code="wrong_keeper"
            )
        return self.register.pools[asset]

    async def draft(self, operations: Sequence[Operation], salt: bytes = b"") -> Transaction:
        """Return a transaction that the keeper pays for."""
        fee, salt = await self.client.least_fee() * len(operations), salt or os.urandom(16)
        return Transaction(self._spec.network_id, await self._valid_until(), salt, self.account, tuple(operations), fee)

    async def _valid_until(self) -> int:
        height = self.register.height + min(_VALID_HEIGHTS, self._spec.parameters.replay_window // 2)
        return await self.client.next_valid_until(is_cached=False, else_height=height)

    def _lasts_too_long(self, valid_until: int) -> bool:
        if is_deadline(valid_until):
            return valid_until > self.now_ms + SHORT_LEAD_MS or is_long_lived(valid_until)
        return valid_until > self.register.height + self._spec.parameters.replay_window

    async def blind(self, account: bytes, asset: bytes, reference: bytes) -> bytes:
        """Return the first half of a new payment's marker."""
        async with self.current():
            if (key := self.register.viewing_key(asset, self.pool(asset).keys.keeper_key)) is None:
                raise KeeperRefused("the keeper cannot read a new note", code="bad_note")
            return _blinded(key.marker_secret, account, reference)

    async def position(self, account: bytes, asset: bytes, marker: bytes, former: Sequence[bytes]) -> Position:
        async with self.current():
            key = self.register.viewing_key(asset, self.pool(asset).keys.keeper_key)
            stored_secrets = self._db.execute("SELECT secret FROM marker_secrets WHERE asset = ?", [asset])
            secrets = {secret for (secret,) in stored_secrets} | ({key.marker_secret} if key else set())
            markers = {marker, *former, *(_blinded(secret, account, each) for secret in secrets for each in former)}
            settled = self._settled(account, *sorted(markers))
            references = {each[:REFERENCE_BYTES] for each in markers}
            attempts = [each for each in self._attempts(account) if each.reference in references]
            in_outbox = "SELECT 1 FROM outbox WHERE id = ?"
            if settled is None and any(self._db.execute(in_outbox, [each.id]).fetchone() for each in attempts):
                raise KeeperRefused("an earlier attempt at this payment is still pending", code="attempt_pending")
            notes = self.register.unspent(asset, account)
            required = tuple(note for note, _, _ in notes if any(note in each.inputs for each in attempts))
            notes.sort(key=lambda note: note[0] not in required)
            half = MAX_LISTED_NOTES // 2
            hidden, notes[half:-half] = notes[half:-half], []
            return Position(
                tuple(OwnNote(note, contents.encode(), is_frozen) for note, contents, is_frozen in notes),
                sum(contents.amount for _, contents, is_frozen in hidden if not is_frozen),
                settled,
                required[:4],
                tickets.wanted(self._db, account, (await self.policy(account)).version),
                self.now_ms,
                await self._valid_until(),
                await self.client.least_fee(),
            )

    def _settled(self, account: bytes, *markers: bytes) -> Result | None:
        """Return the outcome of the payment that has one of these markers. Refuse if only its reference agrees."""
        query = "SELECT contents, made_by, height, made_ms FROM notes WHERE account = ? AND reference = ?"
        for reference in dict.fromkeys(marker[:REFERENCE_BYTES] for marker in markers):
            if row := self._db.execute(query, [account, reference]).fetchone():
                if NoteContents.decode(row[0]).ticket.salt not in markers:
                    what = "the reference was used for a payment with other terms, or by other keys of the account"
                    raise KeeperRefused(what, why=f"it settled as transaction {row[1].hex()}", code="name_reused")
                return Result(row[1], row[2], row[3], 0, 0, "")
        return None

    def _attempts(self, account: bytes, marker: bytes = b"") -> list[_Attempt]:
        rows = self._db.execute("SELECT * FROM attempts WHERE account = ?", [account])
        return [each for row in rows if (each := _Attempt(*row)).reference.startswith(marker[:REFERENCE_BYTES])]

    async def lodge(self, account: bytes, encoded: Sequence[bytes]) -> None:
        lodged = [SignedTicket.decode(data) for data in encoded]
        async with self.current():
            policy = await self.policy(account)
            for ticket in lodged:
                if ticket.account != account:
                    raise KeeperRefused("an account may lodge only its own tickets", code="bad_ticket")
                ticket.check(self._spec.network_id, policy)
            tickets.lodge(self._db, account, policy.version, lodged)

    async def ticket_for(self, payer: bytes, receiver: bytes) -> bytes:
        async with self.current():
            query = "SELECT 1 FROM notes WHERE asset = ? AND account = ? AND amount > ? AND spent_ms IS NULL"
            if not any(self._db.execute(query, [asset, payer, stored(0)]).fetchone() for asset in self.register.pools):
                raise KeeperRefused("only a holder of notes may request a ticket", code="insufficient_notes")
            is_keeper = any(payer in (pool.keeper, pool.account) for pool in self.register.all_pools.values())
            return tickets.take(self._db, receiver, (await self.policy(receiver)).version, payer, is_keeper=is_keeper)

    async def check(self, transaction: Transaction, number: int, account: bytes, consent: Consent) -> None:
        """Validate one leg, raising the error that ``submit`` would raise."""
        async with self.current():
            await self._checked(transaction, number, account, consent)

    async def cosign(self, transaction: Transaction, account: bytes, consent: Consent) -> dict[bytes, bytes]:
        """Return the keeper's signatures for the cash leg of a trade that another keeper submits."""
        async with self.current():
            if transaction.fee_payer == self.account or await self._own_legs(transaction) != [1]:
                raise KeeperRefused("the keeper co-signs only the second leg of a trade", code="bad_transaction")
            attempt = await self._checked(transaction, 1, account, consent)
            signatures = await self._signatures(transaction)
            with self._db:
                self._db.execute("INSERT INTO attempts VALUES (?, ?, ?, ?, ?, ?, ?, ?)", astuple(attempt))
            return signatures

    async def submit(
        self, transaction: Transaction, signatures: Mapping[bytes, bytes], consents: Mapping[int, tuple[bytes, Consent]]
    ) -> Outcome:
        """Sign and submit a transaction. ``consents`` has the account and its consent, by the number of its leg."""
        async with self.current():
            legs = await self._own_legs(transaction)
            if transaction.fee_payer != self.account or legs != sorted(consents):
                raise KeeperRefused("a leg lacks its owner's consent", code="bad_transaction")
            attempts = [await self._checked(transaction, number, *consents[number]) for number in legs]
            signers = _signers(signatures, transaction.message)
            spent = [note.key for leg in _legs_of(transaction) for note in leg.leg.inputs]
            if len(signers) < len(signatures) or not signers.issuperset(spent):
                raise Refused(Reason.UNAUTHORISED, rule="the key of a note")
            # An unauthorised transaction becomes public, and whoever withheld a signature could add it later.
            for leg in _legs_of(transaction):
                other = leg.source if isinstance(leg, EnterPool) else self.register.all_pools[leg.asset].keeper
                if other != self.account and not (await self.policy(other)).satisfied_by(signers):
                    raise Refused(Reason.UNAUTHORISED, rule="the other keeper, or the account that enters")
            if len(signers) + len(await self.keys()) > self._spec.parameters.max_signatures:
                raise KeeperRefused("the transaction has too many signatures", code="bad_transaction")
            delivery = await self._send(transaction, signatures, attempts)
        return await self._outcome(delivery)

    async def transact(self, operations: Sequence[Operation], salt: bytes = b"") -> Outcome:
        """Submit operations that the keeper initiates itself, and return the outcome."""
        async with self.current():
            delivery = await self._send(await self.draft(operations, salt), {}, ())
        return await self._outcome(delivery)

    async def _own_legs(self, transaction: Transaction) -> list[int]:
        """Return the numbers of the legs that this keeper keeps, after checking the transaction's shape."""
        legs, pools = _legs_of(transaction), self.register.all_pools
        is_trade = len({leg.asset for leg in legs if isinstance(leg, TransferNotes)}) == len(legs) == 2
        if len(legs) != len(transaction.operations) or not (len(legs) == 1 or is_trade):
            raise KeeperRefused("the keeper signs only one leg, or the two legs of a trade", code="bad_transaction")
        is_fee_right = transaction.max_fee <= await self.client.least_fee() * len(legs)
        if transaction.network_id != self._spec.network_id or not is_fee_right:
            raise KeeperRefused(
                "the transaction is for another network, or its maximum fee is too high", code="bad_transaction"
            )
        if self._lasts_too_long(transaction.valid_until):
            raise KeeperRefused("the transaction is valid for too long", code="bad_transaction")
        if transaction.fee_payer != pool_of(pools, legs[0].asset).keeper:
            raise KeeperRefused("the keeper of the first leg must pay the fee", code="bad_transaction")
        return [number for number, leg in enumerate(legs) if pool_of(pools, leg.asset).keeper == self.account]

    async def _checked(self, transaction: Transaction, number: int, account: bytes, consent: Consent) -> _Attempt:
        operation, now_ms = _legs_of(transaction)[number], self.now_ms
        asset, leg, pool = operation.asset, operation.leg, self.pool(operation.asset)
        approvers = _signers(dict(consent.approvals), consent_message(transaction, account))
        if not (await self.policy(account)).satisfied_by(approvers):
            raise Refused(Reason.UNAUTHORISED, rule="the account's policy")
        if operation.expires_ms <= now_ms:
            raise Refused(Reason.LEG_EXPIRED)
        if operation.expires_ms > now_ms + 2 * VALIDITY_MS:
            raise KeeperRefused(f"a leg must expire within {2 * VALIDITY_MS // 1_000} s", code="bad_transaction")
        if (leg.regulator_key, leg.keeper_key) != (pool.keys.regulator_key, pool.keys.keeper_key):
            raise Refused(Reason.STALE_POOL_KEY)

        notes = {note: (contents, is_frozen) for note, contents, is_frozen in self.register.unspent(asset, account)}
        if any(spent.note not in notes for spent in leg.inputs):
            raise Refused(Reason.UNKNOWN_NOTE)
        paid = await self._paid_note(operation, pool, account, consent.marker)
        receiver = paid.ticket.account
        public = operation.source if isinstance(operation, EnterPool) else getattr(operation, "target", account)
        if public != account or (receiver != account and not isinstance(operation, TransferNotes)):
            raise KeeperRefused(
                "units can enter or leave a pool only from or to the owner's own account", code="bad_transaction"
            )
        if not paid.amount and not isinstance(operation, LeavePool):  # It would use up tickets, and fill the state.
            raise Refused(Reason.ZERO_AMOUNT)
        if (reason := verify_legs([(leg, net_units(operation))])[0]) is not Reason.OK:
            raise Refused(reason)

        if self._settled(account, consent.marker) is not None:
            raise KeeperRefused("the payment has settled already", code="repeat")
        for earlier in self._attempts(account, consent.marker):
            if not any(spent.note in earlier.inputs for spent in leg.inputs):
                raise KeeperRefused("an earlier attempt may still settle", code="attempt_pending")
        undecided = [each for each in self._attempts(account) if each.expires_ms > now_ms]
        if len(undecided) >= _MAX_ATTEMPTS:
            raise KeeperRefused("the account has too many undecided payments", code="busy")

        amount = operation.amount if isinstance(operation, LeavePool) else paid.amount * (receiver != account)
        if leg.inputs:
            # Of two attempts that spend the same note, only one can settle.
            others = [each for each in undecided if not any(spent.note in each.inputs for spent in leg.inputs)]
            promised = sum(int.from_bytes(each.amount, "big") for each in others if each.asset == asset)
            free = sum(contents.amount for contents, is_frozen in notes.values() if not is_frozen)
            payment = Payment(asset, account, receiver, amount, free - promised - amount)
            await self.read(partial(require_allowed, payment=payment))
        inputs, reference = b"".join(spent.note for spent in leg.inputs), consent.marker[:REFERENCE_BYTES]
        terms = paid.ticket.digest, stored(amount), inputs, operation.expires_ms
        return _Attempt(transaction.id, asset, account, reference, *terms)

    async def _paid_note(self, operation: LegOperation, pool: PoolLine, account: bytes, marker: bytes) -> NoteContents:
        """Check both new notes, and return the one that is not the change."""
        key, outputs = self.register.viewing_key(pool.asset, pool.keys.keeper_key), []
        for note in operation.leg.outputs:
            if key is None or (contents := read_as_viewer(note, key)) is None:
                raise KeeperRefused("the keeper cannot read a new note", code="bad_note")
            check_note(note, contents, pool.keys)
            contents.ticket.check(self._spec.network_id, await self.policy(contents.ticket.account))
            outputs.append(contents)
        paid = [each for each in outputs if (each.ticket.account, each.ticket.salt) != (account, marker)]
        if len(paid) != 1:
            raise KeeperRefused(
                "exactly one of the two new notes must return the change to the sender", code="bad_note"
            )
        query = "SELECT 1 FROM notes WHERE ticket = ?1 UNION ALL SELECT 1 FROM attempts WHERE ticket = ?1"
        if self._db.execute(query, [paid[0].ticket.digest]).fetchone():
            raise KeeperRefused("the receiver's ticket has been used", code="ticket_used")
        return paid[0]

    async def _signatures(self, transaction: Transaction) -> dict[bytes, bytes]:
        keys, body, message = await self.keys(), transaction.encode(), transaction.message
        return await trio.to_thread.run_sync(lambda: {k.public_key: k.sign_transaction(message, body) for k in keys})

    async def _send(
        self, transaction: Transaction, signatures: Mapping[bytes, bytes], attempts: Sequence[_Attempt]
    ) -> _Delivery:
        if self._db.execute("SELECT count(*) FROM outbox").fetchone()[0] >= _MAX_OUTBOX:
            raise KeeperRefused("too many transactions are waiting for the ledger", code="busy")
        signed, delivery = transaction.signed({**signatures, **await self._signatures(transaction)}), _Delivery()
        with self._db:
            self._db.executemany("INSERT INTO attempts VALUES (?, ?, ?, ?, ?, ?, ?, ?)", map(astuple, attempts))
            self._db.execute("INSERT OR IGNORE INTO outbox VALUES (?, ?)", [transaction.id, signed])
        self._nursery.start_soon(self._deliver, transaction.id, signed, delivery)
        return delivery

    async def _outcome(self, delivery: _Delivery) -> Outcome:
        await delivery.done.wait()
        assert delivery.outcome is not None
        return delivery.outcome

    async def _deliver(self, identifier: bytes, signed: bytes, delivery: _Delivery) -> None:
        """Submit the same bytes until their outcome is known, whether or not a wallet still waits."""
        while True:
            try:
                [outcome] = await self.client.submit_and_wait([signed])
                if outcome.open_until and _is_public_payment(signed):  # A new one could settle as well as this one.
                    outcome.check()
                async with self.current():
                    with self._db:
                        self._db.execute("DELETE FROM outbox WHERE id = ?", [identifier])
                        if not outcome.open_until:
                            self._db.execute("DELETE FROM attempts WHERE id = ?", [identifier])
                break
            except ConnectionLost:
                await self.client.reconnect()
            except P2PLedgerError as error:
                _LOG.warning("transaction %s is not final yet: %s", identifier.hex(), error)
                await trio.sleep(1)
        delivery.outcome = outcome
        delivery.done.set()


def _is_public_payment(signed: bytes) -> bool:
    operation = SignedTransaction.decode(signed, limit_bytes=len(signed)).transaction.operations[0]
    return isinstance(operation, Transfer | PayPoolIncome)


def _legs_of(transaction: Transaction) -> list[LegOperation]:
    return [operation for operation in transaction.operations if isinstance(operation, LegOperation)]


def _blinded(secret: bytes, account: bytes, marker: bytes) -> bytes:
    """Return a marker, or its first half, with that half blinded."""
    reference, terms = marker[:REFERENCE_BYTES], marker[REFERENCE_BYTES:]
    return group.derive(secret, b"blinding", account + reference, REFERENCE_BYTES) + terms


def _signers(signatures: Mapping[bytes, bytes], message: bytes) -> set[bytes]:
    return {key for key, signature in signatures.items() if verify(key, signature, message)}
