"""Views of regulatory orders and of permission decisions."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Final

from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.order_effects import OrderOver
from p2pledger.market.conditions.orders import OrderRow, name_of
from p2pledger.market.conditions.parties import holder_of, party_of
from p2pledger.market.features.orders.indexes import ORDERS_NAMING, RELEASES
from p2pledger.market.holdings import queries
from p2pledger.market.reading.access import PAGE, NoView, Reading, optional
from p2pledger.market.reading.budget import Pager
from p2pledger.market.reading.frozen import frozen_amount
from p2pledger.market.reading.indexes import EVERYBODY
from p2pledger.primitives.chain.transactions import OPERATIONS
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.responses.frozen import MAX_ACCOUNTS, FrozenLine, FrozenUnits
from p2pledger.primitives.responses.views import Decision, OrderLine, OrderList, OrderRecord, OrderRecords, WeighedLine
from p2pledger.primitives.schema.fields import Account
from p2pledger.primitives.schema.schemas import ListOf, operation_name

ACCOUNTS: Final = ListOf("accounts", Account("account"), 1, MAX_ACCOUNTS)


def orders(read: Reading, fields: Fields) -> OrderList:
    """A page of regulatory orders, by identifier. A full page has 1,000 lines, and its last one is the cursor."""
    rows = read.books.rows(OrderRow, after=optional(fields, "after") or None)
    page = islice((each for each in rows if may_read_order(read, each[1])), PAGE)
    return OrderList(tuple([_order_line(key, row) for key, row in page]))


def order_records(read: Reading, fields: Fields) -> OrderRecords:
    """A page of regulatory orders, with when each was made and ended, and which release lifted which order."""
    return _records(read, read.books.rows(OrderRow, after=optional(fields, "after") or None))


def party_orders(read: Reading, fields: Fields) -> OrderRecords:
    """A page of the regulatory orders that name a party or one of its accounts, or that apply to everybody."""
    party = fields.binary("party", 32)
    subjects = {*read.accounts_for("the orders over", party), holder_of(read.known, party), EVERYBODY}
    return _records(read, read.indexed(ORDERS_NAMING, subjects, optional(fields, "after")))


def frozen_units(read: Reading, fields: Fields) -> FrozenUnits:
    """The free units that regulatory orders hold: of one asset in several accounts, or of all assets in one account."""
    accounts, asset = ACCOUNTS.read(fields), optional(fields, "asset", 16)
    if not asset and len(accounts) > 1:
        raise NoView("bad_arguments", "give an asset, or only one account")
    if read.books.is_empty(OrderOver.table):
        return FrozenUnits(())
    if asset:
        holdings = [(each, asset) for each in accounts if read.books.holding(asset, each).free]
    else:
        holdings = [(line.account, line.asset) for line in queries.holdings_of(read.version, accounts[0])]
    lines = (
        FrozenLine(account, held, frozen_amount(read, held, account))
        for account, held in holdings
        if read.scope.may_read(account, held)
    )
    return FrozenUnits(tuple(line for line in lines if line.amount))


def _records(read: Reading, candidates: Iterable[tuple[bytes, OrderRow]]) -> OrderRecords:
    pager = Pager(read)
    rows = (each for each in pager.rows(candidates) if may_read_order(read, each[1]))
    page = dict(islice(rows, PAGE))
    has_more = any(rows)
    lifted_by = {row.lifts: key for key, row in read.indexed(RELEASES, page)}
    lines = [
        OrderRecord(_order_line(key, row), row.entered_ms, row.ended_ms, row.lifts, lifted_by.get(key, b""))
        for key, row in page.items()
    ]
    return OrderRecords(tuple(lines), lines[-1].line.id if has_more else pager.next)


def may_read_order(read: Reading, row: OrderRow) -> bool:
    """Return whether the reader may see an order. Everybody may see one that covers all holders of an asset."""
    reached = tuple(filter(None, (row.party, row.account)))
    others = tuple(filter(None, (row.authority, row.approver, row.target)))
    return not reached or read.scope.may_read_any((*reached, *others), row.asset or None)


def _order_line(identifier: bytes, row: OrderRow) -> OrderLine:
    return OrderLine(
        identifier,
        name_of(identifier),
        row.authority,
        row.approver,
        row.power.name.lower(),
        row.status.name.lower(),
        row.party,
        row.account,
        row.asset,
        sum(effect.amount for effect in row.effects) if row.only else row.quantity,  # 0 would mean everything.
        row.expires_ms,
        len(row.appeals),
        row.document,
    )


def explain(read: Reading, fields: Fields) -> Decision:
    """The decision of the permission rules on an operation, and the rule that makes it."""
    who, code = fields.binary("who", 32), fields.integer("operation", most=255)
    asset, amount = optional(fields, "asset", 16), fields.integer("amount")
    if code not in OPERATIONS:
        raise NoView("bad_arguments", f"there is no operation {code}")
    read.require_account(who)
    if party_of(read.known, who) is None:
        read.scope.require("the permissions of", [who])  # They would name its owner.
    found = permissions.explain(read.books, read.block, who, code, asset=asset or None, amount=amount)
    return Decision(
        who,
        found.party or b"",
        read.name(found.party),
        found.roles,
        operation_name(OPERATIONS[code]),
        found.allowed,
        found.rule,
        found.why,
        found.article,
        tuple(WeighedLine(item.name, item.effect.name.lower(), item.why_not) for item in found.weighed),
    )
