"""The list of all features, and the tables that are built from their declarations.

A feature is imported when it is first needed, so that a ``Sandbox`` starts without those that it never uses. For the
same reason, the modules that run in every block import lazily what only some blocks need. An import that fails is an
error of this machine (``containment.py``), so it never becomes part of a block's result.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.feature import Catalogue, Entry, Feature
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import resolve_lazy_imports
from p2pledger.primitives.garbage import bulk_import
lazy from p2pledger.market.features.accounts.feature import ACCOUNTS
lazy from p2pledger.market.features.applications.feature import APPLICATIONS
lazy from p2pledger.market.features.approvals.feature import APPROVALS
lazy from p2pledger.market.features.ballots.feature import BALLOTS
lazy from p2pledger.market.features.board.feature import BOARD
lazy from p2pledger.market.features.bookings.feature import BOOKINGS, DRAFT_BOOKINGS, DRAFT_TASKS
lazy from p2pledger.market.features.calendars.feature import CALENDARS
lazy from p2pledger.market.features.cap_table.feature import CAP_TABLE
lazy from p2pledger.market.features.channels.feature import CHANNELS
lazy from p2pledger.market.features.confidential.feature import CONFIDENTIAL
lazy from p2pledger.market.features.contracts.feature import CONTRACTS
lazy from p2pledger.market.features.corporate_actions.feature import declare_corporate_actions
lazy from p2pledger.market.features.cross_ledger.feature import CROSS_LEDGER
lazy from p2pledger.market.features.drafts.feature import declare_drafts
lazy from p2pledger.market.features.escrow.feature import declare_escrow
lazy from p2pledger.market.features.exchange.feature import EXCHANGE
lazy from p2pledger.market.features.faults.feature import declare_faults
lazy from p2pledger.market.features.governance.feature import GOVERNANCE
lazy from p2pledger.market.features.idempotency.feature import IDEMPOTENCY
lazy from p2pledger.market.features.indexes.feature import declare_indexes
lazy from p2pledger.market.features.instruments.feature import INSTRUMENTS
lazy from p2pledger.market.features.links.feature import LINKS
lazy from p2pledger.market.features.netting.feature import NETTING
lazy from p2pledger.market.features.obligations.feature import OBLIGATIONS
lazy from p2pledger.market.features.offerings.feature import OFFERINGS
lazy from p2pledger.market.features.offers.feature import OFFERS
lazy from p2pledger.market.features.orders.feature import declare_orders
lazy from p2pledger.market.features.parties.feature import PARTIES
lazy from p2pledger.market.features.payments.feature import PAYMENTS
lazy from p2pledger.market.features.programs.feature import PROGRAMS
lazy from p2pledger.market.features.recovery.feature import RECOVERY
lazy from p2pledger.market.features.repo.feature import REPO
lazy from p2pledger.market.features.restrictions.feature import RESTRICTIONS
lazy from p2pledger.market.features.retention.feature import RETENTION
lazy from p2pledger.market.features.rscoin.feature import RSCOIN
lazy from p2pledger.market.features.settlement.fails.totals import begin_counting
lazy from p2pledger.market.features.settlement.feature import SETTLEMENT
lazy from p2pledger.market.features.settlement.legacy.reindexing import schedule_reindexing
lazy from p2pledger.market.features.settlement.legacy.reviews import schedule_retries
lazy from p2pledger.market.features.settlement.legacy.unmatched_review import schedule_review
lazy from p2pledger.market.features.validators.feature import VALIDATORS

CATALOGUE: Final = Catalogue(
    Entry(lambda _: ACCOUNTS),
    Entry(lambda _: VALIDATORS),
    Entry(lambda _: PARTIES, indexed=(Table.BENEFICIARIES,)),
    Entry(lambda _: GOVERNANCE),
    Entry(lambda _: INSTRUMENTS),
    Entry(lambda _: IDEMPOTENCY),
    Entry(
        lambda catalogue: declare_drafts(catalogue, observer=DRAFT_BOOKINGS, tasks=DRAFT_TASKS), indexed=(Table.DRAFTS,)
    ),
    Entry(lambda _: OBLIGATIONS, indexed=(Table.OBLIGATIONS,)),
    Entry(
        lambda _: SETTLEMENT,
        indexed=(Table.INSTRUCTIONS, Table.AFFIRMATIONS, Table.FAILS, Table.CREDIT, Table.CORPORATE_ACTIONS),
    ),
    Entry(lambda _: CALENDARS),
    Entry(lambda _: OFFERS, indexed=(Table.OFFERS,)),
    Entry(lambda _: PAYMENTS, indexed=(Table.PAYMENTS,)),
    Entry(lambda _: LINKS, indexed=(Table.LINKS, Table.CROSSINGS)),
    Entry(lambda catalogue: declare_escrow(catalogue), indexed=(Table.ESCROWS,)),
    Entry(lambda catalogue: declare_orders(catalogue), indexed=(Table.ORDERS, Table.ORDERS_OVER)),
    Entry(lambda _: NETTING, indexed=(Table.NETTING,)),
    Entry(lambda _: CONTRACTS, indexed=(Table.CONTRACTS,)),
    Entry(lambda catalogue: declare_corporate_actions(catalogue), indexed=(Table.CORPORATE_ACTIONS,)),
    Entry(lambda _: REPO, indexed=(Table.REPOS,)),
    Entry(lambda catalogue: declare_faults(catalogue)),
    Entry(lambda _: RETENTION),
    Entry(lambda catalogue: declare_indexes(catalogue)),
    Entry(lambda _: EXCHANGE, indexed=(Table.ORDER_BOOKS,)),
    Entry(lambda _: RECOVERY, indexed=(Table.RECOVERY,)),
    Entry(lambda _: BOARD, indexed=(Table.SHARED,)),
    Entry(lambda _: BALLOTS),
    Entry(lambda _: OFFERINGS),
    Entry(lambda _: CAP_TABLE),
    Entry(lambda _: RESTRICTIONS),
    Entry(lambda _: PROGRAMS),
    Entry(lambda _: CROSS_LEDGER, indexed=(Table.LEDGER_LINKS,)),
    Entry(lambda _: RSCOIN),
    Entry(lambda _: CONFIDENTIAL),
    Entry(lambda _: CHANNELS),
    Entry(lambda _: APPROVALS, indexed=(Table.DRAFTS,)),
    Entry(lambda _: BOOKINGS, indexed=(Table.DRAFTS,)),
    Entry(lambda _: APPLICATIONS),
)
"""All features. A feature imports only from those listed before it, so add new ones at the end."""

FEATURES: Final[Iterable[Feature]] = CATALOGUE

RULES: Final = CATALOGUE.rules
"""Maps each operation to the rule that authorises and executes it, in all rules versions."""

HANDLERS: Final = CATALOGUE.handlers
"""The handler of each kind of scheduled task."""

encumbrancer_of: Final = CATALOGUE.encumbrancer_of


def run_hooks_before_tasks(books: Books, block: BlockContext) -> None:
    """Schedule the tasks that bring the rows of earlier rules versions up to date."""
    if block.has(Gate.ORDERED_MATCHING):
        schedule_reindexing(books, block)
    if block.has(Gate.UNMATCHED_WAIT_IS_LIMITED):
        schedule_review(books, block)
    if block.has(Gate.BOUNDS_DECIDE_NOTHING) and not books.is_empty(Table.FAILS):
        begin_counting(books, block)


def run_hooks_after_transactions(books: Books, block: BlockContext, parent: core.Version, branch: core.Branch) -> None:
    """Schedule the retries of rules versions 5 to 7. Their lists of failing trades outlast an upgrade."""
    if not books.is_empty(Table.FAILS):
        schedule_retries(books, block, parent, branch)


def load_market() -> None:
    """Import all features, and whatever else the loaded modules of the market import lazily.

    A node calls this before it opens its store. So does whoever runs an application's code or times a block.
    """
    with bulk_import():
        resolve_lazy_imports("p2pledger.market")
        list(CATALOGUE)


def check_invariants(state: Readable) -> list[str]:
    """Return every inconsistency that a feature finds in a state. It reads all rows, so it is for tests and audits."""
    return [
        f"{feature.name}: {found}" for feature in FEATURES for check in feature.invariants for found in check(state)
    ]
