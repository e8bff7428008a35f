"""Plays a scenario on two ledgers in lockstep, and compares them at the end.

The business stays comparable by one rule: an input counts only if both twins accept it at the same moment.

    the disturbed twin is down, stopped or behind with     the input waits, in both twins
    a reorganisation of the input's security, or a
    delivery that the input would stop
    the calm twin refuses it                               it is undone in both
    only the disturbed twin refuses it                     it is undone in both, and sent again an hour later

An election that meets an outage is the exception: the calm twin gets it on time, and the other as soon as it accepts
it, which may be in a grace period.

A refusal by the disturbed twin alone is a finding if no delay explains it, if it outlasts the delay, or if a stop keeps
a regulator waiting. An announcement is excused, because a rare combination of actions may be refused by name.
"""

from collections import Counter
from dataclasses import dataclass, field, replace
from heapq import heappop, heappush
from itertools import count

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.features.accounts.conservation import check_conservation
from tests.market.market_world import HOUR_MS
from tests.market.twins.business import Crossing, Freeze, MarginedRepo, Supply, Trade
from tests.market.twins.deal import WIND_DOWN, Deal
from tests.market.twins.differences import (
    Legitimate,
    compare,
    lapsed_rights,
    overtakes,
    released_early,
    unconcluded,
    undated_sales,
)
from tests.market.twins.disturbances import Disturbance, Split, Stop
from tests.market.twins.events import DragAlong, Event, Options, RestrictedSale
from tests.market.twins.market import LAST_DAY, SECURITIES, SHORT, WIND_DOWN_DAY, date, day_of, time_text, when
from tests.market.twins.twin import Restless, Twin

_PATIENCE = when(WIND_DOWN_DAY + 10)
_OBSERVED_DAYS = range(WIND_DOWN_DAY)


@dataclass(frozen=True)
class Scenario:
    """With ``upgrade_at``, the disturbed twin runs rules version 5 until then."""

    disturbance: Disturbance
    deals: tuple[Deal, ...]
    upgrade_at: int | None = None

    def __repr__(self):
        deals = "".join(f"        {deal!r},\n" for deal in sorted(self.deals, key=lambda deal: deal.at))
        upgrade = f"    upgrade_at={time_text(self.upgrade_at)},\n" if self.upgrade_at else ""
        return f"Scenario(\n    {self.disturbance!r},\n    (\n{deals}    ),\n{upgrade})"


@dataclass
class Result:
    """``findings`` are the disturbed twin's differences from the calm one. ``counts`` is keyed by (section, name)."""

    is_compared: bool = True
    findings: list[str] = field(default_factory=list)
    counts: Counter = field(default_factory=Counter)


class _Pair:
    def __init__(self, scenario, rules_version):
        self.disturbance = disturbance = scenario.disturbance
        self.deals = [*sorted(scenario.deals, key=lambda deal: deal.at), *disturbance.shared_deals()]
        if any(isinstance(deal, Trade) and deal.seller == SHORT for deal in self.deals):
            self.deals += [Supply(WIND_DOWN, asset) for asset in (*SECURITIES, "cash")]
        crossed = {deal.asset for deal in self.deals if isinstance(deal, Crossing)}
        self.calm = Twin(Disturbance(), rules_version, crossed)
        self.disturbed = Twin(disturbance, rules_version, crossed, scenario.upgrade_at)
        self.result, self.late, self.stages, self.overtaking = Result(), {}, {}, []
        self._queue, self._numbers = [], count()

    def play(self):
        for day in _OBSERVED_DAYS:
            self._at(when(day + 1), self._observe, day)
        for deal in self.disturbance.own_deals():
            self._next(self._disturb, deal, list(deal.inputs()), 0)
        for deal in self.deals:
            self._next(self._offer, deal, list(deal.inputs()), 0)
        self._at(when(LAST_DAY + 1), self._observe, LAST_DAY)
        while self._queue:
            time_ms, _, step, arguments = heappop(self._queue)
            self.calm.advance(time_ms)
            self.disturbed.advance(time_ms)
            self.calm.today = self.disturbed.today = day_of(time_ms)
            step(time_ms, *arguments)

    def _at(self, time_ms, step, *arguments):
        heappush(self._queue, (time_ms, next(self._numbers), step, arguments))

    def _next(self, step, deal, inputs, now_ms):
        if inputs:
            self._at(max(inputs[0].at, now_ms + 1_000), step, deal, inputs)

    def _observe(self, time_ms, day):
        """Note the deals that are at different stages in the twins when a day ends."""
        for deal in self.calm.sent:
            found = [deal.stage(twin, twin.sent[deal]) for twin in (self.calm, self.disturbed)]
            self.stages[deal] = [new or old for new, old in zip(found, self.stages.get(deal, found), strict=True)]
        self.late[day] = [deal for deal, (expected, found) in self.stages.items() if expected != found]

    def _disturb(self, time_ms, deal, inputs):
        """Send an input to the disturbed twin alone."""
        twin = self.disturbed
        if (operations := list(inputs[0].build(twin))) and twin.accepts(operations, time_ms):
            twin.sent.setdefault(deal, operations)
        if deal in twin.sent:
            self._next(self._disturb, deal, inputs[1:], time_ms)

    def _elect_late(self, time_ms, deal, election):
        """If the disturbed twin never accepts it, the comparison shows the loss."""
        twin = self.disturbed
        if twin.accepts(election.build(twin), time_ms):
            self.result.counts["inputs", "accepted in a grace period"] += twin.today > deal.record_day
        elif time_ms < _PATIENCE and deal.stage(twin, twin.sent[deal]) == "announced":
            self._at(time_ms + HOUR_MS // 2, self._elect_late, deal, election)

    def _offer(self, time_ms, deal, inputs):
        """Send an input to both twins."""
        twins = self.calm, self.disturbed
        if inputs[0].is_election and (ready_ms := self.disturbance.input_time(time_ms)) > time_ms:
            if self.calm.accepts(inputs[0].build(self.calm), time_ms):
                self._at(ready_ms, self._elect_late, deal, inputs[0])
            self._next(self._offer, deal, inputs[1:], time_ms)
            return
        if (ready_ms := self._ready_ms(time_ms, deal)) > time_ms:
            self._at(ready_ms, self._offer, deal, inputs)
            return
        operations = [list(inputs[0].build(twin)) for twin in twins]
        (expected, calm), (found, disturbed) = (
            twin.send(each, time_ms) for twin, each in zip(twins, operations, strict=True)
        )
        if expected or found:
            self.calm.world, self.disturbed.world = calm, disturbed
            if again_ms := self._refused(time_ms, deal, expected, found):
                self._at(again_ms, self._offer, deal, inputs)
                return
            self.result.counts["inputs", "refused by both" if expected and found else "refused by one"] += 1
        else:
            self.result.counts[
                "inputs", "accepted on time" if time_ms < inputs[0].at + HOUR_MS else "accepted late"
            ] += 1
            for twin, each in zip(twins, operations, strict=True):
                twin.sent.setdefault(deal, each)
                twin.begun.setdefault(deal, (time_ms, twin.world.rules_version))
            if overtakes(deal, *twins):
                self.overtaking.append(deal)
        if deal in self.calm.sent:
            self._next(self._offer, deal, inputs[1:], time_ms)

    def _ready_ms(self, time_ms, deal):
        last_ms = max(self.calm.world.now_ms, self.disturbed.world.now_ms)
        if (ready_ms := self.disturbance.input_time(max(time_ms, last_ms + 1))) > time_ms:
            return ready_ms + 1_000
        if (
            deal.states_units
            and time_ms < _PATIENCE
            and (self._is_behind(deal.asset) or self._meets_late_delivery(deal))
        ):
            return time_ms + HOUR_MS
        return time_ms

    def _meets_late_delivery(self, deal):
        """A close-out cancels a repo that has not started, and restrictions stop the trades that have not settled."""
        sent = self.calm.sent
        restricts = isinstance(deal, RestrictedSale | DragAlong) and deal not in sent and self.disturbance.is_delay
        met = (x for x in sent if (restricts and isinstance(x, Trade)) or (x is deal and isinstance(x, MarginedRepo)))
        return any(x.stage(self.calm, sent[x]) != x.stage(self.disturbed, self.disturbed.sent[x]) for x in met)

    def _is_behind(self, asset):
        """Return whether a quantity of the asset would have different meanings in the twins now."""
        expected, found = self.calm.unfinished(asset), self.disturbed.unfinished(asset)
        if self.disturbance.is_delay:
            return expected.keys() != found.keys()
        is_overdue = (terms.record_day < date(self.calm.today) for key, terms in found.items() if key not in expected)
        return isinstance(self.disturbance, Split) and any(is_overdue)

    def _refused(self, time_ms, deal, expected, found):
        """Return when to send a refused input again, or None to give it up."""
        disturbance, is_announcement = self.disturbance, isinstance(deal, Event) and deal not in self.calm.sent
        if found.startswith("market_stopped"):
            return max(disturbance.ends_at, time_ms) + 60_000
        if not expected and isinstance(deal, Freeze) and isinstance(disturbance, Stop):
            self.result.findings.append(f"{deal.feature} is refused: {found}")
            return None
        if not expected and disturbance.is_delay and time_ms < _PATIENCE:
            return time_ms + HOUR_MS
        if is_announcement and self.calm.today < deal.record_day:
            return when(max(self.calm.today + 1, 0), 8)
        may_refuse = is_announcement or isinstance(deal, Options | DragAlong | RestrictedSale | Crossing)
        if not expected and not (may_refuse and disturbance.own_deals() and not disturbance.shared_deals()):
            if not unconcluded(disturbance, [deal], self.late):
                self.result.findings.append(f"{deal.feature} is refused: {found}")
        return None


def play(scenario, rules_version):
    """Play a scenario in both twins, and return the result."""
    pair = _Pair(scenario, rules_version)
    result, used = pair.result, set()
    try:
        pair.play()
    except Restless as error:
        result.findings.append(str(error))
        return result
    except AssertionError as error:  # ``World`` raises it for a fault in a rule.
        result.findings.append(f"fault: {str(error).strip().splitlines()[-1]}")
        return result
    if not scenario.disturbance.has_acted(pair.disturbed):
        return Result(is_compared=False)
    result.findings += compare(pair.calm, pair.disturbed, pair.late, used)
    touched = {
        Legitimate.UNCONCLUDED: unconcluded(scenario.disturbance, scenario.deals, pair.late),
        Legitimate.LAPSED_RIGHTS: lapsed_rights(scenario.disturbance, scenario.deals, pair.late),
        Legitimate.OPEN_ELECTIONS: pair.overtaking,
        Legitimate.EARLY_RELEASE: released_early(scenario.disturbance, scenario.deals, pair.late),
        Legitimate.UNDATED_SALE: undated_sales(pair.disturbed, scenario.upgrade_at),
    }
    for difference, excused in touched.items():
        if result.findings and excused:  # Their units blur all that follows, so the rest is compared without them.
            rest = tuple(each for each in scenario.deals if each not in excused)
            result = play(replace(scenario, deals=rest), rules_version)
            result.counts["legitimate", difference.name] = 1
            return result
    version = pair.disturbed.world.version
    result.findings += [f"invariant: {each}" for each in (*check_conservation(version), *check_invariants(version))]
    result.counts.update(("legitimate", each.name) for each in used)
    for deal in scenario.deals:
        result.counts[deal.feature, pair.stages[deal][1] if deal in pair.stages else "refused"] += 1
    result.counts["pairs", "in which a deal ran late"] += any(pair.late.values())
    return result
