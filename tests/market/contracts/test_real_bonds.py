"""Bonds pay what their prospectus says: known coupons, and seeded bonds against QuantLib."""

import random
import warnings

import pytest

from p2pledger.market.contracts.decimals import ONE, number_text
from p2pledger.market.contracts.moments import moment_text
from p2pledger.market.contracts.types import contract_of
from tests.market.contracts.samples import BOND, terms

with warnings.catch_warnings():
    warnings.simplefilter("ignore", DeprecationWarning)  # Its generated types lack __module__.
    import QuantLib

NOTE = BOND | {"statusDate": "2024-01-01", "notionalPrincipal": "1000000", "nominalInterestRate": "0.04"}


def coupons(issued, matures, rules_version=5, **others):
    note = terms(NOTE, initialExchangeDate=issued, maturityDate=matures, **others)
    events = contract_of(note, rules_version=rules_version).project()
    return [f"{moment_text(each.time)[:10]} {number_text(each.payoff, 2)}" for each in events if each.type == "IP"]


def test_a_treasury_note_dated_at_a_month_end_pays_at_month_ends():
    """91282CKW0: 4.25 %, from 30 June 2024 to 30 June 2031."""
    note = {"nominalInterestRate": "0.0425", "endOfMonthConvention": "EOM"}
    paid = coupons("2024-06-30", "2031-06-30", **note)
    assert paid == [f"{day} 21250" for year in range(2024, 2031) for day in (f"{year}-12-31", f"{year + 1}-06-30")]
    assert coupons("2024-06-30", "2031-06-30", 4, **note)[0] == "2024-12-30 21134.51"


@pytest.mark.parametrize("first", [None, "2027-02-28"])
def test_a_bond_dated_30_august_returns_to_the_30th_after_february(first):
    paid = coupons("2026-08-30", "2028-08-30", cycleAnchorDateOfInterestPayment=first)
    assert paid == ["2027-02-28 20000", "2027-08-30 20000", "2028-02-29 20000", "2028-08-30 20000"]


def test_a_loan_without_a_maturity_ends_on_its_roll_day():
    loan = {"contractType": "LAM", "cycleOfPrincipalRedemption": "P6M", "nextPrincipalRedemptionPayment": "500000"}
    assert coupons("2026-08-30", None, **loan) == ["2027-02-28 20000", "2027-08-30 10000"]


@pytest.mark.parametrize(
    ("issued", "matures", "european", "bond_basis", "us"),
    [
        ("2027-01-15", "2027-03-31", 75, 76, 76),
        ("2027-01-30", "2027-03-31", 60, 60, 60),
        ("2027-02-28", "2027-05-31", 92, 93, 90),
        ("2027-02-28", "2028-02-29", 361, 361, 360),
    ],
)
def test_the_days_of_each_30_360(issued, matures, european, bond_basis, us):
    one_a_day = {"notionalPrincipal": "9000", "cycleOfInterestPayment": "P5Y"}
    for convention, days in (("30E360", european), ("30/360", bond_basis), ("30U360", us)):
        assert coupons(issued, matures, dayCountConvention=convention, **one_a_day) == [f"{matures} {days}"]


def test_a_status_date_inside_a_period_changes_no_coupon():
    note = {"dayCountConvention": "30A360", "cycleAnchorDateOfInterestPayment": "2027-03-31"}
    whole = coupons("2027-01-15", "2028-03-31", **note)
    assert coupons("2027-01-15", "2028-03-31", statusDate="2027-01-31", **note) == whole


SHIFTS = {"NOS": QuantLib.Unadjusted, "F": QuantLib.Following, "MF": QuantLib.ModifiedFollowing}
DAY_COUNTS = {
    "A360": lambda regular, maturity: QuantLib.Actual360(),
    "A365": lambda regular, maturity: QuantLib.Actual365Fixed(),
    "AA": lambda regular, maturity: QuantLib.ActualActual(QuantLib.ActualActual.ISDA),
    "AAICMA": lambda regular, maturity: QuantLib.ActualActual(QuantLib.ActualActual.ISMA, regular),
    "30E360": lambda regular, maturity: QuantLib.Thirty360(QuantLib.Thirty360.European),
    "30E360ISDA": lambda regular, maturity: QuantLib.Thirty360(QuantLib.Thirty360.ISDA, maturity),
    "30A360": lambda regular, maturity: QuantLib.Thirty360(QuantLib.Thirty360.BondBasis),
    "30U360": lambda regular, maturity: QuantLib.Thirty360(QuantLib.Thirty360.USA),
}
"""All day counts but 28E336, which QuantLib lacks."""


def seeded_bond(seed):
    """Return a bond's terms, and its coupons by QuantLib, which counts backwards from the maturity."""
    draw, weekdays = random.Random(seed), QuantLib.WeekendsOnly()
    day_count, months = [*DAY_COUNTS][seed % len(DAY_COUNTS)], draw.choice((1, 3, 6, 6, 12))
    month = QuantLib.Date(1, draw.randint(1, 12), draw.randint(2040, 2050))
    maturity = min(
        month + draw.choice((0, 14, 27, 28, 29, 30, 30, draw.randrange(28))), QuantLib.Date.endOfMonth(month)
    )
    # A maturity at the end of a short month does not say which day it stands for, so those are month-end bonds.
    is_eom = QuantLib.Date.isEndOfMonth(maturity) and (maturity.dayOfMonth() < 31 or draw.random() < 0.7)
    tenor, count, none = QuantLib.Period(months, QuantLib.Months), draw.randint(2, 12), QuantLib.NullCalendar()

    def back(periods):
        return none.advance(maturity, -periods * months, QuantLib.Months, QuantLib.Unadjusted, is_eom)

    def schedule(start, first):
        plain, rule = QuantLib.Unadjusted, QuantLib.DateGeneration.Backward
        return QuantLib.Schedule(start, maturity, tenor, none, plain, plain, rule, is_eom, first)

    stub = draw.choice((0, 0, 1, -1)) * draw.randint(
        1, 22 * months
    )  # Above 0: a short first coupon; below: a long one.
    issued, first = back(count + 1) + stub, back(count)
    convention = draw.choice(("NOS", "NOS", "CSF", "CSMF", "SCF", "SCMF"))
    if not (weekdays.isBusinessDay(maturity) and weekdays.isBusinessDay(issued)):
        convention = "NOS"  # Dates that the terms name are not moved.
    shift = SHIFTS[convention.removeprefix("CS").removeprefix("SC")]
    dates = [*schedule(issued, first)]
    if convention.startswith("SC"):
        dates = [weekdays.adjust(each, shift) for each in dates]
    counter = DAY_COUNTS[day_count](schedule(back(count + 3), QuantLib.Date()), maturity)
    rate, principal = draw.randint(1, 1_200) / 10_000, draw.choice((1_000, 1_000_000, 250_000_000))
    accrual = QuantLib.Schedule(dates, weekdays)
    leg = QuantLib.FixedRateLeg(accrual, counter, [principal], [rate], shift)
    is_implied = not stub and issued.dayOfMonth() >= (1 if is_eom else maturity.dayOfMonth()) and draw.random() < 0.7
    note = terms(
        NOTE,
        initialExchangeDate=issued.ISO(),
        maturityDate=maturity.ISO(),
        cycleAnchorDateOfInterestPayment=None if is_implied else first.ISO(),
        cycleOfInterestPayment=f"P{months}M",
        endOfMonthConvention="EOM" if is_eom else "SD",
        dayCountConvention=day_count,
        nominalInterestRate=str(rate),
        notionalPrincipal=principal,
        calendar="MF",
        businessDayConvention=convention,
    )
    return note, [(each.date().ISO(), each.amount()) for each in leg]


@pytest.mark.parametrize("count", [120, pytest.param(2_000, marks=pytest.mark.slow)])
def test_seeded_bonds_agree_with_quantlib_to_the_cent(count):
    for seed in range(count):
        note, expected = seeded_bond(seed)
        paid = [each for each in contract_of(note).project() if each.type == "IP"]
        assert [moment_text(each.time)[:10] for each in paid] == [day for day, _ in expected], seed
        amounts = [amount for _, amount in expected]
        assert [each.payoff / ONE for each in paid] == pytest.approx(amounts, rel=0, abs=0.0001), seed
