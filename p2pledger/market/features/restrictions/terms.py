"""The rules that set, amend and lift the restrictions of a share.

The company never acts alone, because a founder may hold its key. Nor do holders vote on an amendment: the company could
issue the votes. The investors name representatives instead, and the depository stands in if there are none.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Holding, Table, register_of
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.bonus_issues import pending_bonus
from p2pledger.market.conditions.corporate_actions import open_actions_of, require_action
from p2pledger.market.conditions.instruments import circulating, is_mirror, outstanding
from p2pledger.market.conditions.parties import holder_of, same_party
from p2pledger.market.conditions.pools import require_unpooled
from p2pledger.market.conditions.restrictions import (
    MAX_RESTRICTED,
    RestrictedShare,
    RestrictionRow,
    delete_restriction,
    put_restriction,
    require_no_takeover,
    require_restriction,
    restriction_of,
)
from p2pledger.market.conditions.segregation import is_segregated
from p2pledger.market.features.corporate_actions.bonds import BondRow
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.market.holdings.flags import AssetFlag, set_asset_flag
from p2pledger.market.rule import BlockContext, Refused, require_account, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.restrictions import LiftRestrictions, RestrictTransfers
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.rates import BILLION, NO_RATE

MAX_HOLDINGS: Final = 10_000
"""The limit on a share's holdings when its restrictions begin, since each of them is read."""


def _require(fits: object, what: str) -> None:
    if not fits:
        raise Refused(Reason.BAD_RESTRICTION, what)


class _ChangeOfTerms:
    def must_sign(self, books: Books, operation: RestrictTransfers | LiftRestrictions) -> Iterator[bytes]:
        yield operation.by
        yield from operation.approvers
        present = restriction_of(books, operation.asset)
        if present is None or not present.terms.representatives:
            if (register := books.register(register_of(operation.asset))) is None:
                raise Refused(Reason.UNKNOWN_REGISTER)
            yield register.depository

    def _require_consent(
        self, books: Books, operation: RestrictTransfers | LiftRestrictions, block: BlockContext
    ) -> RestrictionRow | None:
        """Return the present terms. Refuse unless the company and enough representatives signed for this version."""
        issuer = require_asset(books, operation.asset).issuer
        permissions.require(books, block, operation.by, operation.code, asset=operation.asset)
        if not same_party(books, operation.by, issuer):
            raise Refused(Reason.NOT_PERMITTED, "the company restricts its own shares")
        present = restriction_of(books, operation.asset)
        if (Table.ISSUER_SERVICES, RestrictionRow.key(operation.asset)) in books.written_keys():
            # The signers were determined by the terms before this transaction.
            raise Refused(Reason.BAD_RESTRICTION, "the terms have changed in this transaction")
        representatives, threshold = (present.terms.representatives, present.terms.threshold) if present else ((), 0)
        if not set(operation.approvers) <= set(representatives):
            raise Refused(Reason.CONSENT_MISSING, "an approver is no representative")
        if len(operation.approvers) < threshold:
            raise Refused(Reason.CONSENT_MISSING, f"{threshold} of the investors' representatives must approve")
        version = present.version if present else 0
        _require(operation.replaces == version, f"the present terms have version {version}")
        if present is not None:
            require_no_takeover(books, present)
        return present


class RestrictTransfersRule(_ChangeOfTerms):
    """Restricts a share, or amends its terms. Accepted sales keep the rights that they have.

    who may     the company, with the threshold of the present representatives; without any, with the depository
    signed by   by, then approvers, then the depository unless the present terms name representatives
    needs       the version of the present terms; a security and a money; representatives of different holders, none of
                them a founder or the company; for a tag-along, founders and a limit on issuable shares; for a
                drag-along, a floor price. At the beginning: no encumbered units, none in other registers, no announced
                redemption, and fewer than 4,096 restricted shares; from rules version 6 on, also no units in a program,
                and at most 10,000 holdings
    changes     the terms; the flag RESTRICTED
    refuses     (unknown_register), unknown_asset, not_permitted, consent_missing, wrong_money, unknown_account,
                bad_restriction (naming the term), transfer_restricted (during an agreed drag-along), asset_is_pooled
    """

    def execute(self, books: Books, operation: RestrictTransfers, block: BlockContext) -> None:
        asset, present = operation.asset, self._require_consent(books, operation, block)
        issuer = require_asset(books, asset).issuer
        company = holder_of(books, issuer)
        founders = tuple(sorted({holder_of(books, each) for each in operation.founders}))
        terms = replace(operation, founders=founders, approvers=())
        _require_sound(books, terms, company)
        if present is None:
            require_unpooled(books, asset, "transfer restrictions")
            _require_unattached(books, asset)
            if block.has(Gate.SEGREGATED_ASSETS):
                _require_unsegregated(books, block, asset)
            books.put(RestrictedShare, RestrictedShare.key(asset), RestrictedShare(issuer, block.time_ms))
            set_asset_flag(books, asset, AssetFlag.RESTRICTED, True)
        put_restriction(books, RestrictionRow(terms, company, operation.replaces + 1))


def _require_sound(books: Books, terms: RestrictTransfers, company: bytes) -> None:
    is_security = require_asset(books, terms.asset).kind is AssetKind.SECURITY
    _require(is_security and not is_mirror(books, terms.asset), "only a native security can be restricted")
    if require_asset(books, terms.money).kind is not AssetKind.MONEY:
        raise Refused(Reason.WRONG_MONEY)
    for account in (*terms.founders, *terms.representatives):
        require_account(books, account)
    _require(company not in terms.founders, "the company is no founder")
    holders, count = {holder_of(books, each) for each in terms.representatives}, len(terms.representatives)
    _require(holders.isdisjoint((company, *terms.founders)), "a founder or the company represents no investors")
    _require(len(holders) == count, "two representatives belong to one party")
    _require(bool(count) <= terms.threshold <= count, "the threshold is 1 to the number of representatives")
    _require(terms.founders or not terms.founders_locked_until_ms, "the founders' lock-up needs founders")
    _require(terms.founders or not terms.tag_along, "a tag-along needs founders")
    _require(terms.issuable or not terms.tag_along, "a tag-along needs a limit on issuable shares")
    if majority := terms.drag_majority - NO_RATE:
        _require(BILLION // 2 < majority <= BILLION, "a drag majority is above 50% and at most 100%")
        _require(terms.floor_price, "a drag-along needs a floor price")


def _require_unattached(books: Books, asset: bytes) -> None:
    """Refuse to restrict a share that has encumbered units or units in another register, or that is being redeemed.

    Restrictions would strand a secured party, or some units could escape them. Also refuse if the network has too many
    restricted shares.
    """
    if encumbered := next(books.rows(Encumbrance, asset), None):
        raise Refused(Reason.BAD_RESTRICTION, f"some shares are {encumbered[1].bucket.name.lower().replace('_', ' ')}")
    _require(outstanding(books, asset) == circulating(books, asset), "some shares are in another register")
    kinds = {require_action(books, each).terms.kind for each in open_actions_of(books, asset)}
    is_redeemed = ActionKind.REDEMPTION in kinds or require_asset(books, asset).flags & AssetFlag.MATURED
    _require(not is_redeemed and books.row(BondRow, BondRow.key(asset)) is None, "the security is being redeemed")
    _require(pending_bonus(books, asset) is None, "a bonus issue with an ex-date is announced")
    is_full = next(islice(books.rows(RestrictedShare), MAX_RESTRICTED - 1, None), None)
    _require(not is_full, f"a network has at most {MAX_RESTRICTED:,} restricted shares")


def _require_unsegregated(books: Books, block: BlockContext, asset: bytes) -> None:
    """Refuse restrictions that would strand shares in an account without keys, which cannot offer a sale."""
    for number, (key, _) in enumerate(books.rows(Holding, asset)):
        _require(number < MAX_HOLDINGS, f"the share has more than {MAX_HOLDINGS:,} holdings")
        _require(not is_segregated(books, block, key[16:]), f"program {key[16:24].hex()} holds some shares")


class LiftRestrictionsRule(_ChangeOfTerms):
    """Ends the restrictions of a share. Accepted sales go on.

    who may     the company, with the threshold of the representatives; without any, with the depository
    signed by   by, then approvers, then the depository unless the terms name representatives
    needs       the version of the present terms
    changes     the terms and the flag RESTRICTED are deleted
    refuses     (unknown_register), unknown_asset, not_restricted, not_permitted, consent_missing, bad_restriction,
                transfer_restricted (during an agreed drag-along)
    """

    def execute(self, books: Books, operation: LiftRestrictions, block: BlockContext) -> None:
        require_restriction(books, operation.asset)
        self._require_consent(books, operation, block)
        delete_restriction(books, operation.asset)
