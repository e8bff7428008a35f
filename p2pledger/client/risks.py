"""The risks for which a call is refused, and their acceptance.

A check refuses what is probably a mistake, but is sometimes meant. Each kind of risk has a name, and is accepted only
by that name. So a job that accepts one risk every night is still stopped by another.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from enum import StrEnum
from typing import Final

from p2pledger.primitives.errors import InvalidInput


class Risk(StrEnum):
    """The kinds of risk, which docs/reference/risks.md explains."""

    HALT = "halt"
    LOST_BLOCKS = "lost-blocks"
    READABLE_ORDER = "readable-order"

    OLD_RULES = "old-rules"
    RIVAL_PROPOSAL = "rival-proposal"
    NO_SUCCESSOR = "no-successor"
    UNVERIFIED_SIGNERS = "unverified-signers"
    FAILING_UPGRADE = "failing-upgrade"

    UNCHECKED_KEY = "unchecked-key"
    FORMER_KEY = "former-key"
    FOREIGN_KEY = "foreign-key"
    REMAINING_KEY = "remaining-key"
    LOCKOUT = "lockout"

    REPEATED_ACTION = "repeated-action"
    OTHER_REGISTER = "other-register"
    UNEQUAL_REGISTERS = "unequal-registers"
    NO_CALENDAR = "no-calendar"
    DEFAULT_CALENDAR = "default-calendar"

    DROPPED_ITEM = "dropped-item"
    PERCENT_PRICE = "percent-price"
    REPEATED_DEAL = "repeated-deal"
    STALE_DRAFT = "stale-draft"
    EXPOSED_SECRET = "exposed-secret"
    UNCHECKED_LINK = "unchecked-link"
    REVEALED_OWNER = "revealed-owner"
    ZERO_VALUE = "zero-value"


DEFAULT_RISKS: Final = frozenset({Risk.HALT, Risk.LOST_BLOCKS, Risk.READABLE_ORDER})
"""The risks that are accepted without a name: those of changing the network, restarting it, and posting an order."""

_accepted: ContextVar[frozenset[Risk]] = ContextVar("accepted_risks", default=frozenset())


def parse_risks(texts: Iterable[str]) -> frozenset[Risk]:
    """Return the risks in texts of comma-separated names. Raises InvalidInput ``unknown_risk``."""
    names = {name.strip() for text in texts for name in text.split(",")} - {""}
    if unknown := sorted(names.difference(Risk)):
        raise InvalidInput(f"{unknown[0]!r} is not a risk", hint="See 'p2pledger docs risks'", code="unknown_risk")
    return frozenset(map(Risk, names))


@contextmanager
def accepting(risks: Iterable[Risk]) -> Iterator[None]:
    """Accept these risks within this block, besides those of the blocks around it."""
    token = _accepted.set(_accepted.get().union(risks))
    try:
        yield
    finally:
        _accepted.reset(token)


@contextmanager
def accept_risk(*names: str) -> Iterator[None]:
    """Accept the named risks within this block: ``with accept_risk("other-register"):``.

    A call with such a risk then logs a warning, instead of raising InvalidInput ``risk_not_accepted``. Any other risk
    is still refused. The error names the risk, and docs/reference/risks.md lists them. Without a name, the block
    accepts only ``halt``, ``lost-blocks`` and ``readable-order``.

    The block covers the task or thread that enters it and the tasks started in it, with all three clients. Raises
    InvalidInput ``unknown_risk``.
    """
    with accepting(parse_risks(names) if names else DEFAULT_RISKS):
        yield


def is_accepted(risk: Risk) -> bool:
    return risk in _accepted.get()


def confirm_risks(
    found: Mapping[Risk, Sequence[str]], remedy: str, warn: Callable[[str], object] | None = None
) -> None:
    """Raise InvalidInput ``risk_not_accepted`` with the sentences of all risks that are not accepted.

    Otherwise pass each sentence to ``warn``, or log it.
    """
    if refused := [risk for risk, sentences in found.items() if sentences and not is_accepted(risk)]:
        names = ",".join(refused)
        raise InvalidInput(
            "; ".join(sentence for risk in refused for sentence in found[risk]),
            hint=f"Nothing was done. {remedy}. If it is meant, use --accept-risk {names} or accept_risk({names!r})",
            code="risk_not_accepted",
        )
    for sentences in found.values():
        for sentence in sentences:
            (warn or logging.getLogger("p2pledger").warning)(sentence)


def confirm_risk(risk: Risk, sentence: str, remedy: str) -> None:
    """Like ``confirm_risks``, for one risk."""
    confirm_risks({risk: [sentence]}, remedy)
