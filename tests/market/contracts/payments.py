"""The payments of a contract under sample market data."""

from dataclasses import dataclass, replace
from zlib import crc32

from p2pledger.market.contracts.decimals import ONE
from p2pledger.market.contracts.moments import DAY, moment_of, moment_text
from p2pledger.market.contracts.observed import Observed, Unplanned
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.contracts.types import contract_of

UNTIL = moment_of("2030-12-31")


@dataclass(frozen=True)
class Market(Observed):
    """A value for each code that differs from day to day: near 11 for a share, and 1 % to 3 % for everything else."""

    def value(self, code, moment, term):
        noise = crc32(f"{code} {moment // DAY}".encode()) % 1_000 * ONE // 1_000
        return 11 * ONE + noise if code.startswith("6") else ONE // 100 + noise // 50


MARKET = Market(
    events=(
        Unplanned(moment_of("2026-03-02"), "AD"),
        Unplanned(moment_of("2026-04-15"), "PP", 1_000 * ONE),
        Unplanned(moment_of("2027-06-12"), "CE", contract="loan", performance="DF"),
    )
)


def payments(type_, given, rules_version=5):
    """Return the payments of a contract. Cash makes none, so its balance counts."""
    exercised = {"OPTNS": "2026-04-15", "CLM": "2027-10-13", "UMP": "2027-10-13"}.get(type_)
    unplanned = (Unplanned(moment_of(exercised), "PR" if type_ == "UMP" else "XD", 10**30),) if exercised else ()
    market = replace(MARKET, events=MARKET.events + unplanned)
    events = contract_of(Terms.read(given), market, UNTIL, rules_version=rules_version).project()
    if type_ == "CSH":
        return [(event.notional, event.currency) for event in events]
    return [(moment_text(event.time)[:10], event.payoff, event.currency) for event in events if event.payoff]
