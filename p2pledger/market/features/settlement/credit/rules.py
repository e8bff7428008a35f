"""The rules that set limits, and commit, reserve and release units. ``usage.py`` applies them to trades."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.limits import LimitRow, limit_key, limit_prefix
from p2pledger.market.conditions.parties import has_role, holder_of
from p2pledger.market.conditions.venues import require_on
from p2pledger.market.features.settlement.credit.commitments import Position, open_position, return_unused
from p2pledger.market.features.settlement.rows import AffirmationRow, affirmation_key
from p2pledger.market.holdings.flags import AccountFlag, set_account_flag
from p2pledger.market.reading.indexes import request_indexing
from p2pledger.market.rule import BlockContext, Refused, Rule, require_account, require_amount, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.credit import CommitUnits, EndLimit, LimitKind, ReleaseUnits, ReserveUnits, SetLimit
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.amounts import amount_text


def _require_grantor(books: Books, kind: LimitKind, grantor: bytes, account: bytes) -> None:
    if kind is LimitKind.TRUST:
        if grantor != account:
            raise Refused(Reason.NOT_PERMITTED, "an account sets its own trust limits")
    elif grantor == account:
        raise Refused(Reason.SAME_ACCOUNT)
    elif kind is LimitKind.VENUE and not has_role(books, grantor, Role.VENUE):
        raise Refused(Reason.NOT_PERMITTED, "only venues set venue limits")
    elif kind is LimitKind.CREDIT and not any(has_role(books, grantor, role) for role in (Role.BROKER, Role.BANK)):
        raise Refused(Reason.NOT_PERMITTED, "only brokers and banks give credit lines")


class SetLimitRule:
    """Sets or changes a limit. A limit below the current usage blocks new trades, and leaves open ones alone.

    who may     a broker or bank, for a credit line; a venue, for a venue limit; anybody, for a counterparty limit; an
                account, for its own trust limit
    signed by   grantor; for a new credit line also account
    needs       an existing account and asset; no credit line of another grantor that is active or in use
    changes     the limit, for trades that are agreed after it
    refuses     unknown_account, unknown_asset, not_permitted, same_account, already_registered
    """

    def must_sign(self, books: Books, operation: SetLimit) -> Iterator[bytes]:
        yield operation.grantor
        if operation.kind is LimitKind.CREDIT:
            row = books.row(LimitRow, limit_key(operation.kind, operation.account, operation.asset, operation.grantor))
            if row is None or not row.is_active or row.grantor != operation.grantor:
                yield operation.account

    def execute(self, books: Books, operation: SetLimit, block: BlockContext) -> None:
        kind, grantor, account, asset = operation.kind, operation.grantor, operation.account, operation.asset
        require_account(books, account)
        require_asset(books, asset)
        permissions.require(books, block, grantor, operation.code, asset=asset, amount=operation.limit)
        _require_grantor(books, kind, grantor, account)
        key = limit_key(kind, account, asset, grantor)
        row = books.row(LimitRow, key)
        if row is None or row.grantor != grantor:
            if row is not None and (row.is_active or row.used):
                raise Refused(Reason.ALREADY_REGISTERED, "another grantor's credit line is active or in use")
            row = LimitRow(grantor)
            request_indexing(books, block, LimitRow.table)
        books.put(LimitRow, key, replace(row, is_active=True, limit=operation.limit))
        if kind is LimitKind.TRUST:
            set_account_flag(books, account, AccountFlag.TRUST_LIMITED, True)


class EndLimitRule:
    """Ends a limit. Its figures stay readable, and open trades still release their usage.

    who may     the grantor; the customer of a credit line that no trade uses
    signed by   by
    needs       an active limit
    changes     the limit no longer counts new trades
    refuses     not_permitted, unknown_limit
    """

    def must_sign(self, books: Books, operation: EndLimit) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: EndLimit, block: BlockContext) -> None:
        kind, by, account = operation.kind, operation.by, operation.account
        permissions.require(books, block, by, operation.code)
        key = limit_key(kind, account, operation.asset, by)
        row = books.row(LimitRow, key)
        if row is None or not row.is_active or by not in (row.grantor, account):
            raise Refused(Reason.UNKNOWN_LIMIT)
        if by != row.grantor and row.used:
            raise Refused(Reason.NOT_PERMITTED, "only its grantor ends a credit line that is in use")
        books.put(LimitRow, key, replace(row, is_active=False))
        if kind is LimitKind.TRUST:
            has_more = any(other.is_active for _, other in books.rows(LimitRow, limit_prefix(kind, account)))
            set_account_flag(books, account, AccountFlag.TRUST_LIMITED, has_more)


def _require_position(books: Books, block: BlockContext, by: bytes, operation: CommitUnits | ReserveUnits) -> Position:
    account, venue, asset = operation.account, operation.venue, operation.asset
    require_amount(operation.amount)
    if account == venue:
        raise Refused(Reason.SAME_ACCOUNT)
    require_account(books, account)
    require_account(books, venue)
    kind = require_asset(books, asset).kind
    permissions.require(books, block, by, operation.code, asset=asset, amount=operation.amount)
    if not has_role(books, venue, Role.VENUE):
        raise Refused(Reason.NOT_PERMITTED, "units are set aside for venues only")
    if kind is AssetKind.SECURITY:
        require_on(books, asset, holder_of(books, venue))
    return Position(account, asset, venue)


class CommitUnitsRule:
    """Commits units to a venue until the end of the day, or adds to a commitment.

    who may     any account owner
    signed by   account
    needs       a venue, enabled for the asset if that is a security; enough free units
    changes     the units move from free to committed; the venue's trades use them without an affirmation, and use no
                other units of this holding; the release at the end of the day is scheduled
    refuses     zero_amount, same_account, unknown_account, unknown_asset, not_permitted, venue_off, unknown_calendar,
                insufficient_free, the guards
    """

    def must_sign(self, books: Books, operation: CommitUnits) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: CommitUnits, block: BlockContext) -> None:
        position = _require_position(books, block, operation.account, operation)
        row = open_position(books, block, position, operation.calendar, operation.code)
        position.set_aside(books, block, row, operation.amount, operation.code)
        position.write(books, replace(row, is_capped=True))


class ReserveUnitsRule:
    """Reserves units for a venue's next trades. Until the day ends, only a regulatory order can take them.

    who may     a venue to which the account has committed units, or which it has authorised
    signed by   venue
    needs       enough unused committed units, or enough free units if none are committed
    changes     the reserved part of the position; free units move to committed
    refuses     zero_amount, same_account, unknown_account, unknown_asset, not_permitted, venue_off, unknown_calendar,
                over_limit, insufficient_free, the guards
    """

    def must_sign(self, books: Books, operation: ReserveUnits) -> Iterator[bytes]:
        yield operation.venue

    def execute(self, books: Books, operation: ReserveUnits, block: BlockContext) -> None:
        account, asset, code = operation.account, operation.asset, operation.code
        position = _require_position(books, block, operation.venue, operation)
        row = open_position(books, block, position, operation.calendar, code)
        if not row.is_capped and books.row(AffirmationRow, affirmation_key(operation.venue, account)) is None:
            raise Refused(Reason.NOT_PERMITTED, "the account has not authorised the venue")
        needed = row.used + row.reserved + operation.amount
        missing = needed - position.units(books, row)
        if missing > 0:
            if row.is_capped:
                raise Refused(Reason.OVER_LIMIT, f"committed position in {asset_text(asset)}")
            position.set_aside(books, block, row, missing, code)
        # Units that were frozen after they were set aside cannot be promised: try what settlement will do.
        mark = books.savepoint()
        position.give_back(books, block, row, needed, code)
        position.set_aside(books, block, row, needed, code)
        books.roll_back_to(mark)
        position.write(books, replace(row, reserved=row.reserved + operation.amount))


class ReleaseUnitsRule:
    """Releases unused committed units or a reservation. Units of open trades stay committed.

    who may     the account, for unused units; the venue, for its reservation
    signed by   by
    needs       a position whose day has not ended; enough unused or reserved units
    changes     units released by the account become free, and without an amount its commitment ends; units released by
                the venue become unused if the account committed them, and otherwise free
    refuses     not_permitted, unknown_limit, insufficient_encumbered
    """

    def must_sign(self, books: Books, operation: ReleaseUnits) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: ReleaseUnits, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        if operation.by not in (operation.account, operation.venue):
            raise Refused(Reason.NOT_PERMITTED, "only the account and the venue release a position")
        position = Position(operation.account, operation.asset, operation.venue)
        row = position.read(books)
        if row is None or block.time_ms >= row.ends_ms:
            raise Refused(Reason.UNKNOWN_LIMIT)
        is_authorised = books.row(AffirmationRow, affirmation_key(operation.venue, operation.account)) is not None
        is_reservation = operation.by == operation.venue or not (is_authorised or row.is_consent(block))
        most = row.reserved if is_reservation else position.unused(books, row)
        if operation.amount > most:
            there = amount_text(most, require_asset(books, operation.asset).decimals)
            raise Refused(Reason.INSUFFICIENT_ENCUMBERED, f"{there} are {'reserved' if is_reservation else 'unused'}")
        if is_reservation:
            row = replace(row, reserved=most - (operation.amount or most))
        elif operation.amount:
            position.give_back(books, block, row, operation.amount, operation.code)
        elif row.reserved and not is_authorised and block.has(Gate.REVOKED_AUTHORITY_ENDS):
            position.give_back(books, block, row, most, operation.code)  # The reservation rests on the commitment.
        else:
            row = replace(row, is_capped=False)
        return_unused(books, block, position, row, operation.code)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {
        SetLimit: SetLimitRule(),
        EndLimit: EndLimitRule(),
        CommitUnits: CommitUnitsRule(),
        ReserveUnits: ReserveUnitsRule(),
        ReleaseUnits: ReleaseUnitsRule(),
    }
)
