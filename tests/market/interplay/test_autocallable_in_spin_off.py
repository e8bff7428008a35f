"""The template `autocallable` when a spin-off ends it: 100.00 with a strike of 90, a barrier of 63 and coupons of 2.00.

Its text says that it then ends "at the last price", and that each observation date's price is compared with the strike.
"""

import pytest

from p2pledger.client.programs import compiler
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.contracts import PublishValue
from tests.client.programs.autocallable import UNDERLYING, note, play
from tests.market.features.corporate_actions.reorganising import MANDATORY, announce, with_outturns
from tests.market.features.orders.stops import stopped
from tests.market.market_world import CASH, account, founded
from tests.market.trading import TODAY, at

pytestmark = pytest.mark.unrecorded  # A deployment has a random salt.


def profit(observations, prices, record_day):
    world = with_outturns(founded())
    world.witnessed = world.checked = False
    world.do(Issue(CASH, account("broker"), 100_000), "icbc")
    program = note(world, days=observations)
    announce(world, MANDATORY["spin_off"], record_day)
    play(world, prices)
    assert program.is_finished
    return -program.gains.get("broker", 0)


def test_the_price_of_the_record_date_is_the_last_price():
    assert profit((9,), {2: "62", 3: "70"}, record_day=3) == 0, "it repaid by the price of the day before"


def test_an_observation_on_the_record_date_counts():
    assert profit((3,), {2: "62", 3: "70"}, record_day=3) == 200, "the note had matured above its barrier"


@pytest.mark.quick_cases("called on the record date")
@pytest.mark.parametrize(
    ("observations", "prices", "expected"),
    [
        pytest.param((3, 9), {2: "62", 3: "70", 4: "10"}, 200, id="a coupon, and then no price of the new share"),
        pytest.param((3, 9), {2: "62", 3: "95"}, 200, id="called on the record date"),
        pytest.param((3, 9), {2: "70", 4: "10"}, 200, id="no price on the record date"),
        pytest.param((2, 9), {1: "10", 3: "70"}, 200, id="an observation waits for the next price"),
    ],
)
def test_observations_up_to_the_record_date_use_the_prices_of_the_old_share(observations, prices, expected):
    assert profit(observations, prices, record_day=3) == expected


def test_the_longest_search_for_a_price_fits_the_gas_of_a_wake_up():
    assert profit((2, 11), {7: "70"}, record_day=7) == 200


def noted(observations, rules_version=6):
    world = with_outturns(founded())
    world.rules_version = rules_version
    world.do(Issue(CASH, account("broker"), 100_000), "icbc")
    return world, note(world, days=observations)


@pytest.mark.slow
def test_a_stop_over_two_observations_and_a_merger_changes_nothing():
    world, program = noted((2, 3, 9))
    announce(world, MANDATORY["cash_merger"], 3)
    stopped(world, at(TODAY + 5, 12))
    for day, price in {2: "64", 3: "63"}.items():
        world.do(PublishValue(account("sse"), UNDERLYING, TODAY + day, price), "sse", at_ms=at(TODAY + day, 16))
    world.pass_days(6)
    assert (program.is_finished, program.gains["broker"]) == (True, -400)


def test_under_version_5_the_note_ends_at_the_last_price_that_it_has_read():
    world, program = noted((9,), rules_version=5)
    announce(world, MANDATORY["spin_off"], 3)
    play(world, {2: "45", 3: "70"}, days=6)
    assert (program.is_finished, program.gains["broker"]) == (True, 5_000)


def test_the_first_template_needs_no_compiler_and_is_warned_about(monkeypatch):
    monkeypatch.delattr(compiler, "compile_source")
    first = compiler.compile_file(compiler.TEMPLATE_FOLDER / "autocallable_1.vy")
    assert compiler.known_faults(first.source) == compiler.known_faults(b"# changed\n" + first.source) != ()
    assert not any(compiler.known_faults(compiler.template(name).source) for name in compiler.TEMPLATES)
