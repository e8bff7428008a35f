"""The arithmetic of allotments, in integers: shares of a pool, lottery tickets, and the prices of auctions by rate.

The ledger allots with these functions, and anybody can repeat its results with them. Quantities are smallest units.
The auction rules are those of the US Treasury (31 CFR 356.20 to 356.22).
"""

from __future__ import annotations

from collections.abc import Iterable
from fractions import Fraction
from hashlib import sha256
from heapq import nsmallest
from typing import Final

from p2pledger.primitives.text.rates import BILLION

PAR: Final = 100_000_000
"""The par price, 100 per 100 of face value. Auction prices are integers with six decimals."""
ALL_BASIS_POINTS: Final = 10_000
COUPON_STEP: Final = BILLION // 800
"""The step of coupon rates, one eighth of a percent. Rates here count billionths, without their encoding's offset."""
RATE_TICK: Final = BILLION // 100_000
_DRAW_TAG: Final = b"p2pledger lottery"


def divide_round_up(above: int, below: int) -> int:
    return -(-above // below)


def divide_round_half_up(above: int, below: int) -> int:
    return (2 * above + below) // (2 * below)


def share_rounded_down(requested: int, pool: int, demand: int, step: int) -> tuple[int, int]:
    """Return a bid's pro rata share of ``pool``, rounded down to a multiple of ``step``, and the remainder.

    ``requested`` and ``pool`` are multiples of ``step``. The remainder is below ``demand``, and ranks the bids: those
    with the largest remainders get one more step each.
    """
    steps, remainder = divmod(requested // step * pool, demand)
    return steps * step, remainder


def share_rounded_half_up(requested: int, pool: int, demand: int, step: int) -> int:
    """Return a bid's pro rata share of ``pool``, rounded to the nearest multiple of ``step`` (SEBI ICDR, Schedule
    XV).
    """
    return divide_round_half_up(requested * pool, demand * step) * step


def basis_points_filled(pool: int, demand: int) -> int:
    """Return the fraction of each bid at the highest accepted rate that is filled, in basis points, rounded up."""
    return divide_round_up(pool * ALL_BASIS_POINTS, demand)


def share_rounded_up(requested: int, basis_points: int, step: int) -> int:
    """Return the award of a bid at the highest accepted rate, rounded up to a multiple of ``step``."""
    return divide_round_up(requested * basis_points, ALL_BASIS_POINTS * step) * step


def bidder_cap(offered: int, percent: int, net_long: int = 0) -> int:
    """Return the most that one bidder may be awarded: ``percent`` of the offering, less its net long position."""
    return max(0, offered * percent // 100 - net_long)


def bid_to_cover(tendered: int, accepted: int) -> int:
    """Return the ratio of tendered to accepted quantities in hundredths, rounded half up."""
    return divide_round_half_up(100 * tendered, accepted)


def coupon_for(high_yield: int) -> int:
    """Return a note's coupon: its yield rounded down to an eighth of a percent, and at least one eighth."""
    return max(COUPON_STEP, high_yield // COUPON_STEP * COUPON_STEP)


def note_price(high_yield: int, years: int) -> int:
    """Return the price, in the units of ``PAR``, of a new note that pays ``coupon_for`` every half-year."""
    discount = 1 / (1 + Fraction(high_yield, 2 * BILLION))
    principal = discount ** (2 * years)
    annuity = discount * (1 - principal) / (1 - discount) if high_yield else 2 * years
    price = PAR * (principal + annuity * Fraction(coupon_for(high_yield), 2 * BILLION))
    return divide_round_half_up(price.numerator, price.denominator)


def bill_price(discount_rate: int, days: int) -> int:
    """Return the price, in the units of ``PAR``, of a bill. The year has 360 days."""
    return divide_round_half_up(PAR * (360 * BILLION - discount_rate * days), 360 * BILLION)


def draw_seed(offering: bytes, issuer_secret: bytes, witness_secret: bytes) -> bytes:
    """Return a lottery's seed, a hash of the offering and both secrets. No block data enters it."""
    return sha256(_DRAW_TAG + offering + issuer_secret + witness_secret).digest()


def lottery_ticket(seed: bytes, number: int) -> bytes:
    """Return the ticket of the subscription with this number. The lowest tickets win."""
    return sha256(seed + number.to_bytes(8, "big")).digest()


def draw_winners(seed: bytes, numbers: Iterable[int], offered: int, lot: int) -> list[int]:
    """Return the numbers of the subscriptions that win one lot each, ascending."""
    return sorted(nsmallest(offered // lot, numbers, key=lambda number: lottery_ticket(seed, number)))
