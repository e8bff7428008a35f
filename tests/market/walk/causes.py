"""Every movement of a block has a business cause that fits it, and the movements explain each change of a holding."""

from collections import Counter

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Holding, Table
from p2pledger.market.features.exchange.executions import executions_of
from p2pledger.market.features.exchange.rows import FinishedOrder, OpenOrder
from p2pledger.market.history.causes import causes_of
from p2pledger.market.history.report import movements, reported_items
from p2pledger.primitives.chain.transactions import SignedTransaction, Transfer
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.names import AssetKind

INSIDE_THE_ACCOUNT = (
    "_reservation",
    "_release",
    "_lock",
    "_deposit",
    "_return",
    "_funding",
    "_refund",
    "_pay_in",
    "_collateral",
)
SECURITIES_ARRIVE = {"trade_purchase": True, "trade_sale": False, "free_receipt": True, "free_delivery": False}
MONEY_ONLY = {
    "cash_transfer",
    "fee",
    "penalty",
    "coupon",
    "dividend",
    "interbank_payment",
}


def check_executions(before, outcome, columns, header, changed):
    """Return the executions, whose totals must lead from each order's row before the block to its row after it."""
    executions = executions_of(before, outcome.version, header.time_ms, reported_items(outcome, columns))
    totals = {each.replaces: (each.filled, each.value, 0) for each in executions if each.replaces}
    totals = {each.order: (each.filled, each.value, each.remaining) for each in executions} | totals
    rows = {}
    for row in (each for each in changed if each.table is Table.ORDER_BOOKS and each.after):
        if row.key[0] == OpenOrder.kind:
            order = OpenOrder.decode(row.after).order
            rows[row.key[1:33]] = order.filled, order.value, order.remaining
        elif row.key[0] == FinishedOrder.kind:
            order = FinishedOrder.decode(row.after).order
            rows[row.key[5:37]] = order.filled, order.value, 0
    assert totals == rows
    return executions


def references_sent(outcome, columns) -> Counter:
    """Return the references of the successful transfers, for each of their two accounts."""
    sent = (batch.transaction(at) for batch in columns for at in range(batch.count))
    return Counter(
        (account, each.amount, each.reference)
        for data, receipt in zip(sent, outcome.receipts(), strict=True)
        if receipt.succeeded
        for each in SignedTransaction.decode(data, limit_bytes=len(data)).transaction.operations
        if isinstance(each, Transfer) and each.reference
        for account in (each.source, each.target)
    )


def check_causes(before, outcome, columns, header, changed) -> Counter[str]:
    """Return how often each cause occurred."""
    executions = check_executions(before, outcome, columns, header, changed)
    stored = causes_of(before, outcome.version, reported_items(outcome, columns), header.height, executions)
    books, moved, seen = Books(outcome.version), Counter(), Counter()
    references = Counter()
    for movement in (each.movement for each in movements(outcome, columns)):
        is_money = books.asset(movement.asset).kind is AssetKind.MONEY
        for account in {movement.source, movement.target} - {None}:
            found = stored[account].pop(0)
            cause = found if isinstance(found, str) else found[0]
            assert cause in list(BusinessCause), f"no business cause for {movement}"
            change = movement.amount * ((account == movement.target) - (account == movement.source))
            assert not (change and cause.endswith(INSIDE_THE_ACCOUNT)), (cause, movement)
            assert is_money or cause not in MONEY_ONLY, (cause, movement)
            if cause in SECURITIES_ARRIVE:
                assert change == movement.amount * (1 if SECURITIES_ARRIVE[cause] != is_money else -1), (
                    cause,
                    movement,
                )
            moved[movement.asset + account] += change
            seen[cause] += 1
            if movement.operation == Transfer.code and not isinstance(found, str):
                references[account, movement.amount, found[2]] += 1
    assert references == references_sent(outcome, columns)
    assert not any(stored.values()), "a cause without a movement"
    for row in changed:
        if row.table is Table.HOLDINGS:
            opening, closing = (Holding.decode(each).total if each else 0 for each in (row.before, row.after))
            assert opening + moved.pop(row.key, 0) == closing
    assert not any(moved.values())
    return seen
