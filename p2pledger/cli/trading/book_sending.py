"""p2pledger book buy, sell, replace, cancel, cancel-all, phase, halt and resume.

Most commands return the fields of one operation. ``sends`` adds the options of all sending commands, and sends it.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable
from dataclasses import asdict
from functools import wraps
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.options import SignerArgument, with_signature
from p2pledger.cli.output import command, counted, echo, emit, short_id
from p2pledger.cli.shared.sending import PlainSending, Sending
from p2pledger.cli.trading.book import BookArgument, OrderArgument
from p2pledger.cli.trading.market import send_operation, sending_parameters
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.client.api.outcomes import Outcome

type _Fields = dict[str, Any]

_IocOption = Annotated[bool, typer.Option("--ioc", help="Immediate or cancel: the unfilled rest is cancelled.")]
_FokOption = Annotated[bool, typer.Option("--fok", help="Fill or kill: it fills completely at once, or is refused.")]
_GtcOption = Annotated[bool, typer.Option("--gtc", help="Good till cancelled: it stays when the book closes.")]
_ExpiresOption = Annotated[
    str, typer.Option("--expires", metavar="TIME", help="Its last moment: a time, or a duration such as 30m.")
]
_ReferenceOption = Annotated[str, typer.Option("--reference", metavar="TEXT", help="Your own reference.")]
_ByOption = Annotated[
    str, typer.Option("--by", metavar="WHO", help="The order's account (the default), or the book's venue.")
]
_VenueOption = Annotated[
    str, typer.Option("--by", metavar="WHO", help="The book's venue (the default), or its successor.")
]


def sends(operation: str) -> Callable[[Callable[..., _Fields]], Callable[..., None]]:
    def make(function: Callable[..., _Fields]) -> Callable[..., None]:
        own = inspect.signature(function, eval_str=True).parameters

        @wraps(function)
        def run(sign: list[str] | None = None, *, sending: Sending, **given: Any) -> None:
            fields = {name: text for name, text in function(**given).items() if text != ""}
            send_operation(operation, fields, sign, **asdict(sending))

        return command(with_signature(run, inspect.Signature([*own.values(), *sending_parameters()])))

    return make


def _time_in_force(**flags: bool) -> str:
    chosen = [name for name, is_set in flags.items() if is_set]
    if len(chosen) > 1:
        raise InvalidInput(f"--{chosen[0]} and --{chosen[1]} exclude each other", hint="Give one", code="usage")
    return "".join(chosen)


def _order_command(side: str, reserve: str) -> Callable[..., None]:
    def enter(
        who: SignerArgument,
        book: BookArgument,
        quantity: Annotated[str, typer.Argument(metavar="QUANTITY", help="In whole units, such as 100 or 2.5.")],
        price: Annotated[str, typer.Option("--price", metavar="PRICE", help="The limit, or the cap of --market.")] = "",
        market: Annotated[
            bool, typer.Option("--market", help="Trade at once at any price up to the cap or the book's price limit.")
        ] = False,
        ioc: _IocOption = False,
        fok: _FokOption = False,
        gtc: _GtcOption = False,
        expires: _ExpiresOption = "",
        reference: _ReferenceOption = "",
        cancel_resting: Annotated[
            bool, typer.Option("--cancel-resting", help="If it meets an order of your own party, cancel that one.")
        ] = False,
        account: Annotated[
            str, typer.Option("--account", metavar="WHO", help="As the venue: the account that has authorised you.")
        ] = "",
    ) -> _Fields:
        from p2pledger.client.api.features.trading import order_terms

        terms = order_terms(price, market, _time_in_force(ioc=ioc, fok=fok, gtc=gtc), expires_ms=expires)
        terms |= {"reference": reference, "self_trade": "cancel_resting" * cancel_resting, "account": account}
        return {"by": who, "book": book, "side": side, "quantity": quantity, **terms}

    enter.__qualname__ = side  # An interrupted command is recognised by this name.
    enter.__doc__ = (
        f"Enter a trading order to {side}, and reserve its {reserve}. Each fill settles at once. By default the rest "
        f"stays until the book closes.\n\n\b\nExample: p2pledger book {side} broker-1 BOND@VENUE-A 100 --price 99.50"
    )
    return sends("enter_trading_order")(enter)


buy = _order_command("buy", "money")
sell = _order_command("sell", "units")


@sends("enter_trading_order")
def replace(
    order: OrderArgument,
    quantity: Annotated[
        str, typer.Option("--quantity", metavar="QUANTITY", help="The new quantity, including what has filled.")
    ] = "",
    price: Annotated[str, typer.Option("--price", metavar="PRICE", help="The new limit.")] = "",
    day: Annotated[bool, typer.Option("--day", help="It stays until the book closes.")] = False,
    ioc: _IocOption = False,
    fok: _FokOption = False,
    gtc: _GtcOption = False,
    expires: _ExpiresOption = "",
    reference: _ReferenceOption = "",
    by: _ByOption = "",
) -> _Fields:
    """Replace a trading order by a new one, which takes over its fills and the terms that are not given.

    It keeps its priority if the price stays and the quantity does not grow.
    """
    from p2pledger.client.api.features.trading import replacement_terms

    time_in_force = _time_in_force(day=day, ioc=ioc, fok=fok, gtc=gtc)
    return replacement_terms(order, by, quantity, price, time_in_force, expires, reference)


@sends("cancel_trading_order")
def cancel(order: OrderArgument, by: _ByOption = "") -> _Fields:
    """Cancel the rest of a trading order, and release its money or units."""
    return {"order": order, "by": by}


@command
def cancel_all(
    who: Annotated[str, typer.Argument(metavar="[WHO]", help="A party or an account.", show_default=False)] = "",
    book: Annotated[
        str, typer.Option("--book", metavar="BOOK", help="Only this book; without WHO all its orders, for its venue.")
    ] = "",
    side: Annotated[str, typer.Option("--side", metavar="SIDE", help="Only this side: buy or sell.")] = "",
    by: _ByOption = "",
    *,
    sending: PlainSending,
) -> None:
    """Cancel all open trading orders of a party or of a book, as 'book orders' lists them.

    Each is a transaction of its own. The exit code is 1 if the ledger refuses any. A broker's orders include those for
    its omnibus customers. A customer's orders at its brokers stay open: the broker cancels them as BROKER/CUSTOMER.

    \b
    Example: p2pledger book cancel-all broker-1 --book BOND --side sell
    """
    import trio

    from p2pledger.client.access.connecting import connect
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.primitives.reasons import Reason

    member = RemoteNetwork(sending.directory).member_if_local(by or who) if by or who else ""

    async def run() -> dict[str, Outcome]:
        async with connect(sending.directory, member=member, node=sending.node) as ledger:
            return await ledger.cancel_trading_orders(who, book=book, side=side, by=by, timeout_s=sending.timeout)

    outcomes = trio.run(run)
    cancelled = [order for order, outcome in outcomes.items() if outcome.ok]
    refused = [
        {"order": order, "reason": Reason(outcome.code).title, "rule": outcome.rule}
        for order, outcome in outcomes.items()
        if not outcome.ok
    ]
    if sending.as_json:
        emit("p2pledger.cancel_all/1", {"cancelled": cancelled, "refused": refused})
    else:
        print(f"cancelled {counted(len(cancelled), 'trading order')}")
        for each in refused:
            why = ": ".join(filter(None, (each["reason"], each["rule"])))
            echo(f"{short_id(bytes.fromhex(each['order']))} was not cancelled: {why}")
    if refused:
        raise SystemExit(1)


@sends("set_book_phase")
def phase(
    book: BookArgument,
    phase: Annotated[
        str, typer.Argument(metavar="PHASE", help="continuous, call, locked_call, batch, closed or delisted.")
    ],
    by: _VenueOption = "",
) -> _Fields:
    """Move a book into another trading phase, until the next entry of its timetable.

    Ending a call phase runs its auction. Closing the book ends the day orders, and delisting it ends all orders.
    """
    return {"book": book, "phase": phase, "by": by}


@sends("halt_book")
def halt(
    book: BookArgument,
    reason: Annotated[str, typer.Option("--reason", metavar="TEXT", help="Why, for everybody to read.")] = "",
    by: _VenueOption = "",
) -> _Fields:
    """Halt a book. It refuses new orders; the open ones stay, and can be cancelled."""
    return {"book": book, "on": "on", "reason": reason, "by": by}


@sends("halt_book")
def resume(book: BookArgument, by: _VenueOption = "") -> _Fields:
    """Resume a halted book. If it is crossed, an auction comes first."""
    return {"book": book, "on": "off", "by": by}
