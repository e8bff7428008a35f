"""The present terms of every record that an operation amends, for execution and for the view ``amended_terms``."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from types import SimpleNamespace
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Party
from p2pledger.market.conditions.amendments import TermsReader, if_present
from p2pledger.market.conditions.calendars import CalendarRow, calendar_key
from p2pledger.market.conditions.certificates import class_of
from p2pledger.market.conditions.claims import Claim, HolderRules, topic_key
from p2pledger.market.conditions.corporate_actions import ActionRow
from p2pledger.market.conditions.instruments import Accreditation, InstrumentRow
from p2pledger.market.conditions.limits import LimitRow, limit_key
from p2pledger.market.conditions.markets import market_of, member_of, operator_of
from p2pledger.market.conditions.money import Money
from p2pledger.market.conditions.restrictions import restriction_of
from p2pledger.market.features.cap_table.classes import PoolRow, pool_key
from p2pledger.market.features.channels.rows import ChannelRow
from p2pledger.market.features.contracts.rows import ContractRow, MarginRow
from p2pledger.market.features.corporate_actions.bonds import BondRow
from p2pledger.market.features.exchange.rows import BookRow
from p2pledger.market.features.governance.amendments import CHANGE_TERMS, permission_terms, role_numbers
from p2pledger.market.features.instruments.face_values import FaceValueRow
from p2pledger.market.features.links.rules import Link, link_key
from p2pledger.market.features.recovery.rules import GuardiansChange, guardians_of
from p2pledger.market.features.repo.rows import AgreementRow
from p2pledger.market.features.restrictions.views import visible_founders
from p2pledger.market.features.settlement.fails.penalty_rows import Mandate, mandate_id
from p2pledger.market.features.settlement.legs.fees import visible_legs
from p2pledger.market.features.settlement.rows import InstructionRow, legs_of
from p2pledger.market.features.settlement.timing.settings import fail_rules_of
from p2pledger.market.features.settlement.trade.parts import PartialConsent
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.primitives.codec import Fields, decode
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import AnnounceAction, ServiceBond
from p2pledger.primitives.market.calendars import SetCalendar
from p2pledger.primitives.market.cap_table import SetOptionPool, SetShareClass
from p2pledger.primitives.market.channels import OpenChannel
from p2pledger.primitives.market.contracts import AgreeMargin
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.face_values import SetFaceValue
from p2pledger.primitives.market.fails import AllowPartial, AuthorisePenalties, SetFailRules
from p2pledger.primitives.market.instructions import MAX_CORRECTED_LEGS, CorrectInstruction
from p2pledger.primitives.market.instruments import Accredit, Describe, SetHolderRules
from p2pledger.primitives.market.links import AgreeLink
from p2pledger.primitives.market.money import AuthoriseMoney, LockedTrades, Quarantine
from p2pledger.primitives.market.netting import JoinMarket, SetNetting
from p2pledger.primitives.market.parties import IssueClaim, RegisterParty, SetPermission
from p2pledger.primitives.market.recovery import SetRecovery
from p2pledger.primitives.market.repos import AgreeRepoTerms, agreement_id
from p2pledger.primitives.market.restrictions import RestrictTransfers
from p2pledger.primitives.market.trading import BookPhase, SetBook, book_id
from p2pledger.primitives.names import object_id
from p2pledger.primitives.responses.amendments import MAX_QUERY_BYTES, AmendedTerms
from p2pledger.primitives.schema.amendments import encode_terms, key_fields
from p2pledger.primitives.schema.fields import Blob, Number, Switch
from p2pledger.primitives.schema.schemas import read_fields

# The terms ------------------------------------------------------------------------------------------------------------


def _terms_in(row: Any) -> Sequence[object]:
    return () if row is None else (row.terms,)


def _party(books: Books, party: bytes) -> Sequence[object]:
    if (row := books.row(Party, party)) is None:
        return ()
    return (SimpleNamespace(name=row.name, lei=row.lei, country=row.country, roles=role_numbers(row.roles)),)


def _guardians(books: Books, account: bytes) -> Sequence[object]:
    """A pending change may be a thief's, and an amendment drops it. So neither version's terms are kept unseen."""
    in_force, pending = guardians_of(books, account), books.row(GuardiansChange, GuardiansChange.key(account))
    return (in_force, *if_present(pending)) if in_force.guardians else if_present(pending)


def _quarantine(books: Books, asset: bytes) -> Sequence[object]:
    if (row := books.row(Money, asset)) is None or not row.quarantined_ms:
        return ()
    return (SimpleNamespace(locked_trades=LockedTrades.HOLD if row.holds_locked else LockedTrades.SETTLE),)


def _link(books: Books, source: bytes, target: bytes, instrument: bytes) -> Sequence[object]:
    row = books.row(Link, link_key(source, target, instrument))
    return (row,) if row is not None and row.is_open else ()


def _action(books: Books, by: bytes, salt: bytes) -> Sequence[object]:
    return _terms_in(books.row(ActionRow, ActionRow.key(object_id(AnnounceAction.code, by, salt))))


def _bond(books: Books, asset: bytes) -> Sequence[object]:
    """After an uneven split the terms apply to a fraction, which ``per`` cannot state."""
    if (row := books.row(BondRow, BondRow.key(asset))) is None:
        return ()
    return (row.terms, replace(row.terms, per=0)) if row.divisor > 1 else (row.terms,)


def _margin(books: Books, contract: bytes) -> Sequence[object]:
    """The outturns of eligible assets count as collateral too, until the agreement is amended."""
    if (row := books.row(MarginRow, MarginRow.key(contract))) is None:
        return ()
    return (row.terms, replace(row.terms, eligible=row.eligible)) if row.received else (row.terms,)


def _membership(books: Books, account: bytes, name: str) -> Sequence[object]:
    if (market := market_of(books, name)) is None or (member := member_of(books, market, account)) is None:
        return ()
    return (JoinMarket(account, name, market.money, member.cap, market.terms),)


def _consent(books: Books, account: bytes, instruction: bytes, asset: bytes) -> Sequence[object]:
    row = books.row(InstructionRow, instruction) if instruction else None
    scope = row.pair if row is not None and not row.is_principal else instruction or asset
    return if_present(books.row(PartialConsent, PartialConsent.key(account, scope)))


def _instruction(books: Books, identifier: bytes) -> Sequence[object]:
    if (row := books.row(InstructionRow, identifier)) is None:
        return ()
    legs = legs_of(books, identifier) if row.leg_count <= MAX_CORRECTED_LEGS else ()
    days = {"trade_day": row.trade_day, "settle_day": row.settle_day}
    return (SimpleNamespace(reference=row.reference, **days, calendar=row.calendar, legs=legs),)


def _book(books: Books, venue: bytes, symbol: str) -> Sequence[object]:
    row = books.row(BookRow, BookRow.key(book_id(venue, symbol)))
    return () if row is None or row.phase is BookPhase.DELISTED else (row,)


def _restrictions(books: Books, asset: bytes) -> Sequence[object]:
    """An amendment counts the issuable shares anew, so keeping a limit that is partly used would raise it."""
    if (row := restriction_of(books, asset)) is None:
        return ()
    terms = replace(row.terms, replaces=row.version)
    return (terms, replace(terms, issuable=0)) if row.delivered else (terms,)


def _repo_terms(books: Books, by: bytes, other: bytes, money: bytes) -> Sequence[object]:
    return _terms_in(books.row(AgreementRow, AgreementRow.key(agreement_id(by, other, money))))


def _claim(books: Books, issuer: bytes, subject: bytes, topic: str) -> Sequence[object]:
    return if_present(books.row(Claim, subject + topic_key(topic) + issuer))


def _limit(books: Books, grantor: bytes, account: bytes, kind: LimitKind, asset: bytes) -> Sequence[object]:
    row = books.row(LimitRow, limit_key(kind, account, asset, grantor))
    return (row,) if row is not None and row.is_active and row.grantor == grantor else ()


def _mandate(books: Books, account: bytes, calendar: str, money: bytes) -> Sequence[object]:
    """A penalty gives its debtor a row without a limit, which must not count as a change."""
    row = books.row(Mandate, Mandate.key(mandate_id(account, calendar, money)))
    return (row,) if row is not None and row.daily_limit else ()


def _option_pool(books: Books, asset: bytes, name: str) -> Sequence[object]:
    if (share := class_of(books, asset)) is None:
        return ()
    row = books.row(PoolRow, pool_key(share.company, name))
    return (row.terms,) if row is not None and row.terms.asset == asset else ()


PRESENT_TERMS: Final[Mapping[type[Any], TermsReader]] = {
    Accredit: lambda books, issuer: if_present(books.row(Accreditation, issuer)),
    AgreeLink: _link,
    AgreeMargin: _margin,
    AgreeRepoTerms: _repo_terms,
    AllowPartial: _consent,
    AnnounceAction: _action,
    AuthoriseMoney: lambda books, asset: if_present(books.row(Money, asset)),
    AuthorisePenalties: _mandate,
    CorrectInstruction: _instruction,
    Describe: lambda books, asset: if_present(books.row(InstrumentRow, asset)),
    IssueClaim: _claim,
    JoinMarket: _membership,
    OpenChannel: lambda books, owner, name: if_present(books.row(ChannelRow, ChannelRow.key(owner, name.encode()))),
    Quarantine: _quarantine,
    RegisterParty: _party,
    RestrictTransfers: _restrictions,
    ServiceBond: _bond,
    SetBook: _book,
    SetCalendar: lambda books, name: if_present(books.row(CalendarRow, calendar_key(name))),
    SetFaceValue: lambda books, asset: if_present(books.row(FaceValueRow, FaceValueRow.key(asset))),
    SetFailRules: lambda books, calendar: if_present(fail_rules_of(books, calendar)),
    SetHolderRules: lambda books, asset: if_present(books.row(HolderRules, asset)),
    SetLimit: _limit,
    SetNetting: lambda books, market: if_present(market_of(books, market)),
    SetOptionPool: _option_pool,
    SetPermission: permission_terms,
    SetRecovery: _guardians,
    SetShareClass: lambda books, asset: _terms_in(class_of(books, asset)),
    **CHANGE_TERMS,
}
"""The reader of each amending operation and governance change. Its results are part of the rules."""

# Who may read them ----------------------------------------------------------------------------------------------------


def _reads_party(read: Reading, party: bytes) -> object:
    """A guest gets only the name and roles of another party, unless it has stated the terms as that party's sponsor."""
    row = read.scope.books.row(Party, party)
    return row is None or read.scope.may_read_row(Party.table, party) or read.scope.signs_for(row.sponsor)


def _reads_restrictions(read: Reading, asset: bytes) -> object:
    row = restriction_of(read.books, asset)
    return row is None or visible_founders(read, row) == row.terms.founders


def _reads_instruction(read: Reading, identifier: bytes) -> object:
    books, row = read.books, read.books.row(InstructionRow, identifier)
    if row is None or not read.scope.may_read(row.by):
        return False
    is_large = row.leg_count > MAX_CORRECTED_LEGS
    return is_large or len(visible_legs(read.scope, books, identifier, row)) == len(legs_of(books, identifier))


def _reads_margin(read: Reading, contract: bytes) -> object:
    row = read.books.row(ContractRow, ContractRow.key(contract))
    return read.scope.may_read_any(() if row is None else (row.terms.by, row.terms.other))


def _reads_bond(read: Reading, asset: bytes) -> object:
    row = read.books.row(BondRow, BondRow.key(asset))
    return row is None or read.scope.may_read(row.terms.by) or read.scope.may_read_asset(asset)


def _reads_membership(read: Reading, account: bytes, name: str) -> object:
    market = market_of(read.books, name)
    return read.scope.may_read_any((account,) if market is None else (account, operator_of(read.books, market)))


def _reads_share_class(read: Reading, asset: bytes, *_: object) -> object:
    row = class_of(read.books, asset)
    return row is None or read.scope.may_read(row.company, asset)


def _reads_account(read: Reading, account: bytes, *_: object) -> object:
    return read.scope.may_read(account)


def _reads_either_account(read: Reading, one: bytes, other: bytes, *_: object) -> object:
    return read.scope.may_read_any((one, other))


def _is_member(read: Reading, *_: object) -> object:
    return not read.scope.is_guest


def _is_anybody(read: Reading, *_: object) -> object:
    return True


_MAY_READ: Final[Mapping[type[Any], Callable[..., object]]] = {
    AgreeMargin: _reads_margin,
    CorrectInstruction: _reads_instruction,
    JoinMarket: _reads_membership,
    RegisterParty: _reads_party,
    RestrictTransfers: _reads_restrictions,
    ServiceBond: _reads_bond,
    **dict.fromkeys((SetOptionPool, SetShareClass), _reads_share_class),
    **dict.fromkeys((AllowPartial, AnnounceAction, AuthorisePenalties, OpenChannel, SetRecovery), _reads_account),
    **dict.fromkeys((AgreeRepoTerms, IssueClaim, SetLimit), _reads_either_account),
    **dict.fromkeys((Accredit, AgreeLink, SetHolderRules, SetNetting, SetPermission, *CHANGE_TERMS), _is_member),
    **dict.fromkeys(
        (AuthoriseMoney, Describe, Quarantine, SetBook, SetCalendar, SetFaceValue, SetFailRules), _is_anybody
    ),
}
"""(read, the fields of the key): whether the reader may know a record's terms, as in the views that show them."""
ARGUMENTS: Final = (Switch("is_change"), Number("code"), Blob("key", 1, MAX_QUERY_BYTES))
_BY_CODE: Final = {(kind in CHANGE_TERMS, kind.code): kind for kind in PRESENT_TERMS}


def amended_terms(read: Reading, fields: Fields) -> AmendedTerms:
    """Return the present terms of the record that an operation or a governance change would amend."""
    kind = _BY_CODE.get((fields.boolean("is_change"), fields.integer("code")))
    if kind is None:
        raise NoView("bad_arguments", "this is not the code of an amendment")
    schema = key_fields(kind)
    values = decode(fields.binary("key", most=MAX_QUERY_BYTES), limit_bytes=MAX_QUERY_BYTES, what="key")
    key = read_fields(schema, Fields(values, what="key", count=len(schema)))
    if not _MAY_READ[kind](read, *key):
        raise read.scope.refusal("the present terms")
    return AmendedTerms(encode_terms(kind, PRESENT_TERMS[kind](Books(read.version), *key)))
