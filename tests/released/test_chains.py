"""Released rules never change: chains that a release executed give the same receipts and roots today.

A failure here means that a change alters the result of a block under a released rules version. Put the change behind
the newest rules version. Never record the chains again: networks have stored blocks like these.
"""

from collections.abc import Iterator
from functools import cache
from itertools import product

import msgpack
import pytest

from p2pledger import _reference, core
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block, execute_block_in_python
from p2pledger.primitives.applications.code import allow_code, load_code
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.versions import Gate
from tests.market.small_market import copy_into
from tests.released.history import NEWEST_RULES_OF, RECORDED, RELEASED
from tests.released.recorder.chain_file import Block, Recording, height, operation_codes, rules_version, with_rows

RELEASES = sorted(path.parent.name for path in RECORDED.glob("*/quick.xz"))
LIMITS = core.Limits(100_000, 65_535, 65_535, 2**24, 2**24)
EXECUTORS = {
    "compiled": (core, execute_block),
    "reference": (_reference, execute_block),
    "python": (core, execute_block_in_python),
}
"""Both cores with their bulk paths; and the rules in Python alone, since a bulk path hides them for plain cases."""
RELEASED_COUNTS = {
    "e67925b": ((1, 3, 4), 113, 25),
    "8f7fdf91": ((1, 3, 4, 5), 194, 59),
    "c7905d87": ((1, 3, 4, 5, 6), 201, 60),
    "ee852d0a": ((1, 3, 4, 5, 6, 7), 209, 67),
    "451179b2": ((1, 3, 4, 5, 6, 7, 8), 213, 77),
    "fe8463c5": ((1, 3, 4, 5, 6, 7, 8, 9), 214, 81),
}
"""Release -> its rules versions, and the numbers of its operations and of its kinds of scheduled tasks."""
UNRECORDED_REASONS = {
    "restricted": "no rule gives it any more",
    "internal_fault": "it takes a bug",
    "allowance_exceeded": "a program sees it as a revert, so receipts have it as their rule",
    "too_many_refusals": "it takes over a thousand refusals of one party",
}
UNRECORDED_GATES = {
    "8f7fdf91": {
        "FAULTS_ARE_CONTAINED": "it takes a bug",
        "PAGED_EXPIRY": "it takes over 65,536 transactions",
        "RETENTION": "it only admits a parameter of the genesis, which some chains set",
    },
    "c7905d87": {
        "FAULTS_END_NO_CONTRACT": "it takes a bug",
        "POOLS_HAVE_NO_LEGS": "a chain has the refusal, but the recorder cannot switch off a gate of the compiled core",
    },
    "ee852d0a": {},
    "451179b2": {
        "APPROVED_STEPS_IN_BULK": "chains have such steps, but the recorder cannot switch off a gate of the core",
        "CLOSED_GENESIS": "it only admits a parameter of the genesis, which a chain sets",
        "PARTY_ACCESS": "it only admits a parameter of the genesis, which a chain sets",
        "NEW_VALIDATORS_FINALISE": "it decides when a block is proposed, and no block's result",
    },
    "fe8463c5": {
        "APPLICATIONS": "it only admits a genesis with an application, which some chains have",
        "CUM_ONLY_TAKES": "it only decides whether a view quotes routes; the schema gates the field of the operation",
        "PASSED_TURNS": "it decides who proposes a block, and no block's result",
    },
}


@cache
def recording_of(release: str, size: str) -> Recording:
    return Recording.load(RECORDED / release / f"{size}.xz")


def differences(recording: Recording, block: Block, outcome: Outcome) -> Iterator[str]:
    def text(code: int, operation: int, rule: str) -> str:
        return f"{recording.reasons.get(code, code)} at operation {operation}, rule {rule!r}"

    for index, (expected, receipt) in enumerate(zip(block.receipts, outcome.receipts(), strict=True)):
        actual = (receipt.code, receipt.operation, outcome.rules.get(index, ""))
        if actual != expected:
            names = ", ".join(dict.fromkeys(recording.operations[code] for code in operation_codes(block)[index]))
            yield f"transaction {index} ({names}): expected {text(*expected)}; got {text(*actual)}"
    if outcome.receipts_root != block.receipts_root:
        yield "the receipts root differs"
    if outcome.state_root != block.state_root:
        operations = dict.fromkeys(recording.operations[code] for codes in operation_codes(block) for code in codes)
        tasks = [recording.tasks[kind] for kind in block.tasks]
        yield f"the state root differs after the scheduled tasks {tasks} and the operations {list(operations)}"


def replay(recording: Recording, executor: str) -> list[str]:
    """Return a description of the first wrong block of each chain. Blocks that chains share are executed once."""
    implementation, execute = EXECUTORS[executor]
    trees, failures = {}, []
    for chain in recording.chains:
        if chain.genesis not in trees:
            genesis = Genesis.decode(chain.genesis)
            for source, name in recording.applications if genesis.application else ():
                allow_code(genesis.network_id, load_code(source, name, "recorded application"))
            trees[chain.genesis] = Chainspec.of(genesis), copy_into(implementation, genesis_state(genesis)), {}
        spec, state, children = trees[chain.genesis]
        for block in chain.blocks:
            if block not in children:
                where = f"{chain.name}, height {height(block)}, rules version {rules_version(block)}"
                try:
                    header = Header.of(msgpack.unpackb(block.header, use_list=False))
                    batches = [implementation.scan_batch(batch, spec.network_id, LIMITS) for batch in block.batches]
                    outcome = execute(with_rows(state, block.parked_rows), batches, header=header, spec=spec)
                except Exception as error:
                    error.add_note(f"in {where}")
                    raise
                if found := list(differences(recording, block, outcome)):
                    failures.append("\n    ".join([where, *found[:4]]))
                children[block] = None if found else outcome.version, {}
            state, children = children[block]
            if state is None:
                break
    return failures


def require_equal_results(release: str, recording: Recording, executor: str) -> None:
    if failures := replay(recording, executor):
        pytest.fail("\n".join([f"{len(failures)} blocks differ from {release}:", *failures[:10]]), pytrace=False)


def replay_case(release: str, size: str, executor: str):
    """The compiled core always replays everything. The newest release's chains have every released rules version."""
    is_short = executor == "compiled" or (size == "quick" and release == RELEASED[-1])
    marks = [] if is_short else [pytest.mark.full_size]
    if (release, size, executor) != (RELEASED[-1], "quick", "compiled"):
        marks.append(pytest.mark.slow)
    return pytest.param(release, size, executor, marks=marks)


IN_PARTS = {(RELEASED[-1], "quick", "python"): 8, (RELEASED[-1], "long", "python"): 32}
"""These replays reach most branches of the rules, so they are quick tests. Each has this many parts."""
WHOLE = [each for each in product(RELEASES, ("quick", "long"), EXECUTORS) if each not in IN_PARTS]


@pytest.mark.parametrize(("release", "size", "executor"), [replay_case(*each) for each in WHOLE])
def test_recorded_chains_replay_to_their_receipts_and_roots(release: str, size: str, executor: str) -> None:
    if executor == "compiled" and not core.compiled:
        pytest.skip("the core is not compiled")
    require_equal_results(release, recording_of(release, size), executor)


@pytest.mark.parametrize(
    ("release", "size", "executor", "part"),
    [(*each, part) for each, count in IN_PARTS.items() for part in range(count)],
)
def test_the_newest_chains_replay_in_python(release: str, size: str, executor: str, part: int) -> None:
    recording, count = recording_of(release, size), IN_PARTS[release, size, executor]
    start, end = (len(recording.chains) * each // count for each in (part, part + 1))
    require_equal_results(release, recording._replace(chains=recording.chains[start:end]), executor)


@pytest.mark.parametrize("release", sorted({*RELEASES, *RELEASED_COUNTS}))
def test_the_quick_chains_use_every_operation_task_and_reason(release: str) -> None:
    recording = recording_of(release, "quick")
    assert (recording.rules_versions, len(recording.operations), len(recording.tasks)) == RELEASED_COUNTS[release]
    blocks = {block for chain in recording.chains for block in chain.blocks}
    succeeded = {
        code
        for block in blocks
        if rules_version(block) == recording.rules_versions[-1]
        for codes, (reason, _, _) in zip(operation_codes(block), block.receipts, strict=True)
        if reason == 0
        for code in codes
    }
    tasks = {kind for block in blocks for kind in block.tasks}
    reasons = {reason for block in blocks for reason, _, _ in block.receipts}
    assert [name for code, name in recording.operations.items() if code not in succeeded] == []
    assert [name for kind, name in recording.tasks.items() if kind not in tasks] == []
    assert {name for code, name in recording.reasons.items() if code not in reasons} <= {*UNRECORDED_REASONS}
    assert any(block.backlog and len(block.receipts) > 1 for block in blocks)
    assert any(len(block.batches) > 1 for block in blocks)
    assert any({*map(rules_version, chain.blocks)} == {*recording.rules_versions} for chain in recording.chains)


@pytest.mark.parametrize("release", UNRECORDED_GATES)
def test_a_recorded_result_depends_on_every_gate_of_a_release(release: str) -> None:
    recordings = [recording_of(release, size) for size in ("quick", "long")]
    gates = {gate.name for gate in Gate if gate.since == NEWEST_RULES_OF[release]}
    assert gates == {*recordings[0].gates}, "a new gate belongs to the newest rules version"
    chains = [chain for recording in recordings for chain in recording.chains]
    recorded = {name for chain in chains for block in chain.blocks for name in block.gates}
    assert gates - recorded == {*UNRECORDED_GATES[release]}


@pytest.mark.parametrize("executor", EXECUTORS)
def test_a_wrong_result_is_reported_with_its_place(executor: str) -> None:
    recording = recording_of("e67925b", "quick")
    chain = next(chain for chain in recording.chains if "both_activations" in chain.name)
    first, second = chain.blocks[:2]
    for wrong, expected in (
        ({"receipts": ((1, 0, "a rule"),)}, "transaction 0 (define): expected expired at operation 0, rule 'a rule'"),
        (
            {"state_root": bytes(32)},
            "the state root differs after the scheduled tasks [] and the operations ['define']",
        ),
        ({"receipts_root": bytes(32)}, "the receipts root differs"),
    ):
        altered = chain._replace(blocks=(first, second._replace(**wrong), *chain.blocks[2:]))
        [failure] = replay(recording._replace(chains=(altered,)), executor)
        assert failure.startswith(f"{chain.name}, height 2, rules version 1\n    {expected}")
