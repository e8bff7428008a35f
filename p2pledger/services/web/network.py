"""The network: its status, parameters, validators and health."""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Final

from p2pledger import __version__
from p2pledger.client.access.directory import clocks_ahead_ms
from p2pledger.engine.ledger.parameters_in_force import parameters_in_force
from p2pledger.engine.ledger.tables import EvidenceRow, Register, ValidatorsRow
from p2pledger.engine.rpc.health import PeerPerformance, StageLatency
from p2pledger.primitives.deferred import dataclass
from p2pledger.services.web.read_context import ReadContext
from p2pledger.services.web.resources import Resource, do, read
from p2pledger.services.web.services import Errand


@dataclass(frozen=True, slots=True)
class Status:
    """The status of the network and of this node.

    ``final_height`` is the node's height, and ``at.height`` that of its index, which can be read. ``is_closed``:
    members read only their own business. ``all_because`` is the reason why you may read everything, or empty.
    ``reader`` is the name in your token. The ledger's clock differs from the server's only in a development cluster.
    ``is_guest``: your key is not a member's, so you read only your own business.
    """

    network: str
    network_id: bytes
    genesis_hash: bytes
    engine: str
    profile: str
    node: str
    version: str
    final_height: int
    now_ms: int
    is_closed: bool
    all_because: str
    reader: str
    ledger_now_ms: int
    is_guest: bool = False


@dataclass(frozen=True, slots=True)
class Seat:
    """A validator. ``is_guilty``: the ledger has evidence that it equivocated."""

    name: str
    key: bytes
    weight: int
    is_guilty: bool


@dataclass(frozen=True, slots=True)
class SeatedFrom:
    """The validator set from an epoch until the next set."""

    epoch: int
    quorum: int
    total_weight: int
    seats: tuple[Seat, ...]


@dataclass(frozen=True, slots=True)
class ValidatorsAnswer:
    """The validator sets.

    ``epoch`` is that of the newest block. ``epoch_blocks`` is the length of an epoch (simplex).
    """

    epoch: int
    epoch_blocks: int
    sets: tuple[SeatedFrom, ...]


@dataclass(frozen=True, slots=True)
class RegisterLine:
    code: str
    depository: bytes
    title: str


@dataclass(frozen=True, slots=True)
class NetworkAnswer:
    """The identity and parameters of the network. ``rules_version`` is that of the next block."""

    name: str
    network_id: bytes
    began_ms: int
    engine: str
    profile: str
    rules_version: int
    parameters: Mapping[str, int]
    registers: tuple[RegisterLine, ...]


def status(context: ReadContext) -> Status:
    """The status of the network and of this node."""
    genesis, reported = context.past.genesis, context.view("readers")
    now_ms = time.time_ns() // 1_000_000
    return Status(
        genesis.name,
        genesis.network_id,
        genesis.hash,
        genesis.engine,
        genesis.profile,
        context.node,
        __version__,
        context.past.finals.newest_height(),
        now_ms,
        reported.is_closed,
        reported.all_because,
        context.scope.name,
        now_ms + clocks_ahead_ms(context.directory),
        context.scope.is_guest,
    )


def network(context: ReadContext) -> NetworkAnswer:
    """The engine, parameters and registers of the network."""
    genesis = context.past.genesis
    values = parameters_in_force(context.read.version).values_by_name()
    registers = [
        RegisterLine(code.rstrip(b"\0").decode(), row.depository, row.name)
        for code, row in context.read.books.rows(Register)
    ]
    words = genesis.engine, genesis.profile, context.read.block.rules_version
    return NetworkAnswer(genesis.name, genesis.network_id, genesis.time_ms, *words, values, tuple(registers))


def validators(context: ReadContext) -> ValidatorsAnswer:
    """The validator sets, by epoch."""
    books, spec = context.read.books, context.read.block.spec
    guilty = {key[:32] for key, _ in books.rows(EvidenceRow)}
    sets = []
    for key, row in books.rows(ValidatorsRow):
        found = row.validators(int.from_bytes(key, "big"))
        seats = tuple([Seat(one.name, one.key, one.weight, one.key in guilty) for one in found.members])
        sets.append(SeatedFrom(found.epoch, found.quorum, found.total_weight, seats))
    return ValidatorsAnswer(spec.epoch_of(context.height), spec.parameters.epoch_blocks, tuple(sets))


@dataclass(frozen=True, slots=True)
class NodeHealth:
    """A node's health. ``unheard`` names the validators that are disconnected from this node, or silent."""

    node: str
    ok: bool
    state: str
    unheard: tuple[str, ...]
    latencies: tuple[StageLatency, ...] = ()
    performance: tuple[PeerPerformance, ...] = ()


async def node_health(errand: Errand) -> NodeHealth:
    """The present health and latencies of this node, and the validators that are slow or unheard."""
    node = await errand.read_state(lambda context: context.node)
    is_ok, state = await errand.desk.health()
    if (report := errand.desk.last_report) is None:
        return NodeHealth(node, is_ok, state, ())
    return NodeHealth(node, is_ok, state, report.unheard, report.latencies, report.performance)


_TAG: Final = "Network"
RESOURCES: Final[tuple[Resource, ...]] = (
    read("/status", status, _TAG),
    read("/network", network, _TAG),
    read("/validators", validators, _TAG),
    do("GET", "/validators/health", node_health, _TAG),
)
