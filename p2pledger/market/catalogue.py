"""The list of all features, and the tables that are built from their declarations."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from types import MappingProxyType
from typing import Final

from p2pledger.engine.ledger.books import Readable
from p2pledger.market.feature import Catalogue, Handler
from p2pledger.market.features.accounts.feature import ACCOUNTS
from p2pledger.market.features.applications.feature import APPLICATIONS
from p2pledger.market.features.approvals.feature import APPROVALS
from p2pledger.market.features.ballots.feature import BALLOTS
from p2pledger.market.features.board.feature import BOARD
from p2pledger.market.features.bookings.feature import BOOKINGS, DRAFT_BOOKINGS, DRAFT_TASKS
from p2pledger.market.features.calendars.feature import CALENDARS
from p2pledger.market.features.cap_table.feature import CAP_TABLE
from p2pledger.market.features.channels.feature import CHANNELS
from p2pledger.market.features.confidential.feature import CONFIDENTIAL
from p2pledger.market.features.contracts.feature import CONTRACTS
from p2pledger.market.features.corporate_actions.feature import declare_corporate_actions
from p2pledger.market.features.cross_ledger.feature import CROSS_LEDGER
from p2pledger.market.features.drafts.feature import declare_drafts
from p2pledger.market.features.escrow.feature import declare_escrow
from p2pledger.market.features.exchange.feature import EXCHANGE
from p2pledger.market.features.faults.feature import declare_faults
from p2pledger.market.features.governance.feature import GOVERNANCE
from p2pledger.market.features.idempotency.feature import IDEMPOTENCY
from p2pledger.market.features.indexes.feature import declare_indexes
from p2pledger.market.features.instruments.feature import INSTRUMENTS
from p2pledger.market.features.links.feature import LINKS
from p2pledger.market.features.netting.feature import NETTING
from p2pledger.market.features.obligations.feature import OBLIGATIONS
from p2pledger.market.features.offerings.feature import OFFERINGS
from p2pledger.market.features.offers.feature import OFFERS
from p2pledger.market.features.orders.feature import declare_orders
from p2pledger.market.features.parties.feature import PARTIES
from p2pledger.market.features.payments.feature import PAYMENTS
from p2pledger.market.features.programs.feature import PROGRAMS
from p2pledger.market.features.recovery.feature import RECOVERY
from p2pledger.market.features.repo.feature import REPO
from p2pledger.market.features.restrictions.feature import RESTRICTIONS
from p2pledger.market.features.retention.feature import RETENTION
from p2pledger.market.features.rscoin.feature import RSCOIN
from p2pledger.market.features.settlement.feature import SETTLEMENT
from p2pledger.market.features.validators.feature import VALIDATORS
from p2pledger.market.holdings.due import DueKind

CATALOGUE: Final = Catalogue(
    ACCOUNTS,
    VALIDATORS,
    PARTIES,
    GOVERNANCE,
    INSTRUMENTS,
    IDEMPOTENCY,
    partial(declare_drafts, observer=DRAFT_BOOKINGS, tasks=DRAFT_TASKS),
    OBLIGATIONS,
    SETTLEMENT,
    CALENDARS,
    OFFERS,
    PAYMENTS,
    LINKS,
    declare_escrow,
    declare_orders,
    NETTING,
    CONTRACTS,
    declare_corporate_actions,
    REPO,
    declare_faults,
    RETENTION,
    declare_indexes,
    EXCHANGE,
    RECOVERY,
    BOARD,
    BALLOTS,
    OFFERINGS,
    CAP_TABLE,
    RESTRICTIONS,
    PROGRAMS,
    CROSS_LEDGER,
    RSCOIN,
    CONFIDENTIAL,
    CHANNELS,
    APPROVALS,
    BOOKINGS,
    APPLICATIONS,
)
"""All features. A feature imports only from those listed before it, so add new ones at the end."""

FEATURES: Final = CATALOGUE.features

RULES: Final = CATALOGUE.rules
"""Maps each operation to the rule that authorises and executes it, in all rules versions."""

HANDLERS: Final[Mapping[DueKind, Handler]] = MappingProxyType(
    {kind: handler for feature in FEATURES for kind, handler in feature.scheduled_tasks.items()}
)
"""The handler of each kind of scheduled task."""

OPEN_TASKS: Final = frozenset(kind for feature in FEATURES for kind in feature.runs_in_stop)
"""The scheduled tasks that run during a market-wide stop."""

ENCUMBRANCERS: Final = CATALOGUE.encumbrancers
"""All kinds of object that can encumber units, such as escrows and offers. Several may share a bucket."""

encumbrancer_of: Final = CATALOGUE.encumbrancer_of

RETENTIONS: Final = CATALOGUE.retentions
"""The retention rule of each kind of row that is removed from the state when finished.

The sweep visits them in this order, which is part of the consensus rules.
"""


def check_invariants(state: Readable) -> list[str]:
    """Return every inconsistency that a feature finds in a state. It reads all rows, so it is for tests and audits."""
    return [
        f"{feature.name}: {found}" for feature in FEATURES for check in feature.invariants for found in check(state)
    ]
