"""The checkers of a run. They read bytes with msgpack and hashlib, and share no code with the product.

Each is a function from the evidence to a list of violations.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import Final

from p2pledger.lab.sim.checkers.agreement import check_agreement
from p2pledger.lab.sim.checkers.alarm import check_alarm
from p2pledger.lab.sim.checkers.books import History, replay
from p2pledger.lab.sim.checkers.bounds import check_bounds
from p2pledger.lab.sim.checkers.certificates import check_certificates
from p2pledger.lab.sim.checkers.clocks import check_clocks
from p2pledger.lab.sim.checkers.conservation import check_conservation
from p2pledger.lab.sim.checkers.debts import check_debts
from p2pledger.lab.sim.checkers.delivery import check_delivery
from p2pledger.lab.sim.checkers.finality import check_finality
from p2pledger.lab.sim.checkers.idle import check_idle
from p2pledger.lab.sim.checkers.progress import check_progress
from p2pledger.lab.sim.checkers.storage import check_durability, check_stores
from p2pledger.lab.sim.checkers.validity import check_validity
from p2pledger.lab.sim.checkers.votes import check_votes
from p2pledger.lab.sim.evidence import Evidence, Violation

CHECKERS: Final[tuple[tuple[str, Callable[[Evidence], list[str]]], ...]] = (
    ("agreement", check_agreement),
    ("finality", check_finality),
    ("votes", check_votes),
    ("delivery", check_delivery),
    ("progress", check_progress),
    ("bounds", check_bounds),
    ("idle", check_idle),
    ("clocks", check_clocks),
    ("durability", check_durability),
    ("storage", check_stores),
)
BOOKKEEPERS: Final[tuple[tuple[str, Callable[[Evidence, History], list[str]]], ...]] = (
    ("conservation", check_conservation),
    ("validity", check_validity),
    ("certificates", check_certificates),
    ("debts", check_debts),
)
"""The checkers that also need the reference ledger's replay of the final chain."""
_MAX_PER_CHECKER: Final = 5


def validate(evidence: Evidence) -> list[Violation]:
    """Return all violations, at most the first five of each checker."""
    found = _breaches(evidence)
    for name, check in CHECKERS:
        found += [Violation(evidence.seed, name, sentence) for sentence in check(evidence)[:_MAX_PER_CHECKER]]
    history = replay(evidence)
    for name, validate_books in BOOKKEEPERS:
        sentences = validate_books(evidence, history)[:_MAX_PER_CHECKER]
        found += [Violation(evidence.seed, name, sentence) for sentence in sentences]
    return found


def _breaches(evidence: Evidence) -> list[Violation]:
    """Return the violations that the simulation itself detected, without duplicates."""
    found: list[Violation] = []
    counts: Counter[str] = Counter()
    for checker, node, sentence in dict.fromkeys(evidence.breaches):
        counts[checker] += 1
        if counts[checker] <= _MAX_PER_CHECKER:
            found.append(Violation(evidence.seed, checker, f"{node}: {sentence}"))
    return found


_OWN_FAULTS: Final = ("exception", "disk", "livelock")


def validate_beyond(evidence: Evidence) -> list[Violation]:
    """Return the violations of the properties that must hold even when the adversary exceeds the engine's threshold.

    No honest node may retract a final block, contradict its votes, overfill its queues or raise an exception. A fork
    must raise the alarm.
    """
    found = [violation for violation in _breaches(evidence) if violation.checker in _OWN_FAULTS]
    for name, check in (("alarm", check_alarm), ("votes", check_votes), ("bounds", check_bounds)):
        found += [Violation(evidence.seed, name, sentence) for sentence in check(evidence)[:_MAX_PER_CHECKER]]
    return found
