"""The checks of ``node doctor`` on a network's rules: what an older version risks, and whether retention is on."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.client.access.consortium import load_genesis
from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.client.api.reading.retired import fetch_retention_status
from p2pledger.cluster.rules import rules_standing
from p2pledger.engine.directory.config import GENESIS_FILE
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market.drafts import StampDraft

_ANSWER_S: Final = 20.0
RISKS: Final = {
    Gate.EVENTS_IN_DATE_ORDER: "After a stop or an outage, dividends and votes can be wrong, and conversions lapse.",
    Gate.ONE_COMMIT_POINT: "A merger can take shares for money that is blocked, or cancel rights and then lapse.",
    Gate.CLAIMS_FOLLOW_OUTTURNS: "Claims on split or merged shares can be paid in the wrong amount, or not at all.",
    Gate.SEGREGATED_ASSETS: "Money that is held for customers can pay the debts of its keeper, or be stranded.",
    Gate.RETURNED_FUNDING_PAYS_DEBTS: "A debtor can take back funding or collateral, and move it past its creditors.",
    Gate.LIMITS_SPAN_REGISTERS: "A company can dilute its investors beyond its limits through a second register.",
    Gate.DAY_ORDERS_END_WITH_DAY: "After a stop or an outage, a day order can trade days later at its old price.",
    Gate.WAITING_ACTIONS_STAY_LOCAL: "One stuck reorganisation can hold up other securities and regulators' orders.",
    Gate.FAULTS_END_NO_CONTRACT: "A bug in a node can dissolve a contract, or silently stop its margin calls.",
    Gate.ONLY_LIVE_PROGRAMS_COUNT: "Regulators cannot freeze an amount of a party that has deployed 256 programs.",
    Gate.FINAL_PRICES: "An autocallable note can repay the wrong amount after a merger or a spin-off.",
    Gate.PROGRAM_NEEDS_ARE_CHECKED: "A program can take money although it needs a missing feature to pay it out.",
    Gate.CUSTOMERS_ARE_OWNERS: "An omnibus customer's units can escape a freeze, or pay her broker's creditors.",
    Gate.PRICES_HAVE_CURRENCIES: "A price in one currency can count in another, so collateral is valued wrongly.",
    Gate.TRADES_CHECKED_ALIKE: "A party can trade past a bar or a limit by affirmation, offer, forward or repo.",
    Gate.DEFAULT_BRINGS_NO_GAIN: "The losing side of a swap or a forward can shed its loss by defaulting.",
    Gate.REVOKED_AUTHORITY_ENDS: "A venue can still add legs for an account that has revoked its authority.",
    Gate.PROTECTION_IN_STOPS: "During a market-wide stop, members cannot hold or cancel trades, or lower limits.",
    Gate.PAYMENTS_SETTLE_JOINTLY: "A borrower can default although a payment due at the same time covers its debt.",
    Gate.EX_DATE_ON_EVERY_ROUTE: "A buyer in a book, an offer or a plain trade gets the dividend despite the ex-date.",
    Gate.INCOME_ONCE_ACROSS_REGISTERS: "Units that cross between registers can earn a payment twice, or not at all.",
    Gate.FIXINGS_KEEP_THEIR_TIME: "A delay can change the rate or the price at which a contract is fixed.",
    Gate.INTEREST_BEFORE_PRINCIPAL: "A short issuer's money can repay principal while earlier coupons stay unpaid.",
    Gate.OWN_UNITS_NEED_NO_FUNDING: "An issuer's own shares or bonds can delay a payment to all others by 30 days.",
    Gate.IDEMPOTENCY_KEYS: "A payment that is retried with its key from another machine can be made twice.",
    Gate.RESERVATIONS_SERVE_BOOKS: "Units that a venue has reserved cannot be sold in its own order book.",
    Gate.INSTRUCTIONS_CAN_BE_REJECTED: "A stranger can fill a member's tasks with instructions that it cannot reject.",
    Gate.TRADES_SETTLE_ONCE: "A trade settles twice if both sides instruct it and affirm each other.",
    Gate.UNMATCHED_WAIT_IS_LIMITED: "Unmatched instructions with distant dates stay in the state for years.",
    Gate.FIRMS_MATCH: "A trade can settle twice if a side names another account, or repeats a venue's trade.",
    Gate.DEALS_BOOKED_ONCE: "A trade, repo or contract that both firms draft can be booked twice.",
    Gate.PRIVATE_OPENING_HOLDINGS: "Any client can confirm a guess of an opening holding that is imported now.",
    Gate.KEYS_EXPIRE: "A retry in another spelling can pay twice if over eight calls share its idempotency key.",
    Gate.FIRMS_ARE_RESPONSIBLE: "A broker's trades in sub-accounts escape its limits and its mandate for penalties.",
    Gate.PRICES_KEEP_THEIR_DATE: "A bid from before an ex-date can pay the full price and lose the dividend.",
    Gate.CLAIMS_FOLLOW_OWNERS: "An allocation or a buy-back around an ex-date can give the wrong side the dividend.",
    Gate.SETTLEMENT_QUEUE: "A newer trade can take the units that an older fail is waiting for.",
    Gate.PLACE_OF_TRADE: "A venue's trade or an allocation can settle twice if both firms also instruct it.",
    Gate.MARGIN_CALLS: "A debtor can default although it met its margin call, or end a call by paying a part.",
    Gate.CLOSE_OUT_VALUES: "A close-out omits income and penalties, and one unpriced unit of collateral blocks it.",
    Gate.FAILING_MEMBER_IS_SURETY: "A performing member can lose its guarantee because of its own cap.",
    Gate.BONUS_EX_DATE: "A buyer at the ex price of a bonus issue gets the bonus units too.",
    Gate.DELAYED_RIGHTS_PASS_ON: "After a delay, a repo's side or a punctual seller can owe lapsed rights' value.",
    Gate.LABELLED_CHARGES: "A fee can make a funded trade fail, take it out of netting, or prevent its cancellation.",
    Gate.RECORDED_OBSTACLES: "A funded trade can miss its day, and the wrong side can pay the penalty.",
    Gate.LOCKS_RESPECT_DATES: "A counterparty's early lock can take the units that a firm needs for today's trades.",
    Gate.GUARDED_AMENDMENTS: "The later of two concurrent amendments, or a late draft of one, undoes the other.",
    Gate.COUPONS_OUTDATE_PRICES: "A bid from before a coupon's record date can pay the full price and lose the coupon.",
    Gate.FIXINGS_WAIT_FOR_THEIR_DAY: "A contract with a greatest age can be fixed at the price of an earlier day.",
    Gate.PROGRAMS_READ_CORRECTIONS: "A program that calls `price` can pay on a value that has been corrected.",
    Gate.ESCROWS_CHECK_BENEFICIARY: "A drafted hash lock can open for a beneficiary that may not receive the units.",
}
"""For each version gate, the risk to a network whose rules version lacks it: by version, the gravest first."""

UNSTAMPED_DRAFT_RISKS: Final = (
    "A draft file that was signed before a split can be sent after it, and then counts new units.",
    "A draft that travels by two routes at once, such as a file and a posting, can settle twice.",
)
"""The risks of every version that lacks the operation ``stamp_draft``, which needs no gate."""

RISKS_OF_ONE_VERSION: Final = {
    8: (
        "Transfers for different customers can match, so that one customer's units reach another.",
        "A venue's fees and taxes are never paid if both firms match its trade before it reports.",
        "A firm that instructed in time can pay the penalty for late matching.",
        "A clearing member's trade for a customer does not match, and a corrected side can leave its hold behind.",
    ),
}
"""The risks that a version has brought and the next one removes. They are listed before those of ``RISKS``."""


def rules_check(directory: Path | None) -> dict[str, Any] | None:
    """Return the ``node doctor`` check that warns of the risks of an old rules version. It never fails.

    Return None if the directory has no readable network.
    """
    if directory is None or not (directory / GENESIS_FILE).is_file():
        return None
    try:
        first = load_genesis(directory).rules
    except P2PLedgerError:
        return None
    version, found, activated = (first, f"version {first}", False)
    if first < NEWEST_RULES:
        version, found, activated = trio.run(_in_force, directory, first)
    missing = [gate.description for gate in Gate if not gate.applies(version)]
    risks = [*RISKS_OF_ONE_VERSION.get(version, ())]
    risks += [risk for gate, risk in RISKS.items() if not gate.applies(version)]
    if not StampDraft.exists_in(version):
        risks += UNSTAMPED_DRAFT_RISKS
    advice = ""
    if missing:
        how = (
            "have the members accept a proposal with the change activate_rules for each later version "
            "('p2pledger network proposal')"
            if Gate.VOTED_PARAMETERS.applies(version)
            else "activate each later version with 'p2pledger network rules propose'"
        )
        halts = "" if Gate.FAULTS_ARE_CONTAINED.applies(version) else "a fault in one rule can stop every node, and "
        others = [each for each in Gate if not each.applies(version) and each not in RISKS]
        advice = "\n".join(
            [
                f"Under version {version} {halts}known wrong results remain:",
                *(f"    - {risk}" for risk in risks),
                f"    Version {NEWEST_RULES} removes these risks." + " It also corrects or adds:" * bool(others),
                *(f"    - {gate.description}" for gate in others),
                *(
                    f"    Do not stay on version {later}, which has risks of its own. {own[0]}"
                    for later, own in RISKS_OF_ONE_VERSION.items()
                    if later > version
                ),
                "    Install this release on every node before the activated version begins."
                if activated
                else f"    To upgrade, install this release on every node, then {how}.",
            ]
        )
    check = {"name": "rules", "ok": True, "warning": bool(missing), "found": found, "advice": advice}
    return {**check, "missing": missing, "risks": risks}


def retention_check(directory: Path | None) -> dict[str, Any] | None:
    """Return the ``node doctor`` check that warns while finished records are never retired.

    Return None if the directory has no readable network.
    """
    if directory is None or not (directory / GENESIS_FILE).is_file():
        return None
    try:
        days = load_genesis(directory).parameters.retention_days
    except P2PLedgerError:
        return None
    source = ""
    try:
        days = trio.run(_retention_days, directory)
    except (P2PLedgerError, trio.TooSlowError):
        source = " in the genesis; no node answers, so a vote may have changed that"
    found = (f"retention_days is {days}" if days else "off") + source
    advice = (
        f"every finished record stays in memory; from rules version {Gate.RETENTION.since} on, switch it on with "
        "'p2pledger network proposal make --set retention_days=2'"
    )
    return {"name": "retention", "ok": True, "warning": not days, "found": found, "advice": "" if days else advice}


async def _retention_days(directory: Path) -> int:
    with trio.fail_after(_ANSWER_S):
        async with RemoteNetwork(directory).connect() as client:
            return (await fetch_retention_status(client)).days


async def _in_force(directory: Path, first: int) -> tuple[int, str, bool]:
    """Return the version in force, a description of it, and whether the newest version is activated."""
    try:
        with trio.fail_after(_ANSWER_S):
            standing = await rules_standing(RemoteNetwork(directory))
    except (P2PLedgerError, trio.TooSlowError):
        return first, f"version {first} in the genesis; no node answers, so a later one may be in force", False
    version = max(first, standing.in_force)
    to_come = [(later, epoch) for later, epoch in standing.to_come if later > version]
    found = f"version {version}" + "".join(f"; {later} from epoch {epoch:,}" for later, epoch in to_come)
    return version, found, any(later >= NEWEST_RULES for later, _ in to_come)
