"""Adding an item to a list does not erase the others."""

from dataclasses import replace

import pytest

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.calendars import SetCalendar
from p2pledger.primitives.schema.amendments import term_fields
from p2pledger.primitives.schema.fields import Day
from p2pledger.primitives.schema.forms import Record
from tests.client.api.amended_records import CASE_OF, amend, send, with_record
from tests.market.market_world import BOND, OTHER_CASH, SHARE, account
from tests.market.trading import TODAY

LISTS = [(kind, name) for kind in CASE_OF for name in kind.amends.lists]


def new_item(term, present):
    """Return an item that is about another date, asset, account or topic than those present."""
    is_record = isinstance(term.item, Record)
    field = term.item.form[0] if is_record else term.item
    used = [getattr(each, field.name) if is_record else each for each in present]
    if isinstance(field, Day):
        key = max(used) + 7
    elif isinstance(used[0], str):
        key = "zzz"
    else:
        key = next(each for each in (OTHER_CASH, SHARE, BOND) if each not in used) if is_record else account("dave")
    return replace(present[0], **{field.name: key}) if is_record else key


@pytest.mark.parametrize(("kind", "name"), LISTS, ids=lambda each: getattr(each, "__name__", each))
def test_a_list_loses_no_item_by_omission(kind, name):
    world, first = with_record(kind), CASE_OF[kind].first
    [term] = [each for each in term_fields(kind) if each.name == name]
    present = getattr(first, name)
    added = new_item(term, present)
    with pytest.raises(InvalidInput, match=f"the new {name} would drop") as refusal:
        amend(world, replace(first, **{name: (added,)}), name, may_drop=False)
    assert refusal.value.code == "risk_not_accepted"
    assert getattr(amend(world, replace(first, **{name: (added,)}), name), name) == (added,)
    assert len(getattr(amend(world, replace(first, **{name: (*present, added)}), name, may_drop=False), name)) > 1


def test_past_holidays_and_an_emptied_list_need_no_confirmation():
    world, first = with_record(SetCalendar), CASE_OF[SetCalendar].first
    assert amend(world, replace(first, holidays=()), "holidays", may_drop=False).holidays == ()
    assert send(world, amend(world, replace(first, holidays=(TODAY + 1,)), "holidays"), "operator")
    world.pass_days(4)
    assert send(world, amend(world, replace(first, holidays=(TODAY + 99,)), "holidays", may_drop=False), "operator")
