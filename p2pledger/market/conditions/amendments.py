"""The check that an amendment replaces the terms that its signers have seen (``schema/amendments.py``)."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from p2pledger.engine.ledger.books import Books
from p2pledger.market.rule import Refused
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.amendments import encode_terms, key_of, with_guard, without_guard

type TermsReader = Callable[..., Sequence[object]]
"""(books, the fields of the key): the versions of a record's terms; none if the record does not exist.

A version has an attribute for every term. The function reads a few rows and never refuses.
"""


def if_present(row: object | None) -> tuple[object, ...]:
    """Return the versions of a row that has the terms as its attributes, or that is None."""
    return () if row is None else (row,)


def apply_guarded[AmendmentT](
    books: Books,
    amendment: AmendmentT,
    readers: Mapping[type[Any], TermsReader],
    apply: Callable[[AmendmentT], object],
) -> None:
    """Apply an amendment without its guard fields, and refuse with ``terms_differ`` unless they fit the old terms.

    The refusal comes last, so that a sender who may not amend the terms cannot test guesses of them.
    """
    kind = type(amendment)
    present = encode_terms(kind, readers[kind](books, *key_of(amendment)))
    apply(without_guard(amendment))
    if with_guard(amendment, present) != amendment:
        raise Refused(Reason.TERMS_DIFFER, "they have changed since this amendment was written")
