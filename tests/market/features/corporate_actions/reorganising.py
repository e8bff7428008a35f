"""Terms of every kind of reorganisation of ``SHARE``, and helpers that carry them out in a ``World``."""

from dataclasses import replace
from decimal import Decimal

from p2pledger.market.conditions.corporate_actions import ActionStatus, require_action
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step, require_reorganisation
from p2pledger.market.sweep import next_work_ms
from p2pledger.primitives.chain.transactions import Define, Issue
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, Outturn
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from p2pledger.primitives.names import AssetKind, asset_id
from tests.market.market_world import CASH, DAY_MS, SHARE, account

NEW_SHARE = asset_id("US5949181045@CSDC")


def price(text):
    return int(Decimal(text) * 10**8)


def outturn(asset, new, old=1, fraction_price=0, option=1):
    return Outturn(asset, price(new), old, price(fraction_price), option)


def terms_of(kind, *outturns, asset=SHARE, by="issuer", **more):
    """Terms without a date or salt: ``announce`` adds them. The money is ``CASH`` if a price needs one."""
    has_price = more.get("price") or any(each.fraction_price for each in outturns)
    return AnnounceReorganisation(
        account(by), bytes(16), kind, asset, 0, outturns, money=CASH if has_price else b"", **more
    )


MANDATORY = {
    "split": terms_of(Kind.SPLIT, outturn(SHARE, 2)),
    "reverse_split": terms_of(Kind.SPLIT, outturn(SHARE, 1, 7, "6.24")),
    "stock_dividend": terms_of(Kind.STOCK_DIVIDEND, outturn(SHARE, 1, 9, 3)),
    "spin_off": terms_of(Kind.SPIN_OFF, outturn(NEW_SHARE, 2, 7, 5)),
    "merger": terms_of(Kind.MERGER, outturn(NEW_SHARE, 3, 7, 5), outturn(CASH, "1.25")),
    "cash_merger": terms_of(Kind.MERGER, outturn(CASH, "2.5")),
    "partial_call": terms_of(Kind.PARTIAL_CALL, outturn(CASH, "1.03"), units=601),
    "forced_conversion": terms_of(Kind.CONVERSION, outturn(NEW_SHARE, 1, 3, 4), default=1),
    "lapse_of_rights": terms_of(Kind.EXERCISE, outturn(NEW_SHARE, 25, 29), price=price("0.07")),
}
VOLUNTARY = {
    "tender": terms_of(Kind.TENDER, outturn(CASH, "2.75"), units=500),
    "conversion": terms_of(Kind.CONVERSION, outturn(NEW_SHARE, 1, 3, 4)),
}


def with_outturns(world):
    """Give the issuer enough cash and ``NEW_SHARE``, from which the ledger draws the funding."""
    issuer = account("issuer")
    world.do(Define(NEW_SHARE, int(AssetKind.SECURITY), 0, issuer, "Share of the successor"), "csdc", "issuer")
    world.do([Issue(NEW_SHARE, issuer, 1_000_000), Issue(CASH, issuer, 10_000_000)], "issuer", "icbc")
    return world


def dated(world, terms, days=0):
    return replace(terms, salt=world.height.to_bytes(16, "little"), record_day=world.now_ms // DAY_MS + days)


def announce(world, terms, days=0, signers=("issuer", "csdc")):
    """Announce with the record date so many days from today. Return the final terms."""
    terms = dated(world, terms, days)
    world.do(terms, *signers)
    return terms


def carry_out(world, terms, until=Step.ENDED):
    """Make blocks as an idle network does, until the reorganisation has reached a step. Return its row."""
    while (row := require_reorganisation(world.books, terms.id)).step < until:
        world.wait_until(max(next_work_ms(world.version), world.now_ms + 1))
    return row


def reorganise(world, terms):
    """Announce for today, and carry it out, which takes until midnight. It must take effect."""
    terms = announce(world, terms)
    assert carry_out(world, terms).lapsed == ""
    assert require_action(world.books, terms.id).status is ActionStatus.PAID
    return terms
