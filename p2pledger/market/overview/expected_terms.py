"""The view ``expected_terms``: the price that an operation on an existing record would pay now."""

from __future__ import annotations

from p2pledger.market.features.cap_table.grants import open_grant
from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.rule import Refused
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.codec import U64_MAX, Fields, encode
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.cap_table import ExerciseOptions
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.responses.amendments import MAX_QUERY_BYTES, ExpectedTerms


def expected_terms(read: Reading, fields: Fields) -> ExpectedTerms:
    """Return a ``take_offer`` with its totals, or an ``exercise_options`` with its price."""
    match operation := decode_operation(fields.binary("operation", most=MAX_QUERY_BYTES)):
        case TakeOffer():
            stated = _with_totals(read, operation)
            is_in_force = stated.min_rules_version() <= read.block.rules_version
            return ExpectedTerms(encode((stated if is_in_force else operation).values()))
        case ExerciseOptions():
            return ExpectedTerms(encode(_with_price(read, operation).values()))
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
    if row is None or not read.scope.may_read_any((row.terms.holder, row.company), exercise.asset):
        raise NoView("unknown_grant", f"the share class has no open grant {exercise.grant} that you may read")
    return replace(exercise, price=row.price)
