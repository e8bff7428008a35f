"""Under pos, the stake on recent producers follows from STAKES through upgrades, forks and snapshots, in both cores."""

import os
import random
import subprocess
import sys
from collections import Counter
from copy import copy
from dataclasses import replace
from pathlib import Path

import pytest

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.elections import pos, stake_total
from p2pledger.engine.ledger.snapshot import export_chunks, import_chunks
from p2pledger.engine.ledger.tables import Stake
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.primitives.chain import genesis
from p2pledger.primitives.chain import transactions as tx
from p2pledger.primitives.market.drafts import ExecuteDraft, PostDraft, encode_operations
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason
from tests.engine.ledger.elections.staking import ALICE, PRODUCER, founded, send, stake, total
from tests.engine.ledger.engines import Chain, network
from tests.engine.network.small_network import ACCOUNTS, NODE_KEYS, SmallNetwork, chain_genesis
from tests.market.features.validators.frozen_stakes import NEW, OLD, frozen
from tests.market.small_market import key

WINDOW, UPGRADE_HEIGHT, SEED = 7, 4, 1
KEYS = [key(f"producer-{number}").public_key for number in range(6)]
IDLE_KEY = bytes(32)


def stakes_in(version):
    return dict(Books(version).rows(Stake))


def staked_on(stakes, keys):
    return sum(row.amount for row in stakes.values() if row.key in keys)


def through_snapshot(version, directory):
    snapshots = Snapshots(directory, network_id=bytes(8))
    snapshot = snapshots.check(snapshots.write(1, bytes(32), version.root(), export_chunks(version)))
    return import_chunks(snapshot.rows(), root=snapshot.state_root)


def walk(seed, blocks, before_block=lambda chain: None):
    """Check random blocks against the protocol reference. Return their state roots, and a count of the results."""
    generator, roots, results = random.Random(seed), [], Counter()
    stakes = [genesis.Stake(ALICE, 4**number, each) for number, each in enumerate(KEYS)]
    start = replace(network("pos", difficulty_window=WINDOW), stakes=(*stakes, genesis.Stake(ALICE, 9_000, IDLE_KEY)))
    chain, producers, average = Chain(start, rules_version=4), [], 0
    for height in range(1, blocks + 1):
        chain.rules_version = 5 if height >= UPGRADE_HEIGHT else 4
        before_block(chain)
        stakes = stakes_in(chain.version)
        active = KEYS if height < 10 else KEYS[:2]  # The others leave the list, unless these have no stake.
        eligible = [name for name, row in stakes.items() if row.key in active] or list(stakes)
        winner = generator.choice(eligible)
        header = chain.header(producer=stakes[winner].key, proof=winner)
        new = stake(4 ** generator.randrange(6), height, generator.choice(KEYS))
        others = [name for name, row in stakes.items() if row.key != IDLE_KEY]
        withdrawn = generator.sample(others, min(2, len(others)))
        operations = [new, *(tx.Unstake(ALICE, name) for name in withdrawn)] if height >= UPGRADE_HEIGHT else [new]
        generator.shuffle(operations)
        receipts = chain.block(*(chain.signed(one, "alice") for one in operations), at=header)
        roots.append(chain.version.root().hex())
        if height < UPGRADE_HEIGHT:
            assert total(chain) is None
            continue
        was_filling, producers = len(producers) < 63, [*producers, header.proposer][-64:]
        producing = staked_on(stakes, producers)
        average = producing + int((average - producing) * (WINDOW - 1) / WINDOW)
        average = max(average, producing) if was_filling else average
        for operation, receipt in zip(operations, receipts, strict=True):
            if operation is new:
                stakes[new.id], is_allowed = Stake(ALICE, new.amount, height, new.key), True
            else:
                rest = {name: row for name, row in stakes.items() if name != operation.stake}
                is_listed = stakes[operation.stake].key in producers
                is_allowed = not is_listed or 16 * staked_on(rest, producers) >= max(1, average)
                is_allowed &= len(producers) >= 63 or 16 * staked_on(rest, producers) >= total(chain).average
                stakes = rest if is_allowed else stakes
                results[is_listed, is_allowed] += 1
            assert receipt.reason.title == ("ok" if is_allowed else "stake_needed")
        row, producing = total(chain), staked_on(stakes_in(chain.version), producers)
        assert (row.producers, row.producing, row.producing_average) == (tuple(producers), producing, average)
    return roots, results


@pytest.mark.slow
def test_abandoned_blocks_and_snapshots_change_no_root(tmp_path):
    def restore_and_fork(chain):
        if chain.height not in (3, 4, 30, 66, 67, 68, 75):  # Around the upgrade, and as keys leave the list.
            return
        chain.version = through_snapshot(chain.version, tmp_path)
        rival = copy(chain)
        withdrawals = [rival.signed(tx.Unstake(ALICE, name), "alice") for name in stakes_in(rival.version)]
        rival.block(*withdrawals[:3], at=rival.header(producer=IDLE_KEY))
        assert stake_total.check_total(rival.version) == []

    roots, results = walk(SEED, 80)
    assert set(results) == {(True, True), (True, False), (False, True), (False, False)}
    assert walk(SEED, 80, restore_and_fork)[0] == roots


@pytest.mark.slow
@pytest.mark.reference_core
@pytest.mark.skipif(not core.compiled, reason="needs the compiled core")
def test_the_reference_core_gives_the_same_roots():
    code = f"from {__name__} import core, walk; print(core.compiled, *walk({SEED}, 80)[0])"
    environment, root = {**os.environ, "P2PLEDGER_CORE": "reference"}, Path(__file__).parents[4]
    printed = subprocess.check_output([sys.executable, "-c", code], env=environment, cwd=root, text=True)
    assert printed.split() == ["False", *walk(SEED, 80)[0]]


def test_stakes_count_as_producing_while_the_total_is_incomplete(monkeypatch):
    monkeypatch.setattr(stake_total, "KEYS_PER_PAGE", 1)
    chain, _ = founded(1_000, rules_version=4)
    send(chain, *(stake(1, number, bytes([number]) * 32) for number in range(10)))
    chain.rules_version = 5
    assert send(chain, stake(450, 20)) + send(chain) == ["ok"]
    row = total(chain)
    assert (row.is_complete, row.producing, row.producing_average) == (False, 1_450, 1_450)


def test_a_freeze_leaves_the_producing_stake_and_its_withdrawal_lowers_it():
    chain, _ = frozen()
    assert send(chain, NEW) == ["order_stops"]
    before = total(chain).producing
    assert send(chain, tx.Unstake(ALICE, OLD.id)) == ["ok"]
    assert total(chain).producing == before - OLD.amount


def test_neither_a_draft_nor_a_new_account_key_avoids_the_limit():
    chain, (last,) = founded(1_000)
    draft = PostDraft(ALICE, bytes(16), encode_operations([last]), chain.header().time_ms + 10**7)
    assert send(chain, stake(5_000, 0, IDLE_KEY), draft) == ["ok", "ok"]
    assert send(chain, [ExecuteDraft(draft.id, ALICE), last]) == ["stake_needed"]
    assert send(chain, tx.SetPolicy(ALICE, replace(Policy.of(key("bob").public_key), version=2))) == ["ok"]
    (receipt,) = chain.block(chain.signed(last, "bob", payer=ALICE), at=chain.header(producer=PRODUCER))
    assert (receipt.reason.title, total(chain).producing) == ("stake_needed", 1_000)


@pytest.mark.slow
def test_nodes_agree_after_a_reorganisation_reverts_a_withdrawal(tmp_path):
    """Each side permits one of two withdrawals. Then the nodes restart from a snapshot, from blocks, and empty."""
    owner, keys = ACCOUNTS["A"], [each.public_key for each in NODE_KEYS[:3]]
    amounts = zip([*keys, *keys[:2], IDLE_KEY], (100, 100, 100, 10_000, 20_000, 5_000), strict=True)
    stakes = tuple(genesis.Stake(owner, amount, each) for each, amount in amounts)
    start = chain_genesis("pos", 3, finality_depth=8, coin_age_cap=2)
    nodes = SmallNetwork(replace(start, stakes=stakes, rules=5))
    nodes.run(8_000)
    first, second = (
        next(name for name, row in pos.stakes_of(nodes.peers[0].node.final_version, each) if row.amount > 100)
        for each in keys[:2]
    )

    def large_stakes(number):
        return {first, second} & stakes_in(nodes.peers[number].node.head.entry.outcome.version).keys()

    nodes.cut = {frozenset((0, 1)), frozenset((0, 2))}
    nodes.submit(0, nodes.transaction(tx.Unstake(owner, first)))
    nodes.submit(1, nodes.transaction(tx.Unstake(owner, second)))
    for _ in range(100):
        nodes.run(100)
        if (large_stakes(0), large_stakes(1)) == ({second}, {first}):
            break
    assert (large_stakes(0), large_stakes(1)) == ({second}, {first})
    nodes.cut = set()
    for _ in range(300):
        nodes.run(1_000)
        if large_stakes(0) == large_stakes(1):
            break
    nodes.run(12_000)
    assert any(fork.reverted for peer in nodes.peers for fork in peer.node.head.forks)
    assert sorted(nodes.settled().values()) == [bytes(4), Reason.STAKE_NEEDED.to_bytes(2, "big") + bytes(2)]

    node = nodes.peers[0].node
    state, height = through_snapshot(node.final_version, tmp_path), node.final_height
    for number in range(3):
        nodes.crash(number)
    nodes.restart(0, recovery=replace(nodes.disks[0].recovery(), state=state, state_height=height))
    nodes.restart(1)
    nodes.restart(2, empty=True)
    nodes.run(5_050)
    assert not nodes.halted
    assert min(nodes.heights()) > height
    assert len(nodes.roots()) == 1
    assert len(large_stakes(2)) == 1
    assert stake_total.check_total(nodes.peers[2].node.final_version) == []
