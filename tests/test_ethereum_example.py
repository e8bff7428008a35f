"""The trade of examples/ethereum, between a closed network and py-evm. Each party has only its own keys."""

import hashlib
import secrets
import shutil
import subprocess
import sys
from contextlib import ExitStack
from dataclasses import replace
from datetime import timedelta
from importlib import import_module

import pytest

from p2pledger import Refused, sync
from tests.example_programs import REPOSITORY
from tests.polling import wait_until

pytestmark = pytest.mark.slow
FOLDER = REPOSITORY / "examples" / "ethereum"
HOUR_S = 3_600
SELLER, BUYER = "broker-1", "broker-2"


@pytest.fixture(scope="module")
def example():
    limit = sys.getrecursionlimit()
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(FOLDER)
        yield import_module("demo"), import_module("swap")
    sys.setrecursionlimit(limit)  # py-evm raises it.


@pytest.fixture(scope="module")
def network(tmp_path_factory):
    folder = tmp_path_factory.mktemp("ethereum") / "cluster"
    with sync.Cluster(1, seed=7, directory=folder) as cluster:
        close = [sys.executable, "-m", "p2pledger", "network", "readers", "close", "-d", folder]
        subprocess.run(close, check=True)
        keys = (folder / "keys").rename(folder.with_name("keys"))
        with ExitStack() as stack:
            ledgers = []
            for name in (SELLER, BUYER):
                (folder / "keys").mkdir()
                shutil.copy(keys / f"{name}.json", folder / "keys")
                ledgers.append(stack.enter_context(sync.connect(folder, member=name)))
                assert ledgers[-1].client.readers().statement.is_closed
                shutil.rmtree(folder / "keys")
            (folder / "keys").mkdir()
            yield cluster, *ledgers


class Trade:
    def __init__(self, demo, swap, cluster, *ledgers):
        self.demo, self.swap, self.cluster, self.ledgers = demo, swap, cluster, ledgers
        self.chain, self.secret = demo.EthereumTesterProvider(), secrets.token_bytes(32)
        self.wallets = demo.connect_new_account(self.chain), demo.connect_new_account(self.chain)
        self.terms = demo.agree(*self.wallets, hashlib.sha256(self.secret).digest(), self.now_s())
        self.seller, self.buyer = self.parties(self.terms)
        self.before = self.positions()

    def parties(self, terms):
        seller = self.swap.Seller(terms, self.ledgers[0], self.wallets[0])
        return seller, self.swap.Buyer(terms, self.ledgers[1], self.wallets[1])

    def now_s(self):
        return self.ledgers[0].clock_ms() // 1_000

    def positions(self):
        terms = self.terms
        token = self.swap.contract_at(self.wallets[0], "token", terms.token).functions
        bonds = [ledger.holdings(name)[terms.bond] for ledger, name in zip(self.ledgers, (SELLER, BUYER), strict=True)]
        return [*bonds, *(token.balanceOf(each).call() for each in (terms.seller_address, terms.buyer_address))]

    def expect(self, *, bond_moved, cash_moved):
        bonds, cash = self.terms.quantity * bond_moved, self.terms.price * cash_moved
        expected = [held + change for held, change in zip(self.before, (-bonds, bonds, cash, -cash), strict=True)]
        wait_until(self.positions, expected.__eq__, timeout_s=30)

    def lock_both(self):
        locked = self.seller.lock_bond(self.secret)
        self.buyer.lock_cash(locked.height, locked.id)

    def wait_until(self, time_s):
        """Move both chains forward. Ethereum's next block has this time."""
        self.cluster.advance(timedelta(seconds=time_s - self.now_s()))
        self.chain.ethereum_tester.time_travel(time_s)
        self.seller.ledger.transfer(SELLER, BUYER, "CNY@ICBC", 1).check()

    def claim_unchecked(self, secret):
        self.swap.send(self.wallets[0], self.seller.locks.claim(self.terms.cash_lock, secret))


@pytest.fixture
def trade(example, network):
    return Trade(*example, *network)


def reverts(reason):
    return pytest.raises(Exception, match=f"execution reverted: {reason}")


def test_the_demonstration_runs(tmp_path):
    output = subprocess.check_output([sys.executable, FOLDER / "demo.py"], cwd=tmp_path, text=True)
    assert output.splitlines() == ["the buyer got 50 bonds", "the seller got 5,012.50 tokens"]


def test_the_trade_settles_once_also_if_the_parties_restart(trade):
    trade.lock_both()
    assert trade.seller.lock_bond(trade.secret).is_repeat
    with reverts("exists"):
        trade.lock_both()
    assert trade.buyer.claim_bond() is None
    with reverts("wrong secret"):
        trade.claim_unchecked(bytes(32))
    seller, buyer = trade.parties(trade.terms)
    seller.claim_cash(trade.secret)
    buyer.withdraw_cash()  # Whoever sends it, the seller is paid.
    buyer.claim_bond()
    with reverts("not open"):
        seller.withdraw_cash()
    trade.expect(bond_moved=True, cash_moved=True)


def test_the_bond_returns_if_the_buyer_walks_away(trade):
    locked = trade.seller.lock_bond(trade.secret)
    with pytest.raises(trade.swap.Unsafe, match="no final lock"):
        trade.seller.claim_cash(trade.secret)
    trade.wait_until(trade.terms.bond_deadline_s + 1)
    trade.expect(bond_moved=False, cash_moved=False)
    with pytest.raises(trade.swap.Unsafe, match="has ended"):
        trade.buyer.lock_cash(locked.height, locked.id)


def test_both_sides_return_if_the_seller_walks_away(trade):
    trade.lock_both()
    with reverts("early"):
        trade.buyer.withdraw_cash()
    trade.wait_until(trade.terms.cash_deadline_s + 2)
    trade.buyer.withdraw_cash()
    assert trade.buyer.claim_bond() is None
    trade.wait_until(trade.terms.bond_deadline_s + 1)
    trade.expect(bond_moved=False, cash_moved=False)


def test_the_buyer_pays_for_no_lock_with_other_terms(trade):
    deadline_ms = trade.terms.bond_deadline_s * 1_000
    for wrong in (
        {"amount": 49},
        {"asset": "CNY@ICBC"},
        {"beneficiary": "broker-3"},
        {"preimage_hash": bytes(32)},
        {"expires_ms": trade.terms.cash_deadline_s * 1_000},
        {"after_ms": deadline_ms},
        {"after_height": 10**9},
        {"signers": [SELLER], "threshold": 1},
    ):
        terms = replace(trade.terms, secret_hash=secrets.token_bytes(32))
        locked = trade.seller.ledger.do("open_escrow", **terms.bond_lock | wrong).check()
        # The right operation is in a block too, but refused, since its identifier is taken.
        refused = trade.seller.ledger.do("open_escrow", **terms.bond_lock)
        for outcome in (locked, refused):
            with pytest.raises(trade.swap.Unsafe, match="not locked on the agreed terms"):
                trade.parties(terms)[1].lock_cash(outcome.height, outcome.id)
    assert trade.positions()[2:] == trade.before[2:]
    trade.wait_until(trade.terms.bond_deadline_s + 1)


def test_the_seller_reveals_nothing_for_a_lock_with_other_terms(trade):
    terms, wallet, send = trade.terms, trade.wallets[1], trade.swap.send
    for wrong in (
        {"price": 5},
        {"token": trade.demo.deploy(wallet, "token", terms.price)[0]},
        {"seller_address": terms.buyer_address},
        {"secret_hash": bytes(32)},
        {"cash_deadline_s": terms.cash_deadline_s - 1},
    ):
        other = replace(terms, **wrong)
        send(wallet, trade.swap.contract_at(wallet, "token", other.token).functions.approve(terms.locks, other.price))
        send(wallet, trade.buyer.locks.open(other.cash_lock))
        with pytest.raises(trade.swap.Unsafe, match="no final lock"):
            trade.seller.claim_cash(trade.secret)
    with pytest.raises(trade.swap.Unsafe, match="another chain"):
        trade.parties(replace(terms, chain_id=1))
    for wrong in ({"locks": terms.token}, {"locks_creation": "0x" + "00" * 32}):
        require_no_lock(trade, replace(terms, **wrong))


def require_no_lock(trade, terms):
    seller, buyer = trade.parties(terms)
    with pytest.raises(trade.swap.Unsafe, match="another contract"):
        seller.lock_bond(trade.secret)
    with pytest.raises(trade.swap.Unsafe, match="another contract"):
        buyer.lock_cash(1, bytes(32))


def test_a_contract_with_the_genuine_code_from_another_constructor_is_refused(trade):
    wallet = trade.wallets[1]
    code = bytes(wallet.eth.get_code(trade.terms.locks))
    # Store 1 in slot 7, and return the bytes after these 15 as the contract's code.
    constructor = bytes.fromhex(f"6001 6007 55 61{len(code):04x} 80 600f 5f 39 5f f3")
    sent = wallet.eth.send_transaction({"data": constructor + code})
    address = wallet.eth.wait_for_transaction_receipt(sent)["contractAddress"]
    assert bytes(wallet.eth.get_code(address)) == code
    for creation in trade.terms.locks_creation, sent.to_0x_hex():
        require_no_lock(trade, replace(trade.terms, locks=address, locks_creation=creation))


def test_a_buyer_resumes_with_a_token_that_replaces_no_allowance(trade):
    wallet, assignment = trade.wallets[1], "    self.allowance[msg.sender][spender] = amount"
    strict = f"    assert amount == 0 or self.allowance[msg.sender][spender] == 0\n{assignment}"
    compiled = trade.swap.vyper.compile_code((FOLDER / "token.vy").read_text().replace(assignment, strict))
    sent = wallet.eth.send_transaction({"data": f"{compiled['bytecode']}{trade.terms.price:064x}"})
    terms = replace(trade.terms, token=wallet.eth.wait_for_transaction_receipt(sent)["contractAddress"])
    token, (seller, buyer) = trade.swap.contract_at(wallet, "token", terms.token).functions, trade.parties(terms)
    locked = seller.lock_bond(trade.secret)
    trade.swap.send(wallet, token.approve(terms.locks, terms.price))
    with reverts(""):
        token.approve(terms.locks, terms.price).call()
    buyer.lock_cash(locked.height, locked.id)
    assert token.balanceOf(terms.locks).call() == terms.price
    seller.claim_cash(trade.secret)
    buyer.claim_bond()


def test_the_seller_uses_only_its_own_secret(trade):
    for secret, hashed in ((trade.secret, b"the buyer's".ljust(32)), (b"short", b"short")):
        seller, _ = trade.parties(replace(trade.terms, secret_hash=hashlib.sha256(hashed).digest()))
        for step in (seller.lock_bond, seller.claim_cash):
            with pytest.raises(trade.swap.Unsafe, match="hash of the seller's secret"):
                step(secret)
    assert trade.positions() == trade.before


def test_the_seller_waits_until_the_cash_lock_is_final(trade, monkeypatch):
    backend, final = trade.chain.ethereum_tester.backend, trade.wallets[0].eth.block_number
    trade.lock_both()
    call = backend.call
    monkeypatch.setattr(backend, "call", lambda sent, block: call(sent, final if block == "finalized" else block))
    with pytest.raises(trade.swap.Unsafe, match="no final lock"):
        trade.seller.claim_cash(trade.secret)
    monkeypatch.undo()
    trade.seller.claim_cash(trade.secret)
    trade.buyer.claim_bond()


def test_the_deadline_of_the_bond_must_follow_that_of_the_cash(trade):
    earliest_s = trade.terms.cash_deadline_s + trade.swap.DEADLINE_GAP_S
    trade.parties(replace(trade.terms, bond_deadline_s=earliest_s))
    for deadline_s in (earliest_s - 1, trade.terms.cash_deadline_s - HOUR_S):
        with pytest.raises(trade.swap.Unsafe, match="not long enough after"):
            trade.parties(replace(trade.terms, bond_deadline_s=deadline_s))


def test_a_claim_at_the_last_moment_leaves_the_buyer_time(trade):
    trade.lock_both()
    trade.wait_until(trade.terms.cash_deadline_s - 60)
    with pytest.raises(trade.swap.Unsafe, match="could be late"):
        trade.seller.claim_cash(trade.secret)
    trade.claim_unchecked(trade.secret)
    trade.wait_until(trade.terms.bond_deadline_s - 600)
    trade.buyer.claim_bond()
    trade.seller.withdraw_cash()
    trade.expect(bond_moved=True, cash_moved=True)


def test_a_late_buyer_loses_the_cash(trade):
    trade.lock_both()
    trade.seller.claim_cash(trade.secret)
    trade.wait_until(trade.terms.bond_deadline_s + 1)
    with pytest.raises(Refused):
        trade.buyer.claim_bond()
    trade.seller.withdraw_cash()
    trade.expect(bond_moved=False, cash_moved=True)


def test_a_late_seller_loses_the_bond(trade):
    trade.lock_both()
    trade.wait_until(trade.terms.cash_deadline_s + 2)
    with reverts("late"):
        trade.claim_unchecked(trade.secret)
    escrow = trade.buyer.ledger.operation("open_escrow", **trade.terms.bond_lock).id
    trade.buyer.ledger.do("fulfil_escrow", signers=[BUYER], escrow=escrow, preimage=trade.secret).check()
    trade.buyer.withdraw_cash()
    trade.expect(bond_moved=True, cash_moved=False)
