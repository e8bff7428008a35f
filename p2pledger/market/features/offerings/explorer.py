"""Offerings and campaigns in the explorer."""

from __future__ import annotations

from typing import Final

from p2pledger.market.feature import DecisionKind, Explorer, Viewer
from p2pledger.market.features.offerings.invitations import is_money_at_broker
from p2pledger.primitives.responses.offerings import Campaign, OfferingLine
from p2pledger.primitives.responses.views import TaskLine


def _subscription(viewer: Viewer, task: TaskLine, who: str) -> tuple[object, dict[str, str]]:
    verb, rest = ("subscribe", " QUANTITY") if task.what == "subscribe" else ("withdraw", "")
    command = f"company offering {verb} {who} {task.reference.hex()}{rest}"
    offering: OfferingLine = viewer.view("offering", task.reference)
    if verb == "subscribe" and is_money_at_broker(viewer.read, task.account, offering.money):
        return offering, {}
    return offering, {verb: command}


def _vote(viewer: Viewer, task: TaskLine, who: str) -> tuple[object, dict[str, str]]:
    campaign: Campaign = viewer.view("campaign", task.reference)
    subject, report = task.reference.hex(), campaign.reports[-1].document.hex()
    commands = {
        verdict: f"company campaign vote {who} {subject} {verdict}" + f" {report}" * (verdict != "stop")
        for verdict in ("release", "reject", "stop")
    }
    if task.account != campaign.lead:
        commands["leave"] = f"company campaign leave {who} {subject}"
    return campaign, commands


EXPLORER: Final = Explorer(
    "offering",
    ("offering", "offerings"),
    (
        DecisionKind(("subscribe", "withdraw_subscription"), "offering", OfferingLine, _subscription),
        DecisionKind(("vote_in_campaign",), "campaign", Campaign, _vote),
    ),
)
