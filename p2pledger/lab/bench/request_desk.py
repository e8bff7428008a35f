"""Runs the set-up of a user's workload (``load/workload.py``), and signs its requests into a spool.

Names and signers are resolved by the library, many requests at a time so that their reads share messages. Salts and
keys are random, so no two generators or runs produce the same account, record or transaction.

A transaction expires at a height, and future heights depend on the load. So only the first requests are signed in
advance. The others wait with blank signatures, and are signed as they leave the spool. A request signed in advance is
signed again if half of its validity has passed by then.
"""

from __future__ import annotations

import os
from collections.abc import AsyncGenerator, AsyncIterator, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, closing
from itertools import islice
from math import inf
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.client.api.ledger import Ledger
from p2pledger.client.api.ledger_base import FieldInput
from p2pledger.client.api.sending.signing import keys_for
from p2pledger.client.api.sending.submissions import split_into_messages
from p2pledger.lab.bench.custom_workload import Script, user_code
from p2pledger.lab.bench.order_desk import NO_TRADE
from p2pledger.lab.load.generator import Generator
from p2pledger.lab.load.orders import Order
from p2pledger.lab.load.spool import Spool
from p2pledger.lab.load.workload import Request, Setup
from p2pledger.primitives.chain.transactions import Transaction, Transfer
from p2pledger.primitives.codec import decode_trusted, encode, encode_trusted
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.hashing import TRANSACTION_SIGN_TAG, TRANSACTION_TAG, tagged_hash
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.notation.descriptions import suggest_closest
from p2pledger.primitives.notation.values import parse_scalar
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.fields import Account
from p2pledger.primitives.schema.schemas import Operation, operation_name

_GROUP: Final = 1_024
_TASKS: Final = 128
_MAX_KINDS: Final = 32
_ENDED: Final = object()
_BLANK: Final = bytes(64)
_VALID_UNTIL, _SALT = 2, 3
"""Positions in a transaction's body. The first byte of the salt is 1 if a signature is to be corrupted."""
_MAX_NODE_LAG: Final = 100
"""The blocks by which a node may lag the one that reported the height, and still accept the transactions."""


def valid_heights(replay_window: int) -> int:
    """Return the number of blocks for which a request is valid once it is signed."""
    return replay_window - min(_MAX_NODE_LAG, replay_window // 10)


def _reason(given: Reason | str) -> Reason:
    if not isinstance(given, str):
        return Reason(given)
    if given.upper() not in Reason.__members__:
        hint = suggest_closest(given, [each.title for each in Reason]) or "'p2pledger docs reason-codes' lists them"
        raise InvalidInput(f"the expected reason {given!r} is not a reason code", hint=hint, code="bad_workload")
    return Reason[given.upper()]


class WorkloadLedger(Ledger):
    """A ledger that can also build a transaction without sending it."""

    async def operations(self, written: Sequence[tuple[str, Mapping[str, FieldInput]]]) -> list[Operation]:
        """Return the operations that ``all_of`` would send."""
        return await self._build_operations(self._normalise_operations(written))

    @property
    def keypairs(self) -> Collection[Keypair]:
        return self._keypairs


class RequestDesk:
    """Prepares and signs the requests of one run of a user's workload.

    While taking requests, the caller must keep ``height`` at the ledger's final height. It must take none earlier than
    ``max_ahead_s`` before it is due.
    """

    max_ahead_s = inf

    def __init__(self, name: str, script: Script, setup: Setup) -> None:
        assert isinstance(setup.ledger, WorkloadLedger)
        self._name, self._script, self._setup, self._ledger = name, script, setup, setup.ledger
        self._keys: dict[bytes, list[Keypair]] = {}
        self._by_public_key: dict[bytes, Keypair] = {}
        self._kinds: set[str] = set()
        self._member = b""
        self._fee = self.height = 0
        self._valid_heights = valid_heights(setup.ledger.client.genesis.parameters.replay_window)

    @asynccontextmanager
    async def orders(self, folder: Path, *, signed: int) -> AsyncIterator[Iterator[Order]]:
        """Provide ``setup.count`` orders, spooled in ``folder``. The first ``signed`` of them are signed in advance.

        The workload is closed when the ``with`` block ends.
        """
        with user_code(self._name, self._script):
            requests = self._script(self._setup)
        try:
            with closing(Spool(folder)) as spool:
                await self._fill(spool, requests, signed)
                await spool.sync()
                yield map(self._valid, spool)
        finally:
            with user_code(self._name, self._script):
                await requests.aclose()

    async def follow(self, load: Generator) -> None:
        """Learn the outcomes on which later orders depend, while the load runs. A script has none."""

    def _valid(self, order: Order) -> Order:
        """Return the order unchanged if more than half of its validity is left; otherwise renew and sign it."""
        if order.valid_until > self.height + self._valid_heights // 2:
            return order
        values: Any = decode_trusted(order.data, what="transaction")
        fields = list(values[0])
        fields[_VALID_UNTIL] = valid_until = self.height + self._valid_heights
        body = encode_trusted(fields)
        identifier = tagged_hash(TRANSACTION_TAG, body)
        message, keys = TRANSACTION_SIGN_TAG + identifier, self._by_public_key
        data = encode_trusted([fields, [(key, keys[key].sign_transaction(message, body)) for key, _ in values[1]]])
        if fields[_SALT][0]:  # The transaction ends with the scalar of a signature, lowest byte first.
            data = data[:-32] + bytes([data[-32] ^ 1]) + data[-31:]
        return Order(NO_TRADE, identifier, valid_until, data, kind=order.kind, expected=order.expected)

    async def _fill(self, spool: Spool, requests: AsyncGenerator[Request], signed: int) -> None:
        setup, client = self._setup, self._ledger.client
        for first in range(0, setup.count, _GROUP):
            group = await self._read(requests, range(first, min(first + _GROUP, setup.count)))
            if not first:
                await self._ledger.names(fresh=True)  # With the parties that the set-up has registered.
                self._fee = await client.least_fee()
                self._member, _ = await self._ledger.signing((), payer=setup.member)
                fees = f"; {setup.member} pays a fee of {self._fee:,} for each operation" if self._fee else ""
                setup.say(f"preparing {setup.count:,} transactions{fees}")
            self.height = await client.final_height()
            drafts = enumerate(await self._drafts(group, first), first)
            spool.extend([self._valid(draft) if number < signed else draft for number, draft in drafts])

    async def _read(self, requests: AsyncGenerator[Request], numbers: range) -> list[Request]:
        group = []
        with user_code(self._name, self._script):
            for number in numbers:
                if (request := await anext(requests, _ENDED)) is _ENDED:
                    what = f"{self._name} has only {number:,} requests, but {self._setup.count:,} are scheduled"
                    raise InvalidInput(what, hint="Yield at least setup.count", code="bad_workload")
                if not isinstance(request, Request):
                    what = f"request {number + 1} of {self._name} is a {type(request).__name__}, not a Request"
                    raise InvalidInput(what, hint="Yield p2pledger.lab.load.workload.Request", code="bad_workload")
                group.append(request)
        return group

    async def _drafts(self, group: Sequence[Request], first: int) -> list[Order]:
        orders, failures = dict[int, Order](), dict[int, P2PLedgerError]()

        async def work(waiting: Iterator[tuple[int, Request]]) -> None:
            for number, request in waiting:
                if failures:
                    break
                try:
                    orders[number] = await self._draft(request)
                except P2PLedgerError as error:
                    failures[number] = error
                except (TypeError, ValueError, OverflowError, AttributeError) as error:  # A value of the wrong type.
                    why = f"{type(error).__name__}: {error}"
                    failures[number] = InvalidInput("this request is not valid", why=why, code="bad_workload")

        numbered = enumerate(group, first + 1)
        await work(islice(numbered, 1))  # It fills the caches for the others.
        async with trio.open_nursery() as nursery:
            for _ in range(_TASKS):
                nursery.start_soon(work, numbered)
        if failures:
            failure = failures[number := min(failures)]
            failure.where = ", ".join(filter(None, (f"request {number} of {self._name}", failure.where)))
            raise failure
        return [orders[number] for number in sorted(orders)]

    async def _draft(self, request: Request) -> Order:
        """Return an order that has blank signatures and no validity."""
        operations: list[Operation] = []
        names = []
        given: Any = request.operations
        for each in given if isinstance(given, Iterable) else [None]:
            match each:
                case Operation():
                    operations.append(each)
                    names.append(operation_name(type(each)))
                case (str(), Mapping()):
                    operations += await self._ledger.operations([each])
                    names.append(each[0].replace("-", "_"))
                case _:
                    why, hint = (
                        "it needs a list of operations",
                        "Write Request([(name, fields)]) or Request.of(name, ...)",
                    )
                    raise InvalidInput("this request is not valid", why=why, hint=hint, code="bad_workload")
        if not operations:
            raise InvalidInput("there is no operation", code="bad_workload")
        accounts = await self._signers(request, operations)
        if self._fee and accounts[0].hex() in self._setup.accounts:  # A test account has no native money.
            accounts = [self._member, *accounts]
        keypairs = [key for account in accounts for key in self._keys.get(account) or await self._keys_of(account)]
        network_id, fee = self._ledger.client.genesis.network_id, self._fee * len(operations)
        salt, last_height = bytes([bool(request.bad_signature)]) + os.urandom(15), 2**64 - 1
        transaction = Transaction(network_id, last_height, salt, accounts[0], tuple(operations), fee)
        data = transaction.signed({key.public_key: _BLANK for key in keypairs})
        split_into_messages([data])  # It refuses a transaction that fits no message.
        expected = _reason(request.expect) or (Reason.BAD_SIGNATURE if request.bad_signature else Reason.OK)
        kind = str(request.kind) or " + ".join(dict.fromkeys(names))
        if len(self._kinds) < _MAX_KINDS:
            self._kinds.add(kind)
        return Order(NO_TRADE, b"", 0, data, kind=kind if kind in self._kinds else "other", expected=int(expected))

    async def _signers(self, request: Request, operations: Sequence[Operation]) -> Sequence[bytes]:
        if request.signed_by:
            names = [request.signed_by] if isinstance(request.signed_by, str) else request.signed_by
            return [await self._account(name) for name in names]
        if len(sources := [each.source for each in operations if isinstance(each, Transfer)]) == len(operations):
            return sources
        answer = await self._ledger.client.signers([encode(each.values()) for each in operations])
        if not answer.statement.accounts:
            why = "it refers to a record that does not exist yet"
            raise InvalidInput("its signers are not known", why=why, hint="Name them in signed_by", code="no_signers")
        return answer.statement.accounts

    async def _account(self, name: str) -> bytes:
        if name in self._setup.accounts:
            return bytes.fromhex(name)
        return bytes(parse_scalar(Account("signed_by"), name, await self._ledger.names()))

    async def _keys_of(self, account: bytes) -> list[Keypair]:
        if own := self._setup.accounts.get(account.hex()):
            keypairs = [own]
        else:
            ledger = self._ledger
            keypairs = await keys_for(ledger.client, [account], ledger.keypairs, await ledger.names())
        self._keys[account] = keypairs
        self._by_public_key |= {key.public_key: key for key in keypairs}
        return keypairs
