"""The view ``expected_terms``: the price that an operation on an existing record would pay now."""

from __future__ import annotations

from fractions import Fraction
from math import ceil

from p2pledger.market.features.cap_table.grants import open_grant
from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.market.features.repo.cover import Prices
from p2pledger.market.features.repo.rows import AgreementRow, RepoRow
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.rule import Refused
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX, Fields, encode
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.cap_table import ExerciseOptions
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.market.repos import Adjusted, OpenRepo, RepriceRepo, SubstituteRepo, agreement_id
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.amendments import MAX_QUERY_BYTES, ExpectedTerms


def expected_terms(read: Reading, fields: Fields) -> ExpectedTerms:
    """Return a ``take_offer`` with its totals, an ``exercise_options`` with its price, or a repo with its amounts."""
    match operation := decode_operation(fields.binary("operation", most=MAX_QUERY_BYTES)):
        case TakeOffer():
            stated = _with_totals(read, operation)
            is_in_force = stated.min_rules_version() <= read.block.rules_version
            return ExpectedTerms(encode((stated if is_in_force else operation).values()))
        case ExerciseOptions():
            return ExpectedTerms(encode(_with_price(read, operation).values()))
        case OpenRepo():
            return ExpectedTerms(encode(_with_cash(read, operation).values()))
        case SubstituteRepo():
            return ExpectedTerms(encode(_with_units(read, operation).values()))
        case RepriceRepo():
            is_in_force = read.block.has(Gate.GUARDED_AMENDMENTS)
            return ExpectedTerms(encode((_with_result(read, operation) if is_in_force else operation).values()))
    raise NoView("bad_arguments", "this operation has no expected terms")


def _with_totals(read: Reading, take: TakeOffer) -> TakeOffer:
    """Whoever knows an offer's identifier may read it."""
    if (row := read.books.row(OfferRow, take.offer)) is None:
        raise NoView("unknown_offer", "there is no such offer")
    pays, gets = (min(amount * take.lots, U64_MAX) for amount in (row.takes_amount, row.gives_amount))
    return replace(take, pays=row.takes, pays_amount=pays, gets=row.gives, gets_amount=gets)


def _with_price(read: Reading, exercise: ExerciseOptions) -> ExerciseOptions:
    try:
        row = open_grant(read.books, exercise.asset, exercise.grant)
    except Refused:
        row = None
    if row is None or not read.scope.may_read(row.terms.holder, exercise.asset):
        raise NoView("unknown_grant", f"the share class has no open grant {exercise.grant} that you may read")
    return replace(exercise, price=row.price)


def _with_cash(read: Reading, repo: OpenRepo) -> OpenRepo:
    price = _collateral_price(read, agreement_id(repo.seller, repo.buyer, repo.money), repo.asset, is_new=True)
    return replace(repo, cash=_in_range(int(repo.units * price)))


def _with_units(read: Reading, substitution: SubstituteRepo) -> SubstituteRepo:
    row = _readable_repo(read, substitution.repo)
    price = _collateral_price(read, row.agreement, substitution.asset, is_new=False)
    return replace(substitution, units=_in_range(ceil(row.cash / price)))


def _with_result(read: Reading, repricing: RepriceRepo) -> RepriceRepo:
    row = _readable_repo(read, repricing.repo)
    if repricing.adjust is Adjusted.COLLATERAL:
        price = _collateral_price(read, row.agreement, row.asset, is_new=False)
        return replace(repricing, asset=row.asset, amount=_in_range(ceil(row.cash / price)))
    agreement = read.books.row(AgreementRow, AgreementRow.key(row.agreement))
    try:
        cash = Prices(read.books, read.block, agreement.terms).worth_of(row) if agreement else 0
    except Refused as refusal:
        raise NoView("no_price", f"there is no usable price: {refusal.rule}") from None
    return replace(repricing, asset=row.money, amount=_in_range(cash))


def _readable_repo(read: Reading, identifier: bytes) -> RepoRow:
    row = read.books.row(RepoRow, RepoRow.key(identifier))
    if row is None or not read.scope.may_read_any((row.seller, row.buyer)):
        raise NoView("no_price", "there is no such repo that you may read")
    return row


def _collateral_price(read: Reading, agreement: bytes, asset: bytes, *, is_new: bool) -> Fraction:
    """Return today's price of a smallest unit, less its haircut."""
    row = read.books.row(AgreementRow, AgreementRow.key(agreement))
    if row is None or not read.scope.may_read_any((row.terms.by, row.terms.other)):
        raise NoView("no_price", "the two have no master agreement in this money that you may read")
    if all(each.asset != asset for each in row.terms.eligible):
        raise NoView("no_price", f"{asset_text(asset)} is not eligible under the master agreement")
    try:
        price = Prices(read.books, read.block, row.terms, is_new=is_new).of(asset)
    except Refused as refusal:
        raise NoView("no_price", f"there is no usable price: {refusal.rule or asset_text(asset)}") from None
    if not price:
        raise NoView("no_price", f"{asset_text(asset)} is worth nothing")
    return price


def _in_range(amount: int) -> int:
    """An amount of 0 would leave it open again."""
    return min(max(1, amount), U64_MAX)
