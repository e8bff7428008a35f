"""A corporate action is finished when it has closed, and no open or future business can bring a claim on it.

A trade claims the income of every action since its dates, however late it settles. New trades are dated within the
duplicate window, and the survey (``conditions/needed.py``) knows the older ones. A bond keeps its redemption, because
debts in the bond are converted by its terms.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.corporate_actions import (
    ActionOf,
    ActionRow,
    ActionStatus,
    OpenAction,
    needs_of_action,
)
from p2pledger.market.conditions.needed import Need, first_needed_day
from p2pledger.market.conditions.retired import remember
from p2pledger.market.feature import Retention
from p2pledger.market.features.contracts.terms import needs_of_terms
from p2pledger.market.features.corporate_actions.bonds import BondRow
from p2pledger.market.features.corporate_actions.reorganisation_rows import (
    Reorganisation,
    Step,
    require_reorganisation,
)
from p2pledger.market.features.corporate_actions.servicing import GRACE_MS
from p2pledger.market.features.obligations.rows import DebtCause, Obligation
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.market.actions import ActionKind


def _finished_ms(books: Books, key: bytes, row: ActionRow) -> int | None:
    terms = row.terms
    is_redeemed = terms.kind is ActionKind.REDEMPTION and row.status is not ActionStatus.WITHDRAWN
    if is_redeemed or row.is_for_vote or books.row(OpenAction, OpenAction.key(terms.asset, key[1:33])) is not None:
        return None
    if terms.kind is ActionKind.REORGANISATION:
        if require_reorganisation(books, key[1:33]).step is not Step.ENDED:
            return None
        if not terms.ex_day:  # Otherwise market claims may still name it.
            return row.ended_ms
    if terms.record_day >= first_needed_day(books, terms.asset):
        return None
    # The task that ends the issuer's grace period may outlast the payment.
    return max(row.ended_ms, row.pay_ms + GRACE_MS) if row.status is ActionStatus.PAID else row.ended_ms


def _retire(books: Books, block: BlockContext, key: bytes, row: ActionRow) -> int:
    books.put(ActionRow, key, None)
    books.put(ActionOf, ActionOf.key(row.terms.asset, key[1:33]), None)
    if row.terms.kind is ActionKind.REORGANISATION:
        books.put(Reorganisation, Reorganisation.key(key[1:33]), None)
    remember(books, block, key[1:33])
    return 2


def needs_of_open_action(books: Books, block: BlockContext, key: bytes, row: OpenAction) -> Iterator[Need]:
    """Yield the old records to retain for an open action.

    Market claims on it may arise after this retention survey, and outlast the action.
    """
    return needs_of_action(books, key[17:49])


def needs_of_obligation(books: Books, block: BlockContext, key: bytes, row: Obligation) -> Iterator[Need]:
    """Yield the need to retain the action behind an obligation. The income view shows owed income with its action."""
    if row.cause in (DebtCause.INCOME, DebtCause.MARKET_CLAIM):
        yield from needs_of_action(books, row.reference)


def needs_of_bond(books: Books, block: BlockContext, key: bytes, row: BondRow) -> Iterator[Need]:
    if row.next_ms:
        yield from needs_of_terms(books, block, row.terms, row.state, row.progress, row.rules_version)


RETENTIONS: Final = (Retention(ActionRow, _finished_ms, _retire),)
