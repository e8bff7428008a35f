"""The repayment of a stake, delivery versus payment against the securities that it bought.

Without the delivery, a majority could pass its securities to a friend and vote its money back. Money whose securities
are not delivered stays set aside. It must not lapse to the issuer, or a founder could get it by buying the securities.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from fractions import Fraction
from math import ceil, floor

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.corporate_actions import payment_for, redeeming_action
from p2pledger.market.conditions.debts import reserved_for_debts
from p2pledger.market.conditions.held import disposable
from p2pledger.market.conditions.reorganisations import outturn_since
from p2pledger.market.features.obligations.income import issuer_debt_id
from p2pledger.market.features.obligations.rows import listed, obligation, reduce
from p2pledger.market.features.offerings.rows import (
    CampaignRow,
    OfferingRow,
    Proceeds,
    Subscription,
    free,
    free_all,
    lead_spot_of,
    spot_of,
)
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.frozen_records import replace


@dataclass(slots=True)
class Dues:
    """The assets that an investor must return: its allotted units after reorganisations and redemptions.

    ``debts`` are the investor's claims on the issuer from an underfunded redemption, by obligation. ``is_pending``:
    such a claim has yet to arise, because the investor's bonds are not redeemed yet.
    """

    assets: Counter[bytes] = field(default_factory=Counter)
    debts: Counter[bytes] = field(default_factory=Counter)
    is_pending: bool = False


def outturns_of(books: Books, row: OfferingRow, stake: Subscription, units: int, kept: int = 0) -> Counter[bytes]:
    """Return the assets that ``units`` allotted units, less ``kept``, have become through reorganisations and
    elections.

    A partial call may have rounded the investor's called units down or up. They are assumed to be rounded down, unless
    the investor holds too few units for that.
    """
    account, whole = stake.account, stake.elected_for or 1
    proceeds = stake.proceeds if stake.elected_for else (Proceeds(row.terms.security, 1, row.opened_ms),)

    def since(allotted: int, round_calls: Callable[[Fraction], int]) -> Counter[bytes]:
        total = Counter[bytes]()
        for each in proceeds:
            share = (2 * each.amount * allotted + whole) // (2 * whole)
            total.update(outturn_since(books, each.asset, share, each.since_ms, round_calls=round_calls))
        return total

    found = since(units, round_calls=floor)
    is_short = any(books.holding(asset, account).total < found[asset] for asset in found.keys() - {row.terms.money})
    if is_short:
        found = since(units, round_calls=ceil)
    return found - since(kept, round_calls=ceil if is_short else floor) if kept else found


def due_back(books: Books, row: OfferingRow, stake: Subscription, units: int, kept: int = 0) -> Dues:
    """Return the assets that an investor must deliver to be repaid for ``units`` allotted units, less ``kept``."""
    dues, account = Dues(), stake.account
    for asset, amount in outturns_of(books, row, stake, units, kept).items():
        if (action := redeeming_action(books, asset)) is None:
            dues.assets[asset] += amount
            continue
        proceeds, debt_id = payment_for(action.terms, amount), issuer_debt_id(action, account)
        unpaid, debt = action.unpaid_part(proceeds), obligation(books, debt_id)
        owed = min(unpaid, 0 if debt is None else debt.amount)  # The issuer may have paid the rest since.
        dues.is_pending |= owed < unpaid and books.holding(asset, account).total > 0
        dues.assets[action.terms.money] += proceeds - owed
        dues.debts[debt_id] += owed
    return Dues(+dues.assets, +dues.debts, dues.is_pending)


def with_claim(row: OfferingRow, campaign: CampaignRow, stake: Subscription, share: int) -> Subscription:
    """Return an investor's subscription with a claim to ``share`` of a campaign's unreleased money.

    In return, the investor must give back the same proportion of its securities as is unreleased.

    The securities are rounded to the nearest unit, or the buyer of a single share could keep it for its upfront part.
    """
    stakes = campaign.stakes(row)
    return replace(stake, withheld=share, unreturned=(2 * stake.awarded * campaign.rest(row) + stakes) // (2 * stakes))


def repay(
    books: Books,
    block: BlockContext,
    identifier: bytes,
    row: OfferingRow,
    campaign: CampaignRow,
    stake: Subscription,
    operation: int,
) -> tuple[CampaignRow, Subscription]:
    """Repay an investor's withheld money, in proportion to the securities that it can return.

    Return the updated campaign and subscription, which the caller stores.

    Money that the investor has received for the securities, as in a takeover, is set off and goes to the issuer. If it
    covers the claim, the investor delivers nothing. A partial repayment always covers whole allotted units. The
    investor delivers the difference between its dues before and after, so several partial repayments add up to one full
    repayment.

    A scheduled task (``operation`` 0) sets money off only if securities are delivered too, which shows that the
    investor got the money. Otherwise a founder could buy the securities, take them over at any price, and so pay
    itself.
    """
    terms, account, spot, units = row.terms, stake.account, spot_of(identifier), stake.unreturned
    dues = due_back(books, row, stake, units)
    if dues.is_pending:
        return campaign, stake
    received = min(dues.assets.pop(terms.money, 0), stake.withheld)
    if received == stake.withheld:
        dues = Dues()
    if received and not (operation or dues.assets or dues.debts):
        return campaign, stake
    usable: dict[bytes, int] = {}
    for asset in dues.assets:
        if account == campaign.lead_account:
            free_all(books, block, asset, account, lead_spot_of(identifier), operation)
        usable[asset] = disposable(books, block, asset, account) - reserved_for_debts(books, block, account, asset)
    kept = units - min([units, *(units * max(0, usable[asset]) // due for asset, due in dues.assets.items())])
    part = Fraction(units - kept, units) if kept else Fraction(1)
    returned = due_back(books, row, stake, units, kept).assets if kept else dues.assets
    deliveries = {asset: returned[asset] for asset in usable if returned[asset]}
    settled, set_off = floor(stake.withheld * part), floor(received * part)
    if not settled or any(amount > usable[asset] for asset, amount in deliveries.items()):
        return campaign, stake
    for debt_id, owed in dues.debts.items():
        reduce(books, debt_id, listed(books, debt_id), ceil(owed * part))
    for asset, amount in deliveries.items():
        move(books, block, Movement(asset, account, FREE_SPOT, terms.by, spot, amount, Cause.SETTLEMENT, operation))
        free(books, block, asset, terms.by, spot, amount, operation)
    if repaid := settled - set_off:
        move(
            books, block, Movement(terms.money, terms.by, spot, account, FREE_SPOT, repaid, Cause.SETTLEMENT, operation)
        )
    free(books, block, terms.money, terms.by, spot, set_off, operation)
    stake = replace(stake, repaid=stake.repaid + repaid, withheld=stake.withheld - settled, unreturned=kept)
    return replace(campaign, waived=campaign.waived + set_off), stake
