"""An investor's open decisions: each task with the terms of its subject, and the commands that answer it."""

from __future__ import annotations

import re
from dataclasses import make_dataclass
from typing import TYPE_CHECKING, Final

from p2pledger.market.catalogue import FEATURES
from p2pledger.market.features.parties.customers import broker_to_ask
from p2pledger.market.overview.tasks import tasks_in
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.schema.field_types import Account
from p2pledger.services.web.extensions import EXPLORERS
from p2pledger.services.web.read_context import ReadContext, refusals
from p2pledger.services.web.resources import Offset, Resource, page_of, read

_PAGE: Final = 50
_DECIDING: Final = [feature for feature in FEATURES if feature.explorer and feature.explorer.decisions]
"""The features whose tasks can be decisions. Settlement's tasks would cost as much as a firm's open trades."""
_DECLARED: Final = [kind for each in EXPLORERS for kind in each.decisions]
_KINDS: Final = {task: kind for kind in _DECLARED for task in kind.tasks}


@dataclass(frozen=True, slots=True)
class DecisionAnswer:
    """A choice, and the shell command that makes it. Words in capitals stand for the investor's own values."""

    choice: str
    command: str


@dataclass(frozen=True, slots=True)
class _Answered:
    task: TaskLine
    answers: tuple[DecisionAnswer, ...] = ()


if TYPE_CHECKING:
    OpenDecision = _Answered
else:  # It has one more field for each kind of subject.
    OpenDecision = make_dataclass(
        "OpenDecision",
        [(kind.subject, kind.response | None, None) for kind in _DECLARED],
        bases=(_Answered,),
        namespace={"__doc__": "A task with its answers (none if a broker must act). Another field has its subject."},
        frozen=True,
        slots=True,
    )


@dataclass(frozen=True, slots=True)
class OpenDecisions:
    """A party's open decisions. ``time_ms`` is the ledger's time, against which deadlines count."""

    time_ms: int
    lines: tuple[OpenDecision, ...]
    next: int


def decisions(context: ReadContext, who: Account, after: Offset = 0) -> OpenDecisions:
    """A party's open elections, votes, withdrawals, sales and expiring options, the most urgent first."""
    with refusals():
        pending = tasks_in(context.read, who, _DECIDING).lines
    tasks, following = page_of(tuple(each for each in pending if each.what in _KINDS), after, _PAGE)
    return OpenDecisions(context.time_ms, tuple(_decision(context, who, each) for each in tasks), following)


def _word(context: ReadContext, account: bytes) -> str:
    """Return an account's name if commands read it as that account and no shell interprets it; else its identifier."""
    name = context.called(account)
    is_plain = re.fullmatch(r"[A-Za-z][A-Za-z0-9_.-]*", name) and context.names.accounts.get(name) == account
    return name if is_plain else account.hex()


def _decision(context: ReadContext, party: bytes, task: TaskLine) -> OpenDecision:
    kind = _KINDS[task.what]
    subject, commands = kind.explain(context, task, _word(context, task.account))
    if broker_to_ask(context.read, party, task):
        commands = {}
    answers = tuple(DecisionAnswer(choice, f"p2pledger {line}") for choice, line in commands.items())
    return OpenDecision(task, answers, **{kind.subject: subject})


RESOURCES: Final[tuple[Resource, ...]] = (read("/parties/{who}/decisions", decisions, "Members"),)
