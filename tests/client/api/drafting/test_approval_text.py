"""An approval step shows an opening holding as one issue, and hides no other operation."""

import pytest

from p2pledger.client.api.drafting.approval_text import StepDescriber
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.drafts import ExecuteDraft, PostDraft, encode_operations
from p2pledger.primitives.market.instructions import Instruct, Leg, LegLabel, Origin
from p2pledger.primitives.market.opening_holdings import opening_operations
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.approvals import ApprovalStepLine

BANK, IDA, CASH = b"b" * 32, b"i" * 32, asset_id("CNY@ICBC")
OPENING = opening_operations(BANK, IDA, CASH, 123_450)
POST = PostDraft(IDA, bytes(16), encode_operations(OPENING), 1)


def describe(operations):
    step = ApprovalStepLine(1, "pending", "", tuple(each.hex() for each in encode_operations(operations)))
    [text] = StepDescriber([step]).texts(Names({"Bank": BANK, "Ida": IDA}, {CASH: 2}))
    return text.split("; ")


@pytest.mark.parametrize(
    ("operations", "verbs"), [(OPENING, []), ([POST], ["post"]), ([ExecuteDraft(POST.id, BANK), *OPENING], ["sign"])]
)
def test_an_opening_holding_is_one_issue(operations, verbs):
    *before, last = describe(operations)
    assert [each.split()[0] for each in before] == verbs
    assert last == "issue 1,234.50 CNY@ICBC to Ida as an opening holding"


def test_markers_of_another_quantity_are_listed():
    texts = describe([*OPENING[:2], Issue(CASH, IDA, 1)])
    assert [each.partition(":")[0] for each in texts] == ["open", "open", "issue"]


def test_a_marked_leg_shows_its_label():
    legs = Leg(BANK, IDA, asset_id("DE0005140008@CSDC"), 7), Leg(IDA, BANK, CASH, 700), Leg(IDA, BANK, CASH, 5)
    [text] = describe([Instruct(BANK, bytes(16), Origin.PARTY, IDA, "", 1, 1, "", 0, 3, legs, labels=tuple(LegLabel))])
    assert "to Ida, Ida delivers 7.00 CNY@ICBC to Bank as price, Ida delivers 0.05 CNY@ICBC to Bank as a charge" in text
    assert "labels" not in text
