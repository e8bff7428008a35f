"""A peer-to-peer ledger for securities markets.

The public names are imported lazily: importing the package loads none of its layers, so that the command
line answers at once and an application loads only the modules that it uses. See docs/internals/decisions.md.
"""

from functools import cache
from typing import TYPE_CHECKING, Any

from p2pledger.engine import application as _application
lazy import p2pledger.core as core
lazy from p2pledger.client.access.connecting import connect
lazy from p2pledger.client.access.consortium import MemberPlan
lazy from p2pledger.client.access.keyfiles import KeyFile
lazy from p2pledger.client.api.client import Client
lazy from p2pledger.client.api.drafting.approvals import ApprovalRequest
lazy from p2pledger.client.api.drafting.drafts import Draft
lazy from p2pledger.client.api.drafting.posted import PostedDraft
lazy from p2pledger.client.api.features.bulk import PartlyDone
lazy from p2pledger.client.api.features.events import Changed, Event, Moved
lazy from p2pledger.client.api.features.executions import Execution
lazy from p2pledger.client.api.features.routes import Route, RouteOutcome, RouteStep
lazy from p2pledger.client.api.ledger import Ledger
lazy from p2pledger.client.api.outcomes import Outcome, Refused
lazy from p2pledger.client.api.program_results import ProgramFailed
lazy from p2pledger.client.api.sending.deliveries import NotFinalInTime, WentBack
lazy from p2pledger.client.api.sending.tracking import TrackedTransaction, track_transactions
lazy from p2pledger.client.confidential.audit import audit_pool
lazy from p2pledger.client.confidential.disclosing import write_opening
lazy from p2pledger.client.confidential.opening import check_opening
lazy from p2pledger.client.light.client import LightClient
lazy from p2pledger.client.risks import accept_risk
lazy from p2pledger.cluster.embedded import Node, run_node
lazy from p2pledger.cluster.local import Cluster
lazy from p2pledger.cluster.node import NodeFailed
lazy from p2pledger.engine.network.transport.opening import CannotConnect
lazy from p2pledger.engine.rpc.connection import ConnectionLost, NodeRefused, RequestFailed, TimedOut
lazy from p2pledger.engine.rpc.staleness import StaleAnswer, allow_stale
lazy from p2pledger.engine.signers.external import ExternalSigner
lazy from p2pledger.engine.signers.hardware import Pkcs11Token
lazy from p2pledger.market.application import MARKET as _MARKET
lazy from p2pledger.market.proofs.record_proof import check_record
lazy from p2pledger.oversight import pfmi as pfmi
lazy from p2pledger.primitives.chain.genesis import Genesis
lazy from p2pledger.primitives.chain.parameters import Parameters
lazy from p2pledger.primitives.chain.transactions import (
    Define,
    Issue,
    Lock,
    Open,
    Redeem,
    Release,
    SetPolicy,
    SignedTransaction,
    Transaction,
    Transfer,
    delivery_versus_payment,
)
lazy from p2pledger.primitives.errors import (
    BadConfiguration,
    InvalidInput,
    NodeStopped,
    P2PLedgerError,
    PeerFault,
    SignerFailed,
)
lazy from p2pledger.primitives.garbage import bulk_import as _bulk_import
lazy from p2pledger.primitives.keys import Keypair
lazy from p2pledger.primitives.names import asset_id
lazy from p2pledger.primitives.reasons import Reason
lazy from p2pledger.primitives.responses.freshness import Staleness
lazy from p2pledger.services import importing as importing
lazy from p2pledger.services import ocf as ocf
lazy from p2pledger.services.relay.clusters import linked_clusters
lazy from p2pledger.services.relay.linked import LinkedLedgers, connect_linked

if not TYPE_CHECKING:  # Type checkers would refuse ``from p2pledger import sync`` as an implicit export.
    lazy import p2pledger.aio as aio
    lazy import p2pledger.application as application
    lazy import p2pledger.gossip as gossip
    lazy import p2pledger.replication as replication
    lazy import p2pledger.sync as sync
    lazy import p2pledger.validation as validation

__version__ = "0.8.0"

__all__ = [
    "ApprovalRequest",
    "BadConfiguration",
    "CannotConnect",
    "Changed",
    "Client",
    "Cluster",
    "ConnectionLost",
    "Define",
    "Draft",
    "Event",
    "Execution",
    "ExternalSigner",
    "Genesis",
    "InvalidInput",
    "Issue",
    "KeyFile",
    "Keypair",
    "Ledger",
    "LightClient",
    "LinkedLedgers",
    "Lock",
    "MemberPlan",
    "Moved",
    "Node",
    "NodeFailed",
    "NodeRefused",
    "NodeStopped",
    "NotFinalInTime",
    "Open",
    "Outcome",
    "P2PLedgerError",
    "Parameters",
    "PartlyDone",
    "PeerFault",
    "Pkcs11Token",
    "PostedDraft",
    "ProgramFailed",
    "Reason",
    "Redeem",
    "Refused",
    "Release",
    "RequestFailed",
    "Route",
    "RouteOutcome",
    "RouteStep",
    "SetPolicy",
    "SignedTransaction",
    "SignerFailed",
    "StaleAnswer",
    "Staleness",
    "TimedOut",
    "TrackedTransaction",
    "Transaction",
    "Transfer",
    "WentBack",
    "__version__",
    "accept_risk",
    "allow_stale",
    "asset_id",
    "audit_pool",
    "check_opening",
    "check_record",
    "connect",
    "connect_linked",
    "core",
    "delivery_versus_payment",
    "linked_clusters",
    "run_node",
    "track_transactions",
    "write_opening",
]


@cache
def _load_market() -> _application.Application[Any]:
    with _bulk_import():
        return _MARKET


# The one place that joins the engine and the market.
_application.set_default(_load_market)
