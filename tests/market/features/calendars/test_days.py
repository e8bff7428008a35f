"""When a day ends: by the calendar of the register, and for money by that of the securities that it pays for."""

from p2pledger.market.conditions.calendars import NO_CALENDAR
from p2pledger.market.reading.days import calendar_of, close_of
from tests.market.market_world import DAY_MS, HOUR_MS, START_MS, World
from tests.market.trading import TODAY, calendar


def test_a_register_goes_by_the_calendar_of_its_keeper() -> None:
    world = World()
    assert calendar_of(world.version) == NO_CALENDAR
    assert close_of(NO_CALENDAR, TODAY) == START_MS + DAY_MS - 1
    world.do(calendar("A-VENUE", by="sse"), "sse")
    assert calendar_of(world.version) == NO_CALENDAR, "a venue keeps no register"
    for name, by, hours in (("SHANGHAI", "csdc", 8), ("BERLIN", "ccdc", 1), ("TOKYO", "csdc", 9)):
        world.do(calendar(name, by=by, utc_offset_minutes=60 * hours), by)
    named = {code: calendar_of(world.version, code).name for code in (b"CSDC", b"CCDC", b"ICBC", b"")}
    assert named == {b"CSDC": "SHANGHAI", b"CCDC": "BERLIN", b"ICBC": "BERLIN", b"": "BERLIN"}
    assert close_of(calendar_of(world.version, b"CSDC"), TODAY) == START_MS + 16 * HOUR_MS - 1
