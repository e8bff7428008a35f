"""Funding, liquidity and margin of three trades, worked out by hand."""

from p2pledger.oversight.reports.liquidity import Credit, Ended, ObservedTrade, figures_of, funding_for

A, B, C, SHARE, MONEY = b"a", b"b", b"c", b"share", b"money"
TRADES = [
    ObservedTrade(0, *sides, SHARE, units, MONEY, 100 * units) for *sides, units in ((A, B, 10), (B, C, 8), (C, A, 5))
]
NO_CREDIT = Credit(0, 0, 0)
SIX_HOURS_MS = 21_600_000


def test_gross_funds_each_deepest_debit_though_they_are_not_at_one_time() -> None:
    assert funding_for(zip(TRADES)) == {(SHARE, A): 10, (MONEY, B): 1_000, (MONEY, C): 800}
    found = figures_of([Ended(trade, at, at, at) for at, trade in enumerate(TRADES)], MONEY, NO_CREDIT)
    assert (found.cash_moved, found.cash_cut, found.cash_funding, found.peak_liquidity) == (2_300, 0, 1_800, 1_000)
    assert (found.securities_funding, found.peak_open_positions, found.modelled_margin) == (1_000, 0, 0)


def test_net_funds_less_and_leaves_positions_open() -> None:
    found = figures_of([Ended(trade, at, SIX_HOURS_MS, 0) for at, trade in enumerate(TRADES)], MONEY, NO_CREDIT)
    assert (found.cash_moved, found.securities_moved, found.cash_funding, found.peak_liquidity) == (500,) * 4
    assert found.cash_cut == round(18 / 23, 6)
    assert (found.peak_open_positions, found.modelled_margin) == (2_000, 47)


def test_what_is_closed_out_or_in_another_money_moves_nothing() -> None:
    other = ObservedTrade(0, C, A, SHARE, 5, b"other", 500)
    ended = [Ended(TRADES[0], 0, 5, -1, is_settled=False), Ended(TRADES[1], 6, 9, 1), Ended(other, 6, 9, 1)]
    found = figures_of(ended, MONEY, NO_CREDIT)
    assert (found.settled, found.closed_out, found.value, found.cash_moved) == (2, 1, 800, 800)
    assert found.peak_open_positions == 2_000
