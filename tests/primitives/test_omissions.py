"""An operation gives nothing away, and never takes everything, only because a term was left out."""

import pytest

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.notation.parser import parse_operation, try_parse_operation
from p2pledger.primitives.notation.values import Names

SHARE, OTHER, FUND, CASH = "US0378331005@CSDC", "US88160R1014@CSDC", "DE0005140008@CSDC", "CNY@ICBC"
NAMES = Names(
    {"Acme": bytes(range(32))}, {asset_id(SHARE): 0, asset_id(OTHER): 0, asset_id(FUND): 2, asset_id(CASH): 2}
)
COMMON = {"by": "Acme", "asset": SHARE, "record_day": "2031-05-06"}


def reorganise(kind, outturns, **more):
    fields = {**COMMON, "kind": kind, "outturns": outturns, **more}
    fast = try_parse_operation("announce_reorganisation", fields, NAMES, print, bytes(16))
    try:
        assert parse_operation("announce_reorganisation", fields, NAMES, bytes(16)) == fast
    except InvalidInput:
        assert fast is None
        raise
    return [each.fraction_price for each in fast.outturns]


@pytest.mark.parametrize(
    ("kind", "outturns", "more"),
    [
        ("split", f"{SHARE},1,50", {}),
        ("split", f"{SHARE},1.5,1", {}),
        ("split", [[SHARE, "3", 2]], {}),
        ("split", [{"asset": SHARE, "new": "1", "old": 3}], {}),
        ("stock_dividend", f"asset={SHARE},new=1,old=10", {}),
        ("spin_off", f"{FUND},1,3", {}),
        ("spin_off", f"{OTHER},1,1", {"asset": FUND}),
        ("merger", f"{CASH},6,1;{OTHER},3,7,,2", {}),
        ("conversion", f"{OTHER},40,3", {}),
        ("exercise", f"{OTHER},25,29", {}),
    ],
)
def test_a_ratio_that_makes_fractions_needs_their_price(kind, outturns, more):
    with pytest.raises(InvalidInput, match="makes fractions") as raised:
        reorganise(kind, outturns, **more)
    assert raised.value.code == "missing_field"


def test_a_price_or_a_written_zero_is_enough():
    assert reorganise("split", f"{SHARE},1,50,12", money=CASH) == [12 * 10**8]
    for outturns in (
        f"{SHARE},1,50,0",
        [[SHARE, 1, 50, 0]],
        [{"asset": SHARE, "new": 1, "old": 50, "fraction_price": 0}],
    ):
        assert reorganise("split", outturns) == [0]


@pytest.mark.parametrize("outturns", [f"{OTHER},6,3", f"{FUND},1,4", f"{CASH},1,7"])
def test_whole_results_and_money_need_no_price(outturns):
    assert reorganise("merger", outturns) == [0]


def test_fractions_of_rights_need_a_rounding():
    def announce(**fields):
        fields = {**COMMON, "payment_day": "2031-05-07", "kind": "rights", "money": OTHER, "amount": "1", **fields}
        return parse_operation("announce_action", fields, NAMES, bytes(16)).rounding.name

    with pytest.raises(InvalidInput, match="makes fractions"):
        announce(per="10")
    assert announce(per="1") == announce(per="10", rounding="down") == "DOWN"
    assert announce(per="1000", kind="dividend", money=CASH) == "DOWN"


COUPON = {**COMMON, "kind": "interest", "per": "1", "money": CASH, "amount": "100", "payment_day": "2031-05-07"}
GRANT = {"asset": SHARE, "grant": "G-1", "holder": "Acme", "quantity": "50"}
SEIZURE = {"authority": "Acme", "approver": "Acme", "party": "Acme", "target": "Acme", "power": "clawback"}
EXERCISE = {**COMMON, "kind": "exercise", "outturns": f"{OTHER},1,1"}


@pytest.mark.parametrize(
    ("operation", "fields", "missing", "remedy"),
    [
        ("announce_action", {**COUPON, "rate": "3%"}, "year_days", {"days": 1, "year_days": 2}),
        ("announce_action", {**COUPON, "rate": "3%", "days": 0, "year_days": 0}, "year_days", {"rate": "0%"}),
        ("announce_action", {**COUPON, "days": 1, "year_days": 2}, "rate", {"rate": "0%"}),
        ("announce_reorganisation", EXERCISE, "price", {"price": "0"}),
        ("announce_reorganisation", EXERCISE, "price", {"outturns": f"{CASH},1,1"}),
        ("announce_reorganisation", {**COMMON, "kind": "tender", "outturns": f"{CASH},9,1"}, "units", {"units": "all"}),
        ("grant_options", {**GRANT, "months": 48, "money": CASH}, "price", {"price": "0"}),
        ("grant_options", {**GRANT, "months": 48, "kind": "option_iso"}, "price", {"kind": "rsu"}),
        ("grant_options", {**GRANT, "kind": "rsu"}, "months", {"months": 0}),
        ("cancel_options", {"asset": SHARE, "grant": "G-1"}, "quantity", {"quantity": "all"}),
        ("order", {**SEIZURE, "asset": SHARE}, "quantity", {"quantity": "all"}),
        ("order", {**SEIZURE, "asset": SHARE}, "quantity", {"only": "ab" * 32}),
        ("order", {**SEIZURE, "power": "forced_transfer"}, "quantity", {"power": "freeze"}),
        ("order", {**SEIZURE, "quantity": "all"}, "asset", {"asset": ""}),
    ],
)
def test_a_term_whose_default_could_cause_a_loss_is_stated(operation, fields, missing, remedy):
    assert try_parse_operation(operation, fields, NAMES, print, bytes(16)) is None
    with pytest.raises(InvalidInput, match=f"field {missing} is missing") as raised:
        parse_operation(operation, fields, NAMES, bytes(16))
    assert raised.value.code == "missing_field"
    assert parse_operation(operation, fields | remedy, NAMES, bytes(16))
