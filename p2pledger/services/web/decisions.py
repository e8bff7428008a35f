"""An investor's open decisions: each task with the terms of its subject, and the commands that answer it."""

from __future__ import annotations

import re
import shlex
from dataclasses import replace
from typing import Final

from p2pledger.market.features.cap_table.grants import grant_of
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.ballots import HoldersVote
from p2pledger.primitives.responses.cap_table import GrantLine
from p2pledger.primitives.responses.offerings import Campaign, OfferingLine
from p2pledger.primitives.responses.reorganisations import ReorganisationStatus
from p2pledger.primitives.responses.restrictions import SaleLine
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.schema.field_types import Account
from p2pledger.services.web.read_context import Look
from p2pledger.services.web.resources import Offset, Resource, page_of, read

_PAGE: Final = 50
_SALE_ANSWERS: Final = {
    "accept_sale": {"accept": "accept", "decline": "cancel"},
    "approve_sale": {"approve": "approve", "reject": "cancel"},
    "exercise_first_refusal": {"buy": "buy"},
    "tag_along": {"tag": "tag"},
    "consent_to_drag": {"consent": "consent"},
}
"""Task -> each choice, and its command under ``company sale``."""
_KINDS: Final = frozenset(
    {*_SALE_ANSWERS, "cast_ballot", "elect", "exercise_options", "vote_in_campaign", "withdraw_subscription"}
)


@dataclass(frozen=True, slots=True)
class DecisionAnswer:
    """A choice, and the shell command that makes it. Words in capitals stand for the investor's own values."""

    choice: str
    command: str


@dataclass(frozen=True, slots=True)
class OpenDecision:
    """A task with its answers. One of the other fields has its subject."""

    task: TaskLine
    answers: tuple[DecisionAnswer, ...] = ()
    sale: SaleLine | None = None
    offering: OfferingLine | None = None
    campaign: Campaign | None = None
    vote: HoldersVote | None = None
    reorganisation: ReorganisationStatus | None = None
    grant: GrantLine | None = None


@dataclass(frozen=True, slots=True)
class OpenDecisions:
    """``time_ms`` is the ledger's time, against which deadlines count."""

    time_ms: int
    lines: tuple[OpenDecision, ...]
    next: int


def decisions(look: Look, who: Account, after: Offset = 0) -> OpenDecisions:
    """A party's open elections, votes, withdrawals, sales and expiring options, the most urgent first."""
    tasks, following = page_of(
        tuple(each for each in look.view("tasks", who).lines if each.what in _KINDS), after, _PAGE
    )
    return OpenDecisions(look.time_ms, tuple(_decision(look, each) for each in tasks), following)


def _word(look: Look, account: bytes) -> str:
    """Return an account's name if commands read it as that account and no shell interprets it; else its identifier."""
    name = look.called(account)
    is_plain = re.fullmatch(r"[A-Za-z][A-Za-z0-9_.-]*", name) and look.names.accounts.get(name) == account
    return name if is_plain else account.hex()


def _decision(look: Look, task: TaskLine) -> OpenDecision:
    who, subject = _word(look, task.account), task.reference.hex()
    found, commands = OpenDecision(task), dict[str, str]()
    if task.what in _SALE_ANSWERS:
        found = replace(found, sale=look.visible("sale", task.reference))
        for choice, verb in _SALE_ANSWERS[task.what].items():
            commands[choice] = f"company sale {verb} --by {who} --sale {subject}"
            if verb in ("buy", "tag"):
                commands[f"{choice}_part"] = f"{commands[choice]} --quantity QUANTITY"
    elif task.what == "withdraw_subscription":
        found = replace(found, offering=look.view("offering", task.reference))
        commands["withdraw"] = f"company offering withdraw {who} {subject}"
    elif task.what == "vote_in_campaign":
        campaign: Campaign = look.view("campaign", task.reference)
        found, report = replace(found, campaign=campaign), campaign.reports[-1].document.hex()
        for verdict in ("release", "reject", "stop"):
            commands[verdict] = f"company campaign vote {who} {subject} {verdict}" + f" {report}" * (verdict != "stop")
        if task.account != campaign.lead:
            commands["leave"] = f"company campaign leave {who} {subject}"
    elif task.what == "cast_ballot":
        vote: HoldersVote = look.view("vote", task.reference)
        found, cast = replace(found, vote=vote), f"company ballot cast {who} {subject}"
        cast += " --holder HOLDER" * _is_proxy(task)
        commands = {"cumulate": f"{cast} CANDIDATE=VOTES"} if vote.seats else {c: f"{cast} {c}" for c in vote.choices}
    elif task.what == "elect":
        action: ReorganisationStatus = look.view("reorganisation", task.reference)
        found, option = replace(found, reorganisation=action), " --option OPTION" * (len(action.options) > 1)
        asset = asset_text(action.asset)
        commands["elect"] = f"asset action elect --by {who} --action {subject} --asset {asset} --units UNITS{option}"
    else:
        found, commands["exercise"] = _exercise(look, found)
    return replace(found, answers=tuple(DecisionAnswer(c, f"p2pledger {line}") for c, line in commands.items()))


def _is_proxy(task: TaskLine) -> bool:
    """A holder's own task begins with ``cast your votes``."""
    return task.sentence.startswith("vote on ")


def _exercise(look: Look, found: OpenDecision) -> tuple[OpenDecision, str]:
    row = grant_of(look.read.books, found.task.reference)
    if row is None:
        raise InvalidInput("there is no such grant", code="unknown_grant")
    grant: GrantLine = look.view("grant_vesting", row.company, row.terms.grant, 0).grant
    command = f"captable exercise --asset {asset_text(grant.asset)} --grant={shlex.quote(grant.label)}"
    command += f" --quantity {grant.exercisable}"
    command += f" --price {grant.price} --money {asset_text(grant.money)}" if grant.money else ""
    return replace(found, grant=grant), command


RESOURCES: Final[tuple[Resource, ...]] = (read("/parties/{who}/decisions", decisions, "Members"),)
