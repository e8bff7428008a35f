"""Plays the pair of one seed.

The worker processes of ``python -m tests.market.twins`` run this. They cannot import a package's ``__main__``.
"""

import time

from tests.market.twins.draw import draw
from tests.market.twins.pair import play
from tests.market.twins.routes import draw as route_draw
from tests.market.twins.routes import pair as route_pair
from tests.market.twins.shrink import shrink


def run_seed(options, seed):
    """Return the counts of a seed's pair, its processor seconds, and the text of its finding."""
    begun, scenario = time.process_time(), draw(seed, options.upgrade)
    result, kind = play(scenario, options.rules), type(scenario.disturbance).__name__
    seconds, counts, findings = time.process_time() - begun, result.counts, result.findings
    counts["pairs", "compared" if result.is_compared else "not compared: the disturbance did not take place"] += 1
    counts["disturbances", kind] += result.is_compared
    if not findings:
        return counts, seconds, ""
    if not options.no_shrink:
        scenario, findings = shrink(scenario, options.rules)
    command = f"python -m tests.market.twins --rules {options.rules} --seeds {seed}{' --upgrade' * options.upgrade}"
    return counts, seconds, "\n".join([command, repr(scenario), *(f"  {each}" for each in findings)])


def run_route_seed(options, seed):
    """As ``run_seed``, for one sale by two routes."""
    begun, pair = time.process_time(), route_draw.draw(seed)
    result = route_pair.play(pair, options.rules)
    seconds, findings = time.process_time() - begun, result.findings
    result.counts["pairs", "compared"] += 1
    if findings and not options.no_shrink:
        pair, findings = shrink(pair, options.rules, route_pair.play, route_pair.candidates)
    command = f"python -m tests.market.twins --routes --rules {options.rules} --seeds {seed}"
    return result.counts, seconds, "\n  ".join([f"{command}\n{pair}", *findings]) if findings else ""
