"""A peer-to-peer ledger for securities markets.

The public names are imported lazily: importing the package loads none of its layers, so that the command
line answers at once and an application loads only the modules that it uses. See docs/internals/decisions.md.
"""

from functools import cache
from importlib import import_module
from types import ModuleType
from typing import TYPE_CHECKING

from p2pledger.engine import application as _application

if TYPE_CHECKING:
    import p2pledger.core as core
    from p2pledger.client.access.connecting import connect
    from p2pledger.client.access.consortium import MemberPlan
    from p2pledger.client.access.keyfiles import KeyFile
    from p2pledger.client.api.client import Client
    from p2pledger.client.api.drafting.approvals import ApprovalRequest
    from p2pledger.client.api.drafting.drafts import Draft
    from p2pledger.client.api.drafting.posted import PostedDraft
    from p2pledger.client.api.features.bulk import PartlyDone
    from p2pledger.client.api.features.events import Changed, Event, Moved
    from p2pledger.client.api.features.executions import Execution
    from p2pledger.client.api.features.routes import Route, RouteOutcome, RouteStep
    from p2pledger.client.api.ledger import Ledger
    from p2pledger.client.api.outcomes import Outcome, Refused
    from p2pledger.client.api.program_results import ProgramFailed
    from p2pledger.client.api.sending.deliveries import NotFinalInTime, WentBack
    from p2pledger.client.api.sending.tracking import TrackedTransaction, track_transactions
    from p2pledger.client.confidential.audit import audit_pool
    from p2pledger.client.confidential.disclosing import write_opening
    from p2pledger.client.confidential.opening import check_opening
    from p2pledger.client.light.client import LightClient
    from p2pledger.client.risks import accept_risk
    from p2pledger.cluster.embedded import Node, run_node
    from p2pledger.cluster.local import Cluster
    from p2pledger.cluster.node import NodeFailed
    from p2pledger.engine.network.transport.opening import CannotConnect
    from p2pledger.engine.rpc.connection import ConnectionLost, NodeRefused, RequestFailed, TimedOut
    from p2pledger.engine.rpc.staleness import StaleAnswer, allow_stale
    from p2pledger.engine.signers.external import ExternalSigner
    from p2pledger.engine.signers.hardware import Pkcs11Token
    from p2pledger.market.proofs.record_proof import check_record
    from p2pledger.oversight import pfmi as pfmi
    from p2pledger.primitives.chain.genesis import Genesis
    from p2pledger.primitives.chain.parameters import Parameters
    from p2pledger.primitives.chain.transactions import (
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
    from p2pledger.primitives.errors import (
        BadConfiguration,
        InvalidInput,
        NodeStopped,
        P2PLedgerError,
        PeerFault,
        SignerFailed,
    )
    from p2pledger.primitives.keys import Keypair
    from p2pledger.primitives.names import asset_id
    from p2pledger.primitives.reasons import Reason
    from p2pledger.primitives.responses.freshness import Staleness
    from p2pledger.services import importing as importing
    from p2pledger.services import ocf as ocf
    from p2pledger.services.relay.clusters import linked_clusters
    from p2pledger.services.relay.linked import LinkedLedgers, connect_linked

__version__ = "0.7.0"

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

_TRANSACTIONS = "p2pledger.primitives.chain.transactions"
# The module in which each public name lives.
_HOMES = {
    "Changed": "p2pledger.client.api.features.events",
    "Client": "p2pledger.client.api.client",
    "Cluster": "p2pledger.cluster.local",
    "Define": _TRANSACTIONS,
    "ApprovalRequest": "p2pledger.client.api.drafting.approvals",
    "Draft": "p2pledger.client.api.drafting.drafts",
    "KeyFile": "p2pledger.client.access.keyfiles",
    "SignerFailed": "p2pledger.primitives.errors",
    "ExternalSigner": "p2pledger.engine.signers.external",
    "Pkcs11Token": "p2pledger.engine.signers.hardware",
    "PartlyDone": "p2pledger.client.api.features.bulk",
    "PostedDraft": "p2pledger.client.api.drafting.posted",
    "Route": "p2pledger.client.api.features.routes",
    "RouteOutcome": "p2pledger.client.api.features.routes",
    "RouteStep": "p2pledger.client.api.features.routes",
    "Event": "p2pledger.client.api.features.events",
    "Execution": "p2pledger.client.api.features.executions",
    "Genesis": "p2pledger.primitives.chain.genesis",
    "Issue": _TRANSACTIONS,
    "Keypair": "p2pledger.primitives.keys",
    "Ledger": "p2pledger.client.api.ledger",
    "LightClient": "p2pledger.client.light.client",
    "LinkedLedgers": "p2pledger.services.relay.linked",
    "Lock": _TRANSACTIONS,
    "MemberPlan": "p2pledger.client.access.consortium",
    "Parameters": "p2pledger.primitives.chain.parameters",
    "Moved": "p2pledger.client.api.features.events",
    "Node": "p2pledger.cluster.embedded",
    "run_node": "p2pledger.cluster.embedded",
    "Open": _TRANSACTIONS,
    "Outcome": "p2pledger.client.api.outcomes",
    "Reason": "p2pledger.primitives.reasons",
    "Redeem": _TRANSACTIONS,
    "Refused": "p2pledger.client.api.outcomes",
    "Release": _TRANSACTIONS,
    "SetPolicy": _TRANSACTIONS,
    "SignedTransaction": _TRANSACTIONS,
    "Transaction": _TRANSACTIONS,
    "Transfer": _TRANSACTIONS,
    "StaleAnswer": "p2pledger.engine.rpc.staleness",
    "Staleness": "p2pledger.primitives.responses.freshness",
    "TrackedTransaction": "p2pledger.client.api.sending.tracking",
    "track_transactions": "p2pledger.client.api.sending.tracking",
    "accept_risk": "p2pledger.client.risks",
    "allow_stale": "p2pledger.engine.rpc.staleness",
    "asset_id": "p2pledger.primitives.names",
    "audit_pool": "p2pledger.client.confidential.audit",
    "check_opening": "p2pledger.client.confidential.opening",
    "write_opening": "p2pledger.client.confidential.disclosing",
    "check_record": "p2pledger.market.proofs.record_proof",
    "connect": "p2pledger.client.access.connecting",
    "connect_linked": "p2pledger.services.relay.linked",
    "linked_clusters": "p2pledger.services.relay.clusters",
    "delivery_versus_payment": _TRANSACTIONS,
    "BadConfiguration": "p2pledger.primitives.errors",
    "CannotConnect": "p2pledger.engine.network.transport.opening",
    "ConnectionLost": "p2pledger.engine.rpc.connection",
    "InvalidInput": "p2pledger.primitives.errors",
    "NodeFailed": "p2pledger.cluster.node",
    "NodeRefused": "p2pledger.engine.rpc.connection",
    "NodeStopped": "p2pledger.primitives.errors",
    "NotFinalInTime": "p2pledger.client.api.sending.deliveries",
    "P2PLedgerError": "p2pledger.primitives.errors",
    "PeerFault": "p2pledger.primitives.errors",
    "ProgramFailed": "p2pledger.client.api.program_results",
    "RequestFailed": "p2pledger.engine.rpc.connection",
    "TimedOut": "p2pledger.engine.rpc.connection",
    "WentBack": "p2pledger.client.api.sending.deliveries",
}
# The public modules that are attributes of the package.
_MODULES = {
    "aio": "p2pledger.aio",
    "application": "p2pledger.application",
    "core": "p2pledger.core",
    "gossip": "p2pledger.gossip",
    "importing": "p2pledger.services.importing",
    "ocf": "p2pledger.services.ocf",
    "pfmi": "p2pledger.oversight.pfmi",
    "replication": "p2pledger.replication",
    "sync": "p2pledger.sync",
    "validation": "p2pledger.validation",
}


@cache
def _load(module: str) -> ModuleType:
    from p2pledger.primitives.garbage import bulk_import

    with bulk_import():
        return import_module(module)


# The one place that joins the engine and the market.
_application.set_default(lambda: _load("p2pledger.market.application").MARKET)

# Hidden from type checkers, which would take it as a promise that every name exists.
if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        if name in _MODULES:
            value = _load(_MODULES[name])
        elif name in _HOMES:
            value = getattr(_load(_HOMES[name]), name)
        else:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        globals()[name] = value
        return value


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
