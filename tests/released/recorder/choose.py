"""Choose the chains to keep from logs of executed blocks: ``python choose.py FOLDER LOG...``, under a release.

The logged blocks form trees, each rooted in a genesis. Every block is executed again with a tracer, which gives its
*features*: the branches that it takes in ``engine/ledger/`` and ``market/``, its operations with their receipts, its
scheduled tasks, and the newest gates without which its result would differ. Chains under the first rules are also
executed under the newest.

A greedy set cover then keeps the paths with the most new features for their cost:

    quick.xz    the chains that ``QUICK`` names; every operation, task and reason; branches within a budget
    long.xz     the chains that ``LONG`` names; every gate; more branches, within a second budget

Only features under the newest rules count, because the recordings of earlier releases pin the older ones.

Cost counts executed lines and bytes, not seconds, so equal logs give equal files.
"""

# These are the module paths of the release: do not update them when modules move.
# isort: skip_file

import heapq
import math
import re
import sys
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from unittest.mock import patch

import msgpack
from chain_file import Block, Chain, Recording, operation_codes, rules_version, with_rows

import p2pledger
from p2pledger import core
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.holdings.due import DueKind
from p2pledger.engine.ledger.queries import rows
from p2pledger.market.rule import BlockContext
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.execution.transition import execute_block, execute_block_in_python
from p2pledger.primitives.applications.code import allow_code, load_code
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.transactions import OPERATIONS
from p2pledger.primitives.chain.versions import FIRST_RULES, NEWEST_RULES, RULES_VERSIONS, Gate
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import operation_name

QUICK = re.compile(r"^scenarios: test_quick|^cases: ")
LONG = re.compile(r"^scenarios: test_(quick|long)|^cases: ")
MAX_QUICK_CHAIN_COST = 700_000
"""A named chain that costs more goes into the long set."""
QUICK_BUDGET, LONG_BUDGET = 5_000_000, 50_000_000
"""What the greedy cover of branches may add to each set."""
MAX_BLOCK_BYTES = 60_000
"""Larger blocks are load tests. They are dropped, unless ``LONG`` names their test."""
MAX_BLOCKS_PER_GATE = 20
"""The search for the blocks that depend on a gate ends after so many."""
BLOCK_COST, BYTE_COST = 1_000, 2
LIMITS = core.Limits(100_000, 65_535, 65_535, 2**24, 2**24)
PACKAGE = Path(p2pledger.__file__).parent
TRACED = (f"{PACKAGE}/engine/ledger/", f"{PACKAGE}/market/")
UNTRACED = (f"{PACKAGE}/engine/ledger/books.py", f"{PACKAGE}/engine/ledger/tables.py")
"""Row access: every block runs through it, and tracing it would take most of the time."""
NEWEST_GATES = [gate for gate in Gate if gate.since == NEWEST_RULES]
APPLICATIONS = tuple(
    (Path(__file__).with_name("deposit_box.py").read_bytes(), name)
    for name in ("DepositBox", "Unmigratable", "Upgraded")
)
BITS: dict[object, int] = {}


@dataclass(eq=False)
class Node:
    """A genesis or a block. ``features`` is a bit set, and includes the features of all ancestors."""

    name: str
    genesis: Genesis
    state: core.Version
    parent: Node | None = None
    block: Block | None = None
    cost: int = 0
    features: int = 0
    children: dict = field(default_factory=dict)

    def path(self, without=()):
        node, nodes = self, []
        while node.parent is not None and node not in without:
            nodes.append(node)
            node = node.parent
        return nodes[::-1]


def traced(call):
    """Return the result of a call, the branches (code, from line, to line) that it took, and the lines it ran."""
    branches, lines = set(), 0

    def enter(frame, event, argument):
        code = frame.f_code
        if not code.co_filename.startswith(TRACED) or code.co_filename in UNTRACED:
            return None
        last, place = 0, (code.co_filename, code.co_firstlineno)

        def step(frame, event, argument):
            nonlocal last, lines
            line = frame.f_lineno if event == "line" else 0
            branches.add((place, last, line))
            last, lines = line, lines + 1
            return step

        return step

    sys.settrace(enter)
    try:
        return call(), branches, lines
    finally:
        sys.settrace(None)


def without_signatures(batch):
    content, _ = msgpack.unpackb(batch)
    for _, signatures, *_ in content[-1]:
        for pair in signatures:
            pair[1] = bytes(64)
    blank = msgpack.packb([content, bytes(64)])
    assert len(blank) == len(batch)
    return blank


def due_keys(state, time_ms):
    return {key for key, _ in rows(state, Table.DUE) if int.from_bytes(key[:8], "big") <= time_ms}


def bits_of(features):
    return sum(1 << BITS.setdefault(feature, len(BITS)) for feature in features)


def extend(parent, name, header, batches, parked_rows=()):
    """Return the node of a block, which is executed unless it is known."""
    if (header, batches, parked_rows) in parent.children:
        return parent.children[header, batches, parked_rows]
    spec, state = Chainspec.of(parent.genesis), with_rows(parent.state, parked_rows)
    columns = [core.scan_batch(batch, spec.network_id, LIMITS) for batch in batches]
    outcome = execute_block(state, columns, header=header, spec=spec)
    plain, found, lines = traced(lambda: execute_block_in_python(state, columns, header=header, spec=spec))
    assert (plain.roots, plain.rules) == (outcome.roots, outcome.rules), f"the bulk path differs in {name}"
    receipts = tuple((one.code, one.operation, outcome.rules.get(at, "")) for at, one in enumerate(outcome.receipts()))
    before, after = due_keys(state, header.time_ms), due_keys(outcome.version, header.time_ms)
    tasks = tuple(sorted({key[8] for key in before - after}))
    block = Block(header.encode(), batches, *outcome.roots, receipts, tasks, bool(before & after), (), parked_rows)

    found |= {("task", kind) for kind in tasks} | {("engine", spec.engine), ("batches", len(batches) > 1)}
    for index, (codes, (reason, _, _)) in enumerate(zip(operation_codes(block), receipts, strict=True)):
        found.add(("reason", reason))
        if not reason:
            found |= {("operation", code, index in outcome.told) for code in codes}
    features = parent.features | bits_of(found if header.protocol_version == NEWEST_RULES else ())
    cost = BLOCK_COST + lines + BYTE_COST * sum(map(len, batches))
    node = Node(name, parent.genesis, outcome.version, parent, block, cost, features)
    parent.children[header, batches, parked_rows] = node
    return node


def header_of(encoded):
    return Header.of(msgpack.unpackb(encoded, use_list=False))


def note_gates(nodes):
    """Find the gates without which a block's result differs. This comes last, since it may spoil the rules' caches."""
    found = Counter()
    for node in nodes:
        node.features |= node.parent.features
        wanted = [gate for gate in NEWEST_GATES if found[gate] < MAX_BLOCKS_PER_GATE]
        if rules_version(node.block) == NEWEST_RULES and differs_without(node, wanted, asked := set()):
            gates = [gate for gate in wanted if gate in asked and differs_without(node, [gate], set())]
            found.update(gates)
            node.block = node.block._replace(gates=tuple(gate.name for gate in gates))
            node.features |= bits_of(("gate", gate.name) for gate in gates)


def differs_without(node, closed, asked):
    """Execute a block as if these gates did not apply, and add those that it asks for to ``asked``."""

    def applies(gate, version):
        asked.add(gate)
        return version >= gate.since and gate not in closed

    block, spec = node.block, Chainspec.of(node.genesis)
    columns = [core.scan_batch(batch, spec.network_id, LIMITS) for batch in block.batches]
    state = with_rows(node.parent.state, block.parked_rows)
    with (
        patch.object(Gate, "applies", applies),
        patch.object(BlockContext, "has", lambda place, gate: applies(gate, place.rules_version)),
        suppress(Exception),
    ):
        outcome = execute_block_in_python(state, columns, header=header_of(block.header), spec=spec)
        return outcome.roots != (block.state_root, block.receipts_root)
    return True


def read_logs(paths):
    """Return all nodes, parents first, and the last node of each test."""
    nodes, ends = {}, {}
    for path in paths:
        known, promoted, faults = {}, {}, {}
        with path.open("rb") as file:
            for entry in msgpack.Unpacker(file):
                if len(entry) == 1:
                    genesis = Genesis.decode(entry[0])
                    for source, kind in APPLICATIONS if genesis.application else ():
                        allow_code(genesis.network_id, load_code(source, kind, "deposit_box.py"))
                    root = nodes.setdefault(genesis.network_id, Node("genesis", genesis, genesis_state(genesis)))
                    known[genesis.network_id, root.state.root(), 0, FIRST_RULES] = promoted[root] = root
                    continue
                if len(entry) == 3:
                    faults[entry[2]] = entry[0], tuple(map(tuple, entry[1]))
                    continue
                name, network_id, before, encoded, signed, after = entry
                before, parked_rows = faults.get(before, (before, ()))
                name = f"{path.stem}: {name.removeprefix('::')}"
                header = header_of(encoded)
                # Equal states arise under several rules versions. Prefer the parent with the block's own.
                keys = [(network_id, before, header.height - 1, each) for each in range(header.protocol_version, 0, -1)]
                parent = next((known[key] for key in keys if key in known), None)
                if parent is None or (sum(map(len, signed)) > MAX_BLOCK_BYTES and not LONG.search(name)):
                    continue  # No chain leads to a state that the test wrote by hand.
                if parent.block is not None and header.time_ms < header_of(parent.block.header).time_ms:
                    continue
                batches = tuple(map(without_signatures, signed))
                node = extend(parent, name, header, batches, parked_rows)
                if node.block.state_root != after:
                    continue  # The test had patched a rule.
                known[network_id, after, header.height, header.protocol_version] = node
                nodes[node] = node
                if name not in ends or header.height > len(ends[name].path()):
                    ends[name] = node
                if header.protocol_version == FIRST_RULES and parent in promoted and node not in promoted:
                    newest = replace(header, protocol_version=NEWEST_RULES)
                    twin = promoted[node] = extend(
                        promoted[parent], f"{name}, under rules {NEWEST_RULES}", newest, batches
                    )
                    nodes[twin] = twin
    return [node for node in nodes.values() if node.parent is not None], ends


def cover(nodes, wanted, kept, budget=math.inf):
    """Add paths to ``kept`` until all wanted features are covered, or the budget is spent."""
    for node in kept:
        wanted &= ~node.features

    def rating(node):
        gain = (node.features & wanted).bit_count()
        cost = gain and sum(each.cost for each in node.path(kept))
        return -gain / cost if 0 < cost <= budget else 0

    queue = [(rating(node), at) for at, node in enumerate(nodes) if node.features & ~node.parent.features & wanted]
    heapq.heapify(queue)
    while queue:
        _, at = heapq.heappop(queue)
        if not (now := rating(nodes[at])):
            continue
        if queue and now > queue[0][0]:
            heapq.heappush(queue, (now, at))
        else:
            path = nodes[at].path(kept)
            kept.update(path)
            budget -= sum(node.cost for node in path)
            wanted &= ~nodes[at].features


def features_of(*kinds):
    return bits_of([feature for feature in BITS if feature[0] in kinds])


def save(path, nodes, kept):
    parents = {node.parent for node in kept}
    leaves = [node for node in nodes if node in kept and node not in parents]
    chains = (Chain(leaf.name, leaf.genesis.encode(), tuple(node.block for node in leaf.path())) for leaf in leaves)
    Recording(
        RULES_VERSIONS,
        {code: operation_name(kind) for code, kind in sorted(OPERATIONS.items())},
        {int(kind): kind.name.lower() for kind in DueKind},
        {int(reason): reason.title for reason in Reason if reason.is_receipt_code},
        tuple(chains),
        tuple(gate.name for gate in NEWEST_GATES),
        APPLICATIONS,
    ).save(path)
    covered = 0
    for leaf in leaves:
        covered |= leaf.features
    print(
        f"{path.name}: {len(leaves):,} chains, {len(kept):,} blocks, {path.stat().st_size:,} bytes, cost "
        f"{sum(node.cost for node in kept):,}; {covered.bit_count():,} of {len(BITS):,} features"
    )


def choose(folder, nodes, ends):
    print(f"{len(nodes):,} blocks of {len(ends):,} tests")
    note_gates(nodes)
    quick = set()
    for name, end in ends.items():
        if QUICK.search(name) and sum(node.cost for node in end.path()) <= MAX_QUICK_CHAIN_COST:
            quick.update(end.path())
    everything = bits_of(list(BITS))
    cover(nodes, features_of("operation", "task", "reason", "engine", "batches"), quick)
    cover(nodes, everything, quick, QUICK_BUDGET)
    both = quick | {node for name, end in ends.items() if LONG.search(name) for node in end.path()}
    cover(nodes, features_of("gate"), both)
    cover(nodes, everything, both, LONG_BUDGET)
    missed = everything
    for node in both:
        missed &= ~node.features
    print(f"{missed.bit_count():,} features are in neither set")
    save(folder / "quick.xz", nodes, quick)
    save(folder / "long.xz", nodes, {each for node in both - quick for each in node.path()})


if __name__ == "__main__":
    choose(Path(sys.argv[1]), *read_logs(map(Path, sys.argv[2:])))
