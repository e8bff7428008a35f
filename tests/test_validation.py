"""``p2pledger.validation`` reaches a node's verdicts, receipts and roots, on both cores."""

import os
import pickle
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import astuple, replace

import pytest

from p2pledger import Cluster, Keypair, Reason, Transaction, Transfer, asset_id, core, delivery_versus_payment
from p2pledger.client.access.keyfiles import development_keypair
from p2pledger.engine.consensus.poa import poa_proof
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.node import chain as node_chain
from p2pledger.engine.node.batches import BadBatch, BatchPool, HeldBatch, check_batch
from p2pledger.engine.node.proposals import Proposals
from p2pledger.oversight.verification.walk import genesis_step
from p2pledger.primitives.chain.blocks import Block, sign_batch
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.changes import SetParameter
from p2pledger.primitives.market.governance import CastVote, Option, Propose
from p2pledger.validation import BadBlock, BadTransactions, Chain, FullBlock, Sandbox
from tests.engine.node.empty_archive import EmptyArchive
from tests.retired_rules import retired_rules_allowed

EUR, BOND = "EUR@BANK", "DE0001102580@CSD"
PRICE = "100.00 CNY@ICBC"
STRANGER = Keypair.from_seed(bytes(32))


def sandbox(**overrides):
    return Sandbox(["alice", "bob"], {EUR: 1_000, BOND: 10}, overrides=overrides)


def payments(chain, count):
    return [chain.transfer("alice", "bob", EUR, 1) for _ in range(count)]


def forged(transaction):
    return transaction[:-64] + STRANGER.sign(b"another message")


def test_a_block_settles_and_names_the_transactions_that_failed():
    chain = sandbox()
    alice, bob = chain.account("alice"), chain.account("bob")
    legs = {"security": asset_id(BOND), "quantity": 4, "money": asset_id(EUR), "price": 400}
    trade = delivery_versus_payment(seller=alice, buyer=bob, **legs)
    good = chain.sign(trade, "alice", "bob")
    lock = chain.operation("lock", account="bob", asset=EUR, amount=100, controller="alice")
    transactions = [good, chain.sign(trade, "alice"), chain.transfer("bob", "alice", EUR, 601), good]
    height, block = chain.height, chain.build([*transactions, chain.sign([lock], "bob")])
    assert chain.check(block).execution_s == 0
    assert chain.height == height

    result = chain.execute(block)
    assert result.refused() == {1: Reason.UNAUTHORISED, 2: Reason.INSUFFICIENT_FREE, 3: Reason.DUPLICATE}
    assert [receipt.succeeded for receipt in result.receipts()] == [True, False, False, False, True]
    assert core.merkle_root([receipt.encode() for receipt in result.receipts()]) == result.receipts_root
    assert (result.height, result.count, result.state_root) == (height + 1, 5, chain.state.root())
    assert [chain.balance(who, asset) for who in ("alice", bob) for asset in (EUR, BOND)] == [1_400, 6, 500, 14]
    assert min(block.build_s, *astuple(result.timings)) > 0
    assert result.timings.total_s == pytest.approx(sum(astuple(result.timings)))


def test_another_chain_follows_over_many_batches_and_epochs():
    chain = sandbox(epoch_blocks=2, max_batch_signatures=16)
    blocks = list(chain.opening)
    for count in (40, 0, 16, 17):
        blocks.append(chain.build(payments(chain, count)))
        assert len(blocks[-1].batches) == -(-count // 16)
        assert chain.execute(blocks[-1]).refused() == {}
    follower = Chain(chain.genesis)
    for block in blocks:
        follower.execute(block)
    assert (follower.height, follower.state_root) == (chain.height, chain.state_root)
    assert follower.balance("bob", EUR) == 1_073
    with pytest.raises(InvalidInput) as refusal:
        follower.build()
    assert refusal.value.code == "no_proposer"


def test_the_time_of_a_block_runs_scheduled_tasks():
    chain = sandbox()
    terms = {"gives": BOND, "gives_amount": 1, "takes": EUR, "takes_amount": 99, "lots": 3}
    offer = chain.operation("place_offer", by="alice", expires_ms="2026-03-03T00:00Z", **terms)
    assert chain.execute(chain.build([chain.sign([offer], "alice")])).refused() == {}
    assert chain.balance("alice", BOND) == 7
    chain.execute(chain.build(time_ms=chain.time_ms + 86_400_000))
    assert chain.balance("alice", BOND) == 10


def test_copies_execute_one_block_independently_in_threads():
    chain = sandbox()
    root, block = chain.state_root, chain.build(payments(chain, 200))
    with ThreadPoolExecutor(4) as threads:
        results = list(threads.map(lambda copy: copy.execute(block), [chain.copy() for _ in range(8)]))
    assert (chain.state_root, chain.balance("bob", EUR)) == (root, 1_000)
    assert results == [chain.execute(block)] * 8


@pytest.mark.slow
def test_many_accounts_are_funded_within_small_limits():
    names = [f"account-{number}" for number in range(300)]
    limits = {"max_transaction_bytes": 1_000, "max_batch_bytes": 1_160, "block_bytes": 1_160}
    chain = Sandbox(names, {EUR: 2**55, BOND: 0}, overrides=limits)
    assert {(chain.balance(name, EUR), chain.balance(name, BOND)) for name in names} == {(2**55, 0)}


def test_bad_transactions_are_refused_by_index_and_reason():
    chain, other = sandbox(), Sandbox(["alice", "bob"], {}, seed=1)
    good, transfer = payments(chain, 2), Transfer(chain.account("alice"), chain.account("bob"), asset_id(EUR), 1)
    bad = [forged(good[1]), b"junk", *payments(other, 1), chain.sign([transfer] * 257, "alice")]
    expected = {1: Reason.BAD_SIGNATURE, 2: Reason.MALFORMED, 3: Reason.WRONG_NETWORK, 4: Reason.TOO_LARGE}
    assert chain.screen([good[0], *bad, good[1]]) == expected
    with pytest.raises(BadTransactions, match="transaction 1 is refused, and 3 more") as refusal:
        chain.build([good[0], *bad, good[1]])
    assert (refusal.value.code, refusal.value.reasons) == ("bad_signature", expected)
    assert chain.execute(chain.build(good)).refused() == {}


def test_bad_arguments_are_refused_by_name():
    for code, call in [
        ("unknown_account", lambda: sandbox().transfer("alice", "carol", EUR, 1)),
        ("unknown_account", lambda: sandbox().sign([], "alice", "carol")),
        ("unknown_account", lambda: sandbox().balance(b"short", EUR)),
        ("unknown_asset", lambda: sandbox().balance("alice", "USD@BANK")),
        ("bad_amount", lambda: sandbox().transfer("alice", "bob", EUR, 1.5)),
        ("bad_amount", lambda: Sandbox(["alice"], {EUR: -1})),
        ("overflow", lambda: Sandbox(["alice", "bob"], {EUR: 2**63})),
        ("bad_isin", lambda: Sandbox(["alice"], {"GOLD@CSD": 1})),
        ("bad_asset_name", lambda: Sandbox(["alice"], {"euro": 1})),
        ("bad_configuration", lambda: Sandbox(["alice", "alice"], {})),
        ("usage", lambda: Sandbox("alice", {})),
        ("usage", lambda: Sandbox(["issuer"], {})),
        ("usage", lambda: sandbox(block_size=1)),
        ("bad_time", lambda: sandbox().build(time_ms=1)),
    ]:
        with pytest.raises(InvalidInput) as refusal:
            call()
        assert refusal.value.code == code


# Bad blocks


def with_header(full, **changes):
    block = Block.decode(full.block)
    return FullBlock(replace(block, header=replace(block.header, **changes)).encode(), full.batches)


def with_batches(full, *batches):
    digests = tuple(core.batch_digest(batch[1:-66]) for batch in batches)
    header = replace(Block.decode(full.block).header, batches_root=core.merkle_root(digests))
    return FullBlock(Block(header, digests).encode(), batches)


def batch_of(chain, transactions, maker=None):
    maker = maker or development_keypair(0, "node", "issuer")
    return sign_batch(core.encode_batch(chain.genesis.network_id, maker.public_key, 0, 99, transactions), maker)


def batches_of(chain, number, size):
    return [batch_of(chain, payments(chain, size)) for _ in range(number)]


def too_new(chain):
    """A transaction with an operation that the first rules version does not know."""
    return chain.sign(
        [chain.operation("activate_rules", version=2, epoch=3, approvals=[("00" * 32, "00" * 64)])], "bob"
    )


OF_THE_NODE = {
    "time_not_after_parent": lambda chain, good: with_header(good, time_ms=chain.time_ms),
    "foreign_state_root": lambda chain, good: with_header(good, parent_state_root=bytes(32)),
    "foreign_rules": lambda chain, good: with_header(good, protocol_version=3),
    "batch_already_ordered": lambda chain, good: with_batches(good, *chain.opening[-1].batches),
    "rules_not_in_force": lambda chain, good: with_batches(good, batch_of(chain, [too_new(chain)])),
    "too_many_batches": lambda chain, good: with_batches(good, *batches_of(chain, 4, 1)),
    "too_large": lambda chain, good: with_batches(good, *batches_of(chain, 3, 6)),
    "bad_signature": lambda chain, good: with_batches(good, batch_of(chain, [forged(*payments(chain, 1))])),
    "unknown_maker": lambda chain, good: with_batches(good, batch_of(chain, payments(chain, 1), STRANGER)),
}
"""Faults that a node's ``Proposals`` or ``check_batch`` name."""
OTHERS = {
    "malformed": lambda chain, good: FullBlock(good.block[:-1], good.batches),
    "truncated": lambda chain, good: FullBlock(good.block, [good.batches[0][:-1]]),
    "wrong_batches": lambda chain, good: FullBlock(good.block, batches_of(chain, 1, 1)),
    "wrong_network": lambda chain, good: with_header(good, network_id=bytes(8)),
    "wrong_parent": lambda chain, good: chain.opening[-1],
    "view_not_after_parent": lambda chain, good: with_header(good, view=1),
    "wrong_epoch": lambda chain, good: with_header(good, epoch=1),
    "wrong_validators": lambda chain, good: with_header(good, validators_hash=bytes(32)),
    "wrong_leader": lambda chain, good: with_header(good, proposer=STRANGER.public_key),
}


def small_sandbox():
    limits = {"max_transaction_bytes": 1_000, "max_batch_bytes": 2_000, "block_bytes": 4_000, "max_block_batches": 3}
    with retired_rules_allowed():
        return Sandbox(["alice", "bob"], {EUR: 1_000}, overrides=limits, rules=1)


@pytest.mark.parametrize("code", OF_THE_NODE | OTHERS)
def test_a_bad_block_is_refused_by_name_and_changes_nothing(code):
    chain = small_sandbox()
    good, untouched = chain.build(payments(chain, 3)), chain.copy()
    bad = (OF_THE_NODE | OTHERS)[code](chain, good)
    for call in (chain.check, chain.execute):
        with pytest.raises(BadBlock, match=f"not valid at height {chain.height + 1}") as refusal:
            call(bad)
        assert refusal.value.code == code
    assert (chain.height, chain.state_root) == (untouched.height, untouched.state_root)
    assert chain.execute(good) == untouched.execute(good)


@pytest.mark.usefixtures("retired_rules")
def test_a_block_of_an_unknown_rules_version_is_refused():
    chain = Sandbox(["alice"], {}, overrides={"epoch_blocks": 4}, rules=1)
    while chain.height < 4:
        chain.execute(chain.build())
    for call in (chain.check, chain.execute):  # Only the first version can be left without a trace in the state.
        with pytest.raises(BadBlock) as refusal:
            call(with_header(chain.build(), protocol_version=99))
        assert refusal.value.code == "unknown_rules"


def test_a_producer_cannot_use_its_slot_at_another_time():
    genesis, key = replace(sandbox().genesis, engine="poa"), development_keypair(0, "node", "issuer")
    chain, slot_ms = Chain(genesis), genesis.parameters.slot_ms
    state_root, receipts_root = genesis_step(genesis).after.roots
    first = replace(genesis.block.header, height=1, view=1, parent=genesis.block.id, proposer=key.public_key)
    first = replace(first, parent_state_root=state_root, parent_receipts_root=receipts_root, proof=poa_proof(1))

    def check(after_ms):
        return chain.check(FullBlock(Block(replace(first, time_ms=chain.time_ms + after_ms), ()).sealed(key).encode()))

    for after_ms in (slot_ms, 2 * slot_ms - 1):
        check(after_ms)
    for after_ms in (slot_ms - 1, 2 * slot_ms):
        with pytest.raises(BadBlock) as refusal:
            check(after_ms)
        assert refusal.value.code == "slot_mismatch"


def test_a_block_needs_all_its_batches_and_build_keeps_to_the_capacity():
    chain = small_sandbox()
    with pytest.raises(BadBlock, match="names 1 batches, and comes with 0"):
        chain.execute(FullBlock(chain.build(payments(chain, 1)).block))
    with pytest.raises(BadBlock, match="block_bytes") as refusal:
        chain.build(payments(chain, 18))
    assert refusal.value.code == "too_large"


@pytest.mark.slow
def test_a_vote_changes_the_capacity_and_batches_are_cut_to_it():
    chain = sandbox()
    issuer, option = chain.account("issuer"), Option("count work", (SetParameter("block_work", 400_000).encode(),))
    proposal = Propose(issuer, bytes(16), "capacity", (option,))
    votes = [chain.sign([each], "issuer") for each in (proposal, CastVote(issuer, proposal.id, (1,)))]
    assert chain.execute(chain.build(votes)).refused() == {}
    chain.execute(chain.build())
    issue = chain.operation("issue", asset=EUR, target="bob", amount=1)
    block = chain.build(chain.sign([issue], "issuer") for _ in range(200))
    assert len(block.batches) > 1
    assert chain.execute(block).refused() == {}
    with pytest.raises(BadBlock) as refusal:
        chain.build(chain.sign([issue], "issuer") for _ in range(700))
    assert refusal.value.code == "too_much_work"


@pytest.mark.parametrize("code", ["", *OF_THE_NODE])
def test_a_validator_gives_the_same_verdict(code):
    chain = small_sandbox()
    genesis, good = chain.genesis, chain.build(payments(chain, 3))
    full, parent = OF_THE_NODE[code](chain, good) if code else good, Block.decode(chain.opening[-1].block)
    pool = BatchPool(genesis.parameters, recent=dict.fromkeys(parent.digests, b""))
    for data in full.batches:
        checked = check_batch(
            data, genesis.network_id, genesis.parameters, lambda key, _: key == parent.header.proposer
        )
        if isinstance(checked, BadBatch):
            assert checked.code == code
            return
        pool.add(HeldBatch(data, checked, 0, 0))
    outcome = Outcome(chain.state, b"", b"", chain.state_root, Block.decode(good.block).header.parent_receipts_root)
    proposals = Proposals(genesis, bytes(32), node_chain.Chain(parent, outcome), pool, EmptyArchive())
    proposals.request_verdict(Block.decode(full.block), b"")
    assert [verdict.reason for verdict in proposals.collect_verdicts(chain.time_ms, 0)] == [code]


# Real clusters, and the reference core

REPLAY = """
import pickle, sys
from p2pledger import Genesis, core
from p2pledger.validation import Chain, Sandbox
genesis, blocks = pickle.load(sys.stdin.buffer)
chain, own = Chain(Genesis.decode(genesis)), Sandbox(["alice", "bob"], {"EUR@BANK": 9})
built = own.build([own.transfer("alice", "bob", "EUR@BANK", units) for units in (4, 6)])
pickle.dump((core.compiled, [chain.execute(block) for block in blocks], built, own.execute(built)), sys.stdout.buffer)
"""


def replayed_by(choice, genesis, blocks):
    done = subprocess.run(
        [sys.executable, "-c", REPLAY],
        input=pickle.dumps((genesis.encode(), blocks)),
        env={**os.environ, "P2PLEDGER_CORE": choice},
        stdout=subprocess.PIPE,
        check=True,
    )
    return pickle.loads(done.stdout)


@pytest.mark.slow
@pytest.mark.parametrize(("engine", "overrides"), [("simplex", {"epoch_blocks": 4}), ("dpos", {"slot_ms": 100})])
async def test_a_real_cluster_has_the_same_verdicts_receipts_and_roots(engine, overrides):
    money, bond = "CNY@ICBC", "CND100000017@CSDC"
    async with Cluster(4, seed=7, engine=engine, overrides=overrides, processes=False) as cluster:
        ledger, genesis = await cluster.ledger("broker-1"), cluster.genesis
        client, chain = await cluster.client(oversees=True), Chain(genesis)
        payment = {"source": "broker-1", "target": "broker-2", "asset": money}
        terms = {"gives": bond, "gives_amount": 1, "takes": money, "takes_amount": "1.00", "lots": 5}
        outcomes = await ledger.each_of(
            [
                *(("transfer", payment | {"amount": amount}) for amount in (1, 10**9, 2, 0)),
                ("trade", {"seller": "broker-3", "buyer": "broker-4", "security": bond, "quantity": 1, "price": PRICE}),
                ("place_offer", {"by": "broker-5", "expires_ms": "2100-01-01T00:00Z", **terms}),
            ]
        )
        assert [each.ok for each in outcomes] == [True, False, True, False, True, True]

        one, two = chain.account("broker-1"), chain.account("broker-2")
        body = Transaction(genesis.network_id, 500, bytes(16), one, (Transfer(one, two, asset_id(money), 1),))
        bad = [forged(body.sign([STRANGER])), b"junk", replace(body, network_id=bytes(8)).sign([STRANGER])]
        assert chain.screen(bad) == dict(enumerate((await ledger.client.submit(bad)).codes))

        holdings = await ledger.holdings("broker-2")
        status, blocks, results = await ledger.client.status(), [], []
        for height in range(1, status.state_height + 1):
            answer = await client.block(height)
            batches = [await client.batch(digest) for digest in Block.decode(answer.block).digests]
            blocks.append(FullBlock(answer.block, batches))
            results.append(chain.execute(blocks[-1]))
            assert results[-1].codes == answer.codes

    assert chain.state_root == status.state_root
    assert chain.balance("broker-2", money) == 100 * holdings[money] == 10**9 + 300
    receipts = {each.id: (result.height, each.code) for result in results for each in result.receipts()}
    assert [receipts[each.id] for each in outcomes] == [(each.height, each.code) for each in outcomes]
    if engine == "simplex":
        assert chain.height > overrides["epoch_blocks"]
        is_compiled, *on_reference = replayed_by("reference", genesis, blocks)
        assert not is_compiled
        assert on_reference[0] == results
        assert on_reference[2].refused() == {1: Reason.INSUFFICIENT_FREE}
        assert replayed_by("", genesis, blocks) == (core.compiled, *on_reference)


def test_a_later_operation_can_name_a_created_record():
    chain = sandbox()
    terms = {"gives": BOND, "gives_amount": 1, "takes": EUR, "takes_amount": 100, "lots": 3}
    offer = chain.operation("place_offer", by="alice", expires_ms="2100-01-01T00:00Z", **terms)
    terms = {"gets": BOND, "gets_amount": 1, "pays": EUR, "pays_amount": 100, "lots": 1}
    take = chain.operation("take_offer", by="bob", offer=chain.record_id(offer), **terms)
    assert not chain.execute(chain.build([chain.sign([offer], "alice"), chain.sign([take], "bob")])).refused()
    assert chain.balance("bob", BOND) == 11


def test_arguments_of_the_wrong_type_are_refused():
    chain = sandbox()
    operation = chain.operation("transfer", source="alice", target="bob", asset=EUR, amount=1)
    transaction = chain.sign([operation], "alice")
    for call, arguments, reason in (
        (Chain, ["genesis.bin"], "must be a Genesis"),
        (chain.execute, [[transaction]], "must be a FullBlock"),
        (chain.check, [transaction], "must be a FullBlock"),
        (chain.sign, [operation, "alice"], "must be a list"),
        (chain.build, [transaction], "list of bytes"),
        (chain.build, [[operation]], "list of bytes"),
        (chain.screen, [transaction], "list of bytes"),
    ):
        with pytest.raises(InvalidInput, match=reason):
            call(*arguments)
