"""The names of books and trading orders, and the fields that the exchange's operations may leave out."""

from dataclasses import replace

import pytest

from p2pledger.client.api.features.trading import order_terms, replacement_terms
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.parties import RegisterParty, RoleNumber
from p2pledger.primitives.market.trading import TimeInForce
from p2pledger.primitives.notation.operations import format_operation_fields
from p2pledger.primitives.notation.values import Names
from tests.client.api.world_node import WorldNode, resolve_operation
from tests.market.features.exchange.venue import BOOK, FEN, LEI, SSE, TERMS, ask, enter, listed
from tests.market.market_world import BOND, account

NAMES = Names({name: account(name) for name in ("alice", "bob", "sse", "dave")})


def test_a_bare_symbol_names_a_book_until_a_second_venue_lists_it():
    world, dave = listed(), account("dave")

    def halted(book):
        operation = resolve_operation(WorldNode(world), "halt_book", NAMES, book=book, on="on")
        return operation.by, operation.book

    assert {halted(name) for name in ("BOND", "BOND@sse", BOOK.hex(), BOOK.hex()[:6])} == {(SSE, BOOK)}
    world.do(RegisterParty(account("operator"), dave, "dave", LEI, "CN", (RoleNumber.VENUE,)), "operator", "dave")
    other, copy = replace(TERMS, venue=dave), replace(TERMS, venue=dave, symbol=BOOK.hex()[:16])
    world.do([SetVenue(account("csdc"), BOND, dave, True), other, copy], "csdc", "dave")
    assert halted("BOND@dave") == (dave, other.id)
    refusals = {"BOND": "ambiguous", copy.symbol: "ambiguous", "BOND@nobody": "unknown_account"}
    for name, code in (refusals | dict.fromkeys(("BON", "", "é" * 16, "0" * 64), "unknown_book")).items():
        with pytest.raises(InvalidInput) as refused:
            halted(name)
        assert refused.value.code == code


def test_a_replacement_keeps_the_terms_that_it_does_not_give():
    world = listed()
    old = enter(world, ask("alice", 5, 100, reference="A-1", time_in_force=TimeInForce.GTC, expires_ms=2 * 10**12))
    enter(world, ask("bob", 5, 100, reference="A-1"))
    node = WorldNode(world)
    new = resolve_operation(node, "enter_trading_order", NAMES, replaces="A-1", by="alice", price="1.01")
    assert new == replace(old, salt=new.salt, price=101 * FEN, replaces=old.id)
    plain = format_operation_fields(new, NAMES)
    assert (plain["quantity"], resolve_operation(node, "enter_trading_order", NAMES, **plain)) == ("5 units", new)
    new = resolve_operation(
        node, "enter_trading_order", NAMES, replaces=old.id.hex()[:8], by="sse", time_in_force="ioc"
    )
    assert (new.by, new.account, new.expires_ms) == (SSE, old.by, 0)
    assert resolve_operation(node, "cancel_trading_order", NAMES, order=old.id.hex()[:8]).by == old.by
    enter(world, ask("alice", 1, 100, reference="A-1"))
    with pytest.raises(InvalidInput, match="A-1 matches several trading orders"):
        resolve_operation(WorldNode(world), "cancel_trading_order", NAMES, order="A-1", by="alice")


@pytest.mark.parametrize(
    ("price", "market", "time_in_force"),
    [(None, False, "ioc"), ("0.00", False, "ioc"), (0, True, ""), (1, True, "gtc")],
)
def test_no_order_becomes_a_market_order_by_accident(price, market, time_in_force):
    with pytest.raises(InvalidInput):
        order_terms(price, market, time_in_force)
    with pytest.raises(InvalidInput):
        replacement_terms("A-1", "alice", None, 0, "ioc", None, "")
