"""Books and trading orders as ``Ledger`` returns them: by names, with exact decimals, and None for a missing price."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import nullcontext, suppress
from dataclasses import field, fields
from decimal import Decimal
from functools import cached_property
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final, TypedDict, Unpack, cast

import trio

from p2pledger.client.api.ledger_base import FieldInput, LedgerBase
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.preparing.book_names import (
    book_name,
    fetch_books,
    fetch_trading_orders,
    resolve_book,
    resolve_trading_order,
)
from p2pledger.client.api.preparing.sub_accounts import find_sub_accounts
from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.engine.rpc.batching import Batcher
from p2pledger.engine.rpc.failover import SILENCE_TIMEOUT_S
from p2pledger.engine.rpc.staleness import allow_stale
from p2pledger.primitives.chain.idempotency import NO_KEY
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.frozen_records import cache_per_class, generate_constructor
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.queries import MAX_BATCHED_QUERIES, ViewAnswer
from p2pledger.primitives.responses.trading import MAX_LEVELS, BookDepth, BookLine, TradingOrderLine
from p2pledger.primitives.text.display import to_json_value

if TYPE_CHECKING:
    from p2pledger.client.api.features.bulk import BulkCalls

_outcome_values: Final = attrgetter(*[each.name for each in fields(Outcome) if not each.kw_only])
_MAX_PASSES: Final = 8
"""The maximum passes of a mass cancel, in case orders are replaced faster than they are cancelled."""


@dataclass(frozen=True, slots=True)
class Book:
    """An order book: its terms as ``set_book`` takes them, its phase, and its trades since it last opened.

    ``name`` is ``SYMBOL@VENUE``. ``lowest`` and ``highest`` are the price limits.
    """

    id: str
    name: str
    symbol: str
    venue: str
    security: str
    money: str
    phase: str
    is_halted: bool
    halt_reason: str
    is_uncrossing: bool
    tick: Decimal
    lot: Decimal
    buy_lot: Decimal | None
    quoted_per: int
    reference_price: Decimal | None
    lowest: Decimal | None
    highest: Decimal | None
    auction_rule: str
    members_only: bool
    next_phase_ms: int
    best_bid: Decimal | None
    best_ask: Decimal | None
    bid_total: Decimal
    ask_total: Decimal
    trades: int
    volume: Decimal
    turnover: Decimal
    first_price: Decimal | None
    high_price: Decimal | None
    low_price: Decimal | None
    last_price: Decimal | None


@dataclass(frozen=True, slots=True)
class Level:
    """The open quantity at one price, and the number of its orders."""

    price: Decimal
    quantity: Decimal
    count: int


@dataclass(frozen=True, slots=True)
class IndicativeAuction:
    """The result that an auction would have if it ran now. The fields are those of ``IndicativeLine``."""

    price: Decimal | None
    volume: Decimal
    surplus: Decimal
    surplus_side: str
    basis: str


@dataclass(frozen=True, slots=True)
class Depth:
    """The best levels of a book. ``indicative`` is None unless orders wait for an auction."""

    book: Book
    bids: tuple[Level, ...]
    asks: tuple[Level, ...]
    indicative: IndicativeAuction | None


@dataclass(frozen=True, slots=True)
class TradingOrder:
    """A trading order. ``status`` is open, filled, cancelled, expired or replaced.

    ``filled`` and ``value`` (the money paid or received) include the orders that it replaced. ``reason`` and ``rule``
    say why the ledger cancelled it.
    """

    id: str
    book: str
    account: str
    side: str
    price: Decimal
    quantity: Decimal
    filled: Decimal
    remaining: Decimal
    value: Decimal
    time_in_force: str
    reference: str
    replaces: str
    entered_ms: int
    expires_ms: int
    status: str
    reason: str
    rule: str
    finished_ms: int


@dataclass(frozen=True, slots=True)
class OrderOutcome(Outcome):
    """The outcome of entering, replacing or cancelling a trading order. ``made`` is a new order's identifier.

    ``order`` is the order as it was read just afterwards, so it may include later fills. It is None after a refusal,
    or if it could not be read: the outcome stands all the same.
    """

    order: TradingOrder | None = field(default=None, compare=False)

    if TYPE_CHECKING:

        def check(self) -> _AcceptedOrder: ...


if TYPE_CHECKING:

    @dataclass(frozen=True, slots=True)
    class _AcceptedOrder(OrderOutcome):
        """The outcome of an accepted order, whose ``order`` is None only if it could not be read.

        The type ``| Any`` lets callers test for None, without a type checker requiring the test.
        """

        order: TradingOrder | Any = None


class OrderFields(TypedDict, total=False):
    """The fields of ``enter_trading_order`` that ``buy`` and ``sell`` do not name."""

    salt: str | bytes | None
    expires_ms: str | int | Decimal | None
    self_trade: str | int | None
    reference: str | int | Decimal | None
    account: str | bytes | None
    replaces: str | bytes | int | None


def _from_response_lines[T](kind: type[T], names: Names, *lines: object, **given: Any) -> T:
    """Build a ``kind`` from the equally named fields of response lines, converting party names and amounts."""
    convert = _converter(kind, tuple(map(type, lines)), tuple(given))
    return cast("T", convert(names, lines, given))


@cache_per_class
def _converter(kind: type[Any], line_kinds: tuple[type[Any], ...], given: tuple[str, ...]) -> Callable[..., Any]:
    sources = {each.name: at for at, line in enumerate(line_kinds) for each in fields(line)}

    def expression(name: str, hint: object) -> str:
        if name in given:
            return f"given[{name!r}]"
        value = f"lines[{sources[name]}].{name}"
        if name in ("venue", "account"):
            return f"names.name_of({value}) or {value}.hex()"
        if str(hint).startswith("Decimal"):
            return f"Decimal({value}) if {value} else None"
        return f"to_json_value({value}) if type({value}) is bytes else {value}"

    values = [expression(each.name, each.type) for each in fields(kind)]
    return generate_constructor(
        kind, ["names", "lines", "given"], values, {"Decimal": Decimal, "to_json_value": to_json_value}
    )


def to_book(line: BookLine, names: Names) -> Book:
    return _from_response_lines(Book, names, line, line.ticker, id=line.book.hex(), name=book_name(names, line))


def to_depth(found: BookDepth, names: Names) -> Depth:
    bids, asks = (tuple(_from_response_lines(Level, names, each) for each in side) for side in (found.bids, found.asks))
    indicative = None if found.indicative is None else _from_response_lines(IndicativeAuction, names, found.indicative)
    return Depth(to_book(found.line, names), bids, asks, indicative)


def to_trading_order(line: TradingOrderLine, names: Names) -> TradingOrder:
    return _from_response_lines(TradingOrder, names, line, id=line.order.hex(), book=book_name(names, line))


def order_terms(price: object, market: bool, time_in_force: str, **others: object) -> dict[str, Any]:
    """Return the fields of a limit or market order. A price of 0 is never taken for a market order."""
    if price in (None, "") and not market:
        raise InvalidInput("the order has no price", hint="Give its limit, or make it a market order", code="usage")
    if market and time_in_force.lower() not in ("", "ioc", "fok"):
        raise InvalidInput("a market order never rests in the book", hint="Use time in force ioc or fok", code="usage")
    terms = {"price": "0", "time_in_force": "ioc"} if market else {}
    return terms | _provided_fields(price, time_in_force=time_in_force, **others)


def replacement_terms(
    order: object, by: str, quantity: object, price: object, time_in_force: str, expires: object, reference: str
) -> dict[str, Any]:
    """Return the fields that replace an order, omitting those not given.

    Raises InvalidInput if nothing would change.
    """
    changes = _provided_fields(
        price, quantity=quantity, time_in_force=time_in_force, expires_ms=expires, reference=reference
    )
    if not order or not changes:
        hint = "Name the order, and a new quantity, price, time in force, expiry or reference"
        raise InvalidInput("a replacement needs an order and at least one change", hint=hint, code="usage")
    return changes | _provided_fields(None, replaces=order, by=by)


def _provided_fields(price: object, **others: object) -> dict[str, Any]:
    if price not in (None, "") and not any(digit.isdecimal() and int(digit) for digit in str(price)):
        raise InvalidInput(f"{price!r} is not a price above zero", where="price", code="bad_field")
    return {name: value for name, value in {"price": price, **others}.items() if value not in (None, "")}


async def try_fetch_order(client: Queries, identifier: bytes, timeout_s: float = 20.0) -> TradingOrderLine | None:
    """Read an order after its transaction. Return None on any failure, so that the final outcome is still reported."""
    with trio.move_on_after(timeout_s), suppress(P2PLedgerError):
        return (await client.trading_order(identifier)).statement
    return None


class TradingCalls(LedgerBase):
    """The methods of ``Ledger`` for order books."""

    @checks_arguments
    async def books(self, *, venue: str = "", security: str = "", symbol: str = "") -> list[Book]:
        """Return the order books that pass the filters. ``market.set_book`` lists a security in a new one."""
        answer = await self._read_with_names(
            lambda names: fetch_books(self.client, names, venue, security, symbol), venue
        )
        return await self._display(lambda names: [to_book(line, names) for line in answer.statement.lines])

    @checks_arguments
    async def book(self, book: str) -> Book:
        """Return an order book by ``SYMBOL@VENUE``, or by a symbol that only one venue has."""

        async def fetch_book(names: Names) -> Book:
            return to_book(await resolve_book(self.client, names, book), names)

        return await self._read_with_names(fetch_book)

    @checks_arguments
    async def depth(self, book: str, *, levels: int = 10) -> Depth:
        """Return up to 1,000 price levels of each side of a book, and in a call its indicative price."""

        async def fetch_depth(names: Names) -> Depth:
            identifier = (await resolve_book(self.client, names, book)).book
            return to_depth((await self.client.book(identifier, levels=levels)).statement, names)

        if levels > MAX_LEVELS:
            raise InvalidInput(f"a book's depth can be read for at most {MAX_LEVELS:,} levels", code="usage")
        return await self._read_with_names(fetch_depth)

    @checks_arguments
    async def trading_orders(self, who: str = "", *, book: str = "") -> list[TradingOrder]:
        """Return a party's open trading orders, or those in one book. Without ``who``, a venue gets all in its book."""
        answer = await self._read_with_names(lambda names: fetch_trading_orders(self.client, names, who, book), who)
        return await self._display(lambda names: [to_trading_order(line, names) for line in answer.statement.lines])

    @checks_arguments
    async def trading_order(self, order: str | bytes, *, by: str = "") -> TradingOrder:
        """Return a trading order by its ``id`` or a prefix, or an open one of ``by`` by its own reference."""

        async def fetch_order(names: Names) -> TradingOrder:
            account = await self._resolve_account(by, names) if by else b""
            identifier = await resolve_trading_order(self.client, names, order, account)
            return to_trading_order((await self.client.trading_order(identifier)).statement, names)

        return await self._read_with_names(fetch_order)

    @checks_arguments
    async def buy(
        self,
        /,
        who: str,
        book: str,
        quantity: str | int | Decimal,
        *,
        price: str | int | Decimal | None = None,
        market: bool = False,
        time_in_force: str = "",
        once: str = NO_KEY,
        timeout_s: float = 60.0,
        **fields: Unpack[OrderFields],
    ) -> OrderOutcome:
        """Enter a bid at the limit ``price``, or a ``market`` order capped at ``price``. The outcome has the ``order``.

        ``time_in_force`` is day, gtc, ioc or fok. ``fields`` are the others of ``enter_trading_order``, such as
        ``reference`` and ``expires_ms``.
        """
        terms = order_terms(price, market, time_in_force, **fields)
        return await self._enter_order(
            {**terms, "by": who, "book": book, "side": "buy", "quantity": quantity}, once, timeout_s
        )

    @checks_arguments
    async def sell(
        self,
        /,
        who: str,
        book: str,
        quantity: str | int | Decimal,
        *,
        price: str | int | Decimal | None = None,
        market: bool = False,
        time_in_force: str = "",
        once: str = NO_KEY,
        timeout_s: float = 60.0,
        **fields: Unpack[OrderFields],
    ) -> OrderOutcome:
        """Enter an ask, with the arguments of ``buy``."""
        terms = order_terms(price, market, time_in_force, **fields)
        return await self._enter_order(
            {**terms, "by": who, "book": book, "side": "sell", "quantity": quantity}, once, timeout_s
        )

    @checks_arguments
    async def replace_trading_order(
        self,
        order: str | bytes,
        *,
        by: str = "",
        quantity: str | int | Decimal | None = None,
        price: str | int | Decimal | None = None,
        time_in_force: str = "",
        expires_ms: str | int | None = None,
        reference: str = "",
        once: str = NO_KEY,
        timeout_s: float = 60.0,
    ) -> OrderOutcome:
        """Replace a trading order, keeping the terms that are not given. ``quantity`` includes what has filled."""
        terms = replacement_terms(order, by, quantity, price, time_in_force, expires_ms, reference)
        return await self._enter_order(terms, once, timeout_s)

    @checks_arguments
    async def cancel_trading_order(
        self, order: str | bytes, *, by: str = "", once: str = NO_KEY, timeout_s: float = 60.0
    ) -> OrderOutcome:
        """Cancel the rest of a trading order, named as in ``trading_order``. ``by`` may be the book's venue."""

        async def resolve_order(names: Names) -> bytes:
            return await resolve_trading_order(
                self.client, names, order, await self._resolve_account(by, names) if by else b""
            )

        identifier = b""
        with suppress(InvalidInput) if once else nullcontext():  # The first call may have ended the order.
            identifier = await self._read_with_retry(lambda: self._resolver.run(resolve_order), timeout_s)
        name = (order if isinstance(order, str) else order.hex()) if once else identifier.hex()
        outcome = await self._execute([("cancel_trading_order", {"order": name, "by": by or None})], once, timeout_s)
        if outcome.is_repeat and not identifier.hex().startswith(name.lower()):
            identifier = b""  # The reference may name a later order now.
        return await self._with_order(outcome, identifier)

    @checks_arguments
    async def cancel_trading_orders(
        self, who: str = "", *, book: str = "", side: str = "", by: str = "", timeout_s: float = 60.0
    ) -> dict[str, Outcome]:
        """Cancel the open trading orders that ``trading_orders`` lists, or those of one ``side``: buy or sell.

        Each order's account signs, or ``by``; without ``who``, the book's venue. Returns the outcomes by order. One
        refusal stops no other cancellation. An order that ends meanwhile is left out, and a replacement is followed.
        Without ``by``, an omnibus customer's orders at its brokers are left out, because only they can sign.
        """
        if side.lower() not in ("", "buy", "sell"):
            raise InvalidInput(f"{side!r} is not a side", where="side", hint="Write buy or sell", code="bad_field")
        outcomes: dict[str, Outcome] = {}
        signer = await self._resolve_party(by) if by else b""
        owner = (await self._resolve_party(who)).hex() if who else ""
        for _ in range(_MAX_PASSES):
            answer = await self._read_with_names(lambda names: fetch_trading_orders(self.client, names, owner, book))
            listed = answer.statement.lines
            if owner and not signer:
                for account in {each.account for each in listed} - {bytes.fromhex(owner)}:
                    if account in await find_sub_accounts(self.client, f"{account.hex()}/{owner}"):
                        listed = tuple(each for each in listed if each.account != account)
            lines = [each for each in listed if side.lower() in ("", each.side) and each.order.hex() not in outcomes]
            fields = [{"order": x.order.hex(), "by": (signer or (x.account if who else x.venue)).hex()} for x in lines]
            items = [("cancel_trading_order", each) for each in fields]
            found = await cast("BulkCalls", self).each_of(items, timeout_s=timeout_s)
            replaced = {}
            for line, outcome in zip(lines, found, strict=True):
                if outcome.code != Reason.TRADING_ORDER_ENDED:
                    outcomes[line.order.hex()] = outcome
                elif outcome.rule == "replaced":
                    replaced[line.order.hex()] = outcome
            if not replaced:
                break
        return outcomes | replaced

    async def _enter_order(self, fields: Mapping[str, FieldInput], once: str, timeout_s: float) -> OrderOutcome:
        outcome = await self._execute([("enter_trading_order", fields)], once, timeout_s)
        return await self._with_order(outcome, bytes.fromhex(outcome.made))

    async def _with_order(self, outcome: Outcome, identifier: bytes) -> OrderOutcome:
        order = None
        if outcome.ok and identifier:
            with suppress(P2PLedgerError):
                [order] = await self._order_reader.run([identifier], 0)
            if order is None and (line := await try_fetch_order(self.client, identifier)):
                [order] = await self._convert_orders([line])
        values: tuple[Any, ...] = (*_outcome_values(outcome), order)
        return OrderOutcome(*values, is_repeat=outcome.is_repeat)

    @cached_property
    def _order_reader(self) -> Batcher[bytes, TradingOrder | None]:
        return Batcher(self.client, self._read_orders, max_items=MAX_BATCHED_QUERIES, max_in_flight=16)

    async def _read_orders(self, identifiers: list[bytes]) -> list[TradingOrder | None]:
        """Read the orders of concurrent calls together. A call that gets None asks again alone."""
        answers, queries = [], [("view", ("trading_order", (each,))) for each in identifiers]
        with allow_stale() as marks:
            with trio.move_on_after(SILENCE_TIMEOUT_S):
                answers = await self.client.read_shared(ViewAnswer, queries)
            lines = [unpack(TradingOrderLine, each.statement) for each in answers if isinstance(each, ViewAnswer)]
            orders = {order.id: order for order in await self._convert_orders(lines)}
        return [None if marks else orders.get(each.hex()) for each in identifiers]

    async def _convert_orders(self, lines: list[TradingOrderLine]) -> list[TradingOrder]:
        if (names := self._resolver.all_names) is None:
            with trio.move_on_after(SILENCE_TIMEOUT_S), suppress(P2PLedgerError):
                names = await self._resolver.names_of([*{one for line in lines for one in (line.account, line.venue)}])
        return [to_trading_order(line, names or Names()) for line in lines]
