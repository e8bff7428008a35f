"""Shrinks a scenario with a finding, until it needs each of its deals and terms."""

from dataclasses import MISSING, fields, replace

from tests.market.twins.pair import play


def simpler(item):
    """Yield the deal or disturbance with one term at its default, or without one of its elections."""
    for field in fields(item):
        value = getattr(item, field.name)
        if field.default is not MISSING and value != field.default:
            yield replace(item, **{field.name: field.default})
        if field.name == "elections" and len(value) > 1:
            yield from (replace(item, elections=value[:at] + value[at + 1 :]) for at in range(len(value)))


def _candidates(scenario):
    deals = scenario.deals
    for at in reversed(range(len(deals))):
        yield replace(scenario, deals=deals[:at] + deals[at + 1 :])
    if scenario.upgrade_at:
        yield replace(scenario, upgrade_at=None)
    for at, deal in enumerate(deals):
        yield from (replace(scenario, deals=(*deals[:at], each, *deals[at + 1 :])) for each in simpler(deal))
    yield from (replace(scenario, disturbance=each) for each in simpler(scenario.disturbance))


def shrink(scenario, rules_version, play=play, candidates=_candidates):
    """Return the shortest scenario found that still has a finding, and its findings."""
    findings = play(scenario, rules_version).findings
    while True:
        for candidate in candidates(scenario):
            if found := play(candidate, rules_version).findings:
                scenario, findings = candidate, found
                break
        else:
            return scenario, findings
