"""Makes one sale by two routes, among the same hazards, and compares the results."""

from dataclasses import replace
from functools import partial
from operator import itemgetter

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.features.accounts.conservation import check_conservation
from tests.market.twins.deal import Printed, described
from tests.market.twins.market import day_of
from tests.market.twins.pair import Result
from tests.market.twins.routes.differences import is_allowed, is_closed_out, restated_values
from tests.market.twins.routes.hazards import Hazard
from tests.market.twins.routes.route import WAYS, Route
from tests.market.twins.shrink import simpler


@described
class Pair(Printed):
    first: Route
    second: Route
    hazards: tuple[Hazard, ...]
    lots: int = 2


def _sell(route, pair, rules_version, findings):
    sale = WAYS[route.way](route, pair.lots, rules_version)

    def meet(hazard, build, time_ms):
        if refusal := sale.send(list(build(sale)), max(time_ms, sale.world.now_ms + 1))[0]:
            findings.append(f"{route}: {hazard} is refused: {refusal}")

    steps = [(each.at, partial(meet, hazard, each.build)) for hazard in pair.hazards for each in hazard.inputs()]
    for time_ms, step in sorted([*steps, *sale.steps()], key=itemgetter(0)):
        sale.advance(time_ms)
        sale.today = day_of(time_ms)
        step(time_ms)
    version = sale.world.version
    findings += [f"{route}: invariant: {each}" for each in (*check_conservation(version), *check_invariants(version))]
    return sale


def play(pair, rules_version):
    """Return the result. Its findings state amounts as the second route's less the first's."""
    result, used, ends = Result(), set(), []
    for route in (pair.first, pair.second):
        sale, allowed = _sell(route, pair, rules_version, result.findings), is_allowed(route, pair.hazards, used)
        has_settled = not sale.refusal and sale.has_settled()
        stage = "settled" if has_settled else "refused" if sale.refusal else "unsettled"
        if has_settled != (allowed and not is_closed_out(route, pair.hazards)):
            result.findings.append(f"{route}: {'allowed' if allowed else 'forbidden'}, but {sale.refusal or stage}")
        result.counts[route.way.capitalize(), stage] += 1
        ends.append((allowed, restated_values(sale, pair.hazards, used, is_allowed=allowed)))
    (is_first_allowed, first), (is_second_allowed, second) = ends
    if is_first_allowed == is_second_allowed:
        second.subtract(first)
        result.findings += [f"{party}: {units:+,} {kind}" for (party, kind), units in sorted(second.items()) if units]
    result.counts.update(("hazards", type(each).__name__) for each in pair.hazards)
    result.counts.update(("legitimate", each.name) for each in used)
    return result


def candidates(pair):
    """Yield the pairs that are one step simpler."""
    for at, hazard in enumerate(pair.hazards):
        for others in [(), *((each,) for each in simpler(hazard))]:
            yield replace(pair, hazards=(*pair.hazards[:at], *others, *pair.hazards[at + 1 :]))
    yield from (replace(pair, first=each) for each in simpler(pair.first))
    yield from (replace(pair, second=each) for each in simpler(pair.second))
    yield from simpler(pair)
