"""The 24 principles, the types of infrastructure that each binds, and the questions that only the operator can answer.

The titles are those of the report of April 2012. docs/market/evidence.md says how far the applicability is checked. The
questions are this project's summaries, not the report's key considerations.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import Final


class Role(StrEnum):
    PAYMENT_SYSTEM = "payment system"
    DEPOSITORY = "central securities depository"
    SETTLEMENT_SYSTEM = "securities settlement system"
    COUNTERPARTY = "central counterparty"
    REPOSITORY = "trade repository"


@dataclass(frozen=True, slots=True)
class Principle:
    number: int
    title: str
    roles: tuple[Role, ...]
    question: str


_PS, _CSD, _SSS, _CCP, _TR = Role
_ALL: Final = tuple(Role)
_SETTLING: Final = (_PS, _SSS, _CCP)
_HOLDING: Final = (_PS, _CSD, _SSS, _CCP)

# fmt: off
PRINCIPLES: Final = (
    Principle(1, "Legal basis", _ALL,
              "The law and contracts that make entries title, and that uphold finality, netting and collateral in an "
              "insolvency, in each jurisdiction."),
    Principle(2, "Governance", _ALL,
              "Ownership, objectives, board and management, and whether the voters are independent of each other."),
    Principle(3, "Framework for the comprehensive management of risks", _ALL,
              "The risk policies and their review, and the plans for recovery and orderly wind-down."),
    Principle(4, "Credit risk", _SETTLING,
              "Financial resources outside the ledger, stress tests, and the allocation of uncovered losses."),
    Principle(5, "Collateral", _SETTLING,
              "How eligibility, haircuts and concentration limits are chosen and validated."),
    Principle(6, "Margin", (_CCP,), "The model from which caps are set, its backtesting and its review."),
    Principle(7, "Liquidity risk", _SETTLING, "Liquid resources, their providers, and liquidity stress tests."),
    Principle(8, "Settlement finality", _SETTLING, "The legal moment of finality, and its recognition in insolvency."),
    Principle(9, "Money settlements", _SETTLING,
              "The holder's legal claim on each issuer of money, and how those issuers are chosen and monitored."),
    Principle(10, "Physical deliveries", (_CSD, _SSS, _CCP),
              "Whether any instrument is delivered physically, and who bears the risks of storage and delivery."),
    Principle(11, "Central securities depositories", (_CSD,),
              "Reconciliation with issuers' records, immobilisation of certificates, and cover for custody risk."),
    Principle(12, "Exchange-of-value settlement systems", _SETTLING,
              "Any trades of which one leg settles outside the ledger."),
    Principle(13, "Participant-default rules and procedures", _HOLDING,
              "What counts as a default, who decides, how resources are replenished, and how procedures are tested."),
    Principle(14, "Segregation and portability", (_CCP,),
              "The legal protection of customers' positions and collateral when their member fails."),
    Principle(15, "General business risk", _ALL,
              "Capital and liquid net assets against operating expenses, and the plan to raise more."),
    Principle(16, "Custody and investment risks", _HOLDING,
              "Where the operator's own assets are held and invested, and how signing keys are protected."),
    Principle(17, "Operational risk", _ALL,
              "Sites, staff, security, capacity tests, and the tested time to resume operations after a disruption."),
    Principle(18, "Access and participation requirements", _ALL,
              "The published criteria for admission, suspension and exit, and how compliance is monitored."),
    Principle(19, "Tiered participation arrangements", _ALL,
              "Material dependencies between direct and indirect participants, and their review."),
    Principle(20, "FMI links", (_CSD, _SSS, _CCP, _TR),
              "The legal basis and risk assessment of each link, including links outside the ledger."),
    Principle(21, "Efficiency and effectiveness", _ALL,
              "Service objectives, measured performance, and how participants are consulted."),
    Principle(22, "Communication procedures and standards", _ALL, "The interfaces that are offered to participants."),
    Principle(23, "Disclosure of rules, key procedures, and market data", _ALL,
              "Where the legal rulebook, prices and statistics are published, and how participants are trained."),
    Principle(24, "Disclosure of market data by trade repositories", (_TR,),
              "The data that are given to authorities and to the public."),
)
# fmt: on
