"""The rules of a drag-along: a funded bid for all shares, which binds every holder once the majority has consented.

The deciding consent announces a merger for cash (``features/corporate_actions/``). That
converts every position at one price, in pages and without a signature. The buyer then gets as many new shares
(``following.py``). Consenting shares are reserved, so that none consents twice.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import holders, permissions
from p2pledger.market.conditions.certificates import class_of
from p2pledger.market.conditions.held import disposable
from p2pledger.market.conditions.instruments import circulating
from p2pledger.market.conditions.parties import accounts_of, holder_of
from p2pledger.market.conditions.restrictions import (
    RestrictionRow,
    put_restriction,
    require_floor,
    require_no_takeover,
    require_restriction,
)
from p2pledger.market.features.cap_table.reorganisation import NOTICE_DAYS
from p2pledger.market.features.corporate_actions.reorganisation_rules import announce_reorganisation
from p2pledger.market.features.corporate_actions.servicing import withdraw_involved
from p2pledger.market.features.restrictions.rows import (
    FIRST,
    LAST,
    Outcome,
    Participant,
    Phase,
    SaleRow,
    ending,
    join,
    participants,
    put_sale,
    spot_of,
    value_of,
)
from p2pledger.market.features.restrictions.sales import (
    SignedBy,
    own_shares,
    require_new,
    require_open,
    require_unlocked,
)
from p2pledger.market.holdings.buckets import Spot
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, require_amount, require_no_overflow
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, Outturn, ReorganisationKind
from p2pledger.primitives.market.restrictions import ConsentToDrag, ProposeDrag
from p2pledger.primitives.market.trading import Side
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.primitives.text.rates import BILLION, NO_RATE


def shares_needed(books: Books, restriction: RestrictionRow) -> int:
    """Return the shares that must consent. Those in the company's accounts are not outstanding."""
    asset = restriction.terms.asset
    treasury = {restriction.company, *accounts_of(books, restriction.company)}
    shares = circulating(books, asset) - sum(own_shares(books, asset, each) for each in treasury)
    return -(-shares * (restriction.terms.drag_majority - NO_RATE) // BILLION)


def _options(books: Books, asset: bytes) -> int:
    """Return the outstanding options on a share."""
    return 0 if (row := class_of(books, asset)) is None else row.options


def _require_allowed(books: Books, block: BlockContext, restriction: RestrictionRow, row: SaleRow) -> None:
    """Validate a bid against the present terms."""
    if restriction.terms.drag_majority == NO_RATE:
        raise Refused(Reason.NO_SUCH_RIGHT, "no drag-along")
    require_floor(restriction, row.price if row.money == restriction.terms.money else 0)
    require_unlocked(block, restriction, is_founder=True)
    require_no_takeover(books, restriction)
    if circulating(books, row.asset) > row.quantity:
        raise Refused(Reason.BAD_SALE, "not funded: shares were issued after the bid")
    if block.has(Gate.ONE_COMMIT_POINT) and circulating(books, row.asset) + _options(books, row.asset) > row.quantity:
        raise Refused(Reason.BAD_SALE, "not funded: shares or options were added after the bid")
    buyer = holder_of(books, row.buyer)
    others = circulating(books, row.asset) - holders.sum_of(books, row.asset, buyer).amount
    holders.validate(books, block, row.asset, buyer, others, row.company)


class ProposeDragRule(SignedBy):
    """Bids for all shares of a company.

    who may     any account owner
    signed by   by
    needs       terms with a drag-along; at least the floor price; no lock-up; an expiry within 90 days; a buyer who may
                hold all shares, and has the price of all, including its own, the company's and those under option
    changes     the price moves from free to escrowed; a new drag-along, with its expiry scheduled
    refuses     unknown_asset, not_restricted, not_permitted, zero_amount, identifier_used, wrong_time, bad_sale,
                no_such_right, below_floor, locked_up, transfer_restricted, ineligible, holder_limit, overflow,
                insufficient_free, the guards
    """

    def execute(self, books: Books, operation: ProposeDrag, block: BlockContext) -> None:
        buyer, asset = operation.by, operation.asset
        restriction, quantity = require_restriction(books, asset), circulating(books, asset) + _options(books, asset)
        permissions.require(books, block, buyer, operation.code, asset=asset, amount=quantity)
        require_amount(quantity)
        require_no_overflow(0, quantity)
        require_new(books, block, operation)
        terms = restriction.company, asset, restriction.terms.money, quantity, operation.price
        row = SaleRow(holder_of(books, buyer), b"", buyer, *terms, Phase.HOLDERS_CONSENT, operation.expires_ms + 1)
        _require_allowed(books, block, restriction, row)
        participant = Participant(operation.id, buyer, Side.BUY, LAST, quantity)
        put_sale(books, operation.id, join(books, block, row, participant, operation.code))


class ConsentToDragRule(SignedBy):
    """Consents to a drag-along. The consent that completes the majority makes it binding.

    who may     each holder once, except the company
    signed by   by
    needs       an open drag-along that the present terms allow, and whose money covers all shares and options;
                free shares. For the deciding consent: each other action that reorganises the share or pays in it has
                a later record date than the merger, or ends before it and leaves the units as they are
    changes     these shares move from free to escrowed. With the majority: a merger for cash is announced for today,
                or with ten days' notice to the holders of options; the buyer's money is paid in for it; a
                scheduled task releases the consenting shares
    refuses     unknown_sale, wrong_sale_phase, not_permitted, not_restricted, no_such_right, below_floor, locked_up,
                transfer_restricted, bad_sale, ineligible, holder_limit, bad_action, the guards
    """

    def execute(self, books: Books, operation: ConsentToDrag, block: BlockContext) -> None:
        account, sale = operation.by, operation.sale
        row = require_open(books, block, operation, Phase.HOLDERS_CONSENT)
        restriction = require_restriction(books, row.asset)
        _require_allowed(books, block, restriction, row)
        if holder_of(books, account) == row.company:
            raise Refused(Reason.NO_SUCH_RIGHT, "the company's own shares have no vote")
        if not (shares := disposable(books, block, row.asset, account)):
            raise Refused(Reason.NO_SUCH_RIGHT, "the account has no free shares")
        row = join(books, block, row, Participant(sale, account, Side.SELL, FIRST, shares, shares), operation.code)
        if row.sellers_weight >= shares_needed(books, restriction):
            takeover = _announce_takeover(books, block, sale, row, operation.code)
            put_restriction(books, replace(restriction, takeover=(takeover,), funded=row.quantity))
            row = replace(ending(row, block, Outcome.AGREED), action=takeover.id)
        put_sale(books, sale, row)


def _announce_takeover(
    books: Books, block: BlockContext, identifier: bytes, row: SaleRow, operation: int
) -> AnnounceReorganisation:
    cash = (Outturn(row.money, row.price),)
    day = block.time_ms // DAY_MS + NOTICE_DAYS * bool(_options(books, row.asset))
    terms = AnnounceReorganisation(row.buyer, identifier[:16], ReorganisationKind.MERGER, row.asset, day, cash)
    # An action for a distant day must not block every drag.
    if not block.has(Gate.ONE_COMMIT_POINT):
        withdraw_involved(books, block, row.asset, operation)
    announce_reorganisation(books, block, terms, supersedes=block.has(Gate.ONE_COMMIT_POINT))
    reference, _ = next(participants(books, identifier, Side.BUY))
    route = row.buyer, spot_of(reference), row.buyer, Spot(Bucket.PAID_IN, terms.id)
    price = value_of(books, row, row.quantity, rounds_up=True)
    move(books, block, Movement(row.money, *route, price, Cause.OWNER, operation, Purpose(row, identifier)))
    return terms
