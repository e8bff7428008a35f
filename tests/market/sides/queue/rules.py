"""A market's hours and rates. A time is in seconds from the midnight that starts day 0, a Monday."""

from fractions import Fraction
from itertools import count
from typing import NamedTuple

MINUTE, HOUR, DAY = 60, 3_600, 86_400
OPENING, SETTLEMENT, CUT_OFF = 8 * HOUR, 14 * HOUR, 16 * HOUR
LAST_ATTEMPT = CUT_OFF - 15 * MINUTE
DAILY_RATES = {"share": Fraction(1, 10_000), "bond": Fraction(2, 100_000), "cash": Fraction(5, 100) / 360}
MAX_PRICE_AGE_DAYS = 2


def is_business_day(day):
    return day % 7 < 5


def cut_off(day):
    return day * DAY + CUT_OFF


def time_text(time):
    return f"day {time // DAY} {time % DAY // HOUR:02}:{time % HOUR // MINUTE:02}:{time % MINUTE:02}"


class Rules(NamedTuple):
    is_real_time: bool
    has_penalties: bool

    @property
    def name(self):
        return ("real time" if self.is_real_time else "gross") + ("" if self.has_penalties else " without penalties")

    @property
    def queue_start(self):
        return OPENING if self.is_real_time else SETTLEMENT

    def is_queue_served(self, time):
        day, second = divmod(time, DAY)
        return is_business_day(day) and self.queue_start <= second < CUT_OFF

    def first_attempt(self, now, settlement_date, is_held):
        day = next(day for day in count(settlement_date) if is_business_day(day) and now < cut_off(day))
        if self.is_real_time and not is_held:
            return max(now, day * DAY + OPENING)
        if now < day * DAY + SETTLEMENT:
            return day * DAY + SETTLEMENT
        return max(day * DAY + LAST_ATTEMPT, (now + cut_off(day)) // 2)
