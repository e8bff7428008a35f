"""When memory runs out the compiled core says so: MemoryError, never a crash, and the parent version is as before."""

import os
import subprocess
import sys
from types import ModuleType

import pytest

from p2pledger._reference import StateReleased
from p2pledger.engine.ledger.tables import Table
from p2pledger.primitives.chain.blocks import sign_batch
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from tests.core import builders as b
from tests.core.allocation_faults import fail_each_allocation, until_it_succeeds
from tests.core.fuzz import holders, trading
from tests.core.small_state import GOLD, A, B, C, simple, world
from tests.market.execution import daily_business
from tests.market.market_world import BOND, BOND_ACROSS, CASH, DAY_MS, LIMITS, account, founded, key
from tests.market.trading import dvp, instruct, offer


def test_scans(compiled: ModuleType) -> None:
    data = b.batch(b.one_of_each() * 20)
    assert until_it_succeeds(compiled, lambda: compiled.scan_batch(data, b.NETWORK, b.LIMITS)) > 4
    items = [b.pack(transaction) for transaction in b.one_of_each() * 20]
    assert until_it_succeeds(compiled, lambda: compiled.scan_transactions(items, b.NETWORK, b.LIMITS)) > 4
    assert until_it_succeeds(compiled, lambda: compiled.empty_state({1: 1})) == 1


@pytest.mark.parametrize(
    "write", ["put", "overwrite", "delete", "delete_prefix", "delete_page", "delete_below", "execute_plain"]
)
def test_writes(compiled: ModuleType, write: str) -> None:
    branch = world(compiled)
    for i in range(300):
        branch.put(0, i.to_bytes(2, "big"), b"value")
    parent = branch.commit()
    rows, root = parent.scan(0), parent.root()
    operations = [[1, A, B, GOLD, 100], [2, B, GOLD, 3, C], [3, A, GOLD, 7, C]]
    trades = [simple(operations[:1], salt=1), simple(operations[1:], "a", "b", "c", salt=2)]
    columns = compiled.scan_batch(b.batch(trades), b.NETWORK, b.LIMITS)
    codes = bytearray(8)

    def work() -> None:
        branch = parent.branch()
        try:
            match write:
                case "put":
                    branch.put(0, b"\x77\x77", b"new")
                case "overwrite":
                    branch.put(0, bytes(2), b"new")
                case "delete":
                    assert branch.delete(0, b"\0\x55")
                case "delete_prefix":
                    assert branch.delete_prefix(0, b"\1") == 44
                case "delete_page":
                    assert branch.delete_prefix(0, b"\1", 21) == 21
                case "delete_below":
                    assert branch.delete_below(0, b"\0\xf1") == 241
                case "execute_plain":
                    assert branch.execute_plain(columns, 0, 50, 100, 0, codes) == 2
                    assert codes == bytes(8)
        except MemoryError:
            with pytest.raises(StateReleased):
                branch.root()
            raise
        finally:
            assert parent.scan(0) == rows
        assert branch.root() != root

    assert until_it_succeeds(compiled, work) > 1
    assert parent.branch().root() == root


def test_many_changes_at_once(compiled: ModuleType) -> None:
    """Whenever memory ends, also between the copies of forks that borrow from each other, the parent stays whole."""
    names = [f"holder {i}" for i in range(60)]
    branch = compiled.empty_state(b.WIDTHS).branch()
    b.put_asset(branch, "XAU")
    for name in names:
        b.put_account(branch, name)
        b.put_holding(branch, "XAU", name, 100)
    parent = branch.commit()
    rows, root = parent.scan(b.HOLDINGS), parent.root()
    trades = [
        b.signed(b.body([[1, b.account(one), b.account(other), GOLD, 1]], b.account(one), salt=i), [one])
        for i, (one, other) in enumerate(zip(names[:20], names[30:50], strict=True))
    ]
    columns = compiled.scan_batch(b.batch(trades), b.NETWORK, b.LIMITS)
    roots = set()

    def work() -> None:
        branch = parent.branch()
        try:
            assert branch.execute_plain(columns, 0, 50, 100, 0, bytearray(80)) == 20
            child = branch.commit()
        finally:
            assert parent.scan(b.HOLDINGS) == rows
        roots.add(child.root())

    assert until_it_succeeds(compiled, work) > 100
    assert len(roots) == 1
    assert parent.branch().root() == root
    # Hashing goes on without its list.
    side = parent.branch()
    assert side.execute_plain(columns, 0, 50, 100, 0, bytearray(80)) == 20
    compiled._fail_allocations_after(0)
    try:
        assert side.root() in roots
    finally:
        compiled._fail_allocations_after(-1)


def test_changes_in_many_subtrees_at_once(compiled: ModuleType) -> None:
    """More changes than are hashed at once: memory ends above the subtrees, between them, and in one of them."""
    names = [f"holder {i}" for i in range(700)]
    branch = compiled.empty_state(b.WIDTHS).branch()
    b.put_asset(branch, "XAU")
    for name in names:
        b.put_account(branch, name, ("a", 1))
        b.put_holding(branch, "XAU", name, 100)
    parent = branch.commit()
    rows, root = parent.scan(b.HOLDINGS), parent.root()
    moves = [[1, b.account(one), b.account(other), GOLD, 1] for one, other in zip(names[::2], names[1::2], strict=True)]
    trades = [simple(moves[i : i + 50], payer=b.account(names[0]), salt=i) for i in range(0, 350, 50)]
    columns = compiled.scan_batch(b.batch(trades), b.NETWORK, b.LIMITS)

    def work(allowed: int) -> bytes | None:
        side = parent.branch()
        compiled._fail_allocations_after(allowed)
        try:
            assert side.execute_plain(columns, 0, 50, 100, 0, bytearray(28)) == 7
        except MemoryError:
            with pytest.raises(StateReleased):
                side.root()
            return None
        finally:
            compiled._fail_allocations_after(-1)
        child: bytes = side.commit().root()
        return child

    expected = work(10**6)
    assert expected not in (None, root)
    failed = 0
    for allowed in [*range(20), *range(20, 1_600, 13)]:
        told = work(allowed)
        assert told in (None, expected)
        failed += told is None
    assert failed > 80
    assert parent.scan(b.HOLDINGS) == rows
    assert parent.branch().root() == root


SIZE_OF_A_LARGE_STATE = """
import hashlib, resource
from p2pledger import _core as core

def resident():
    return int(open("/proc/self/statm").read().split()[1]) * resource.getpagesize()

branch = core.empty_state({1: 32, 3: 48}).branch()
before = resident()
for i in range(COUNT):
    account, key = hashlib.sha256(b"a%d" % i).digest(), hashlib.sha256(b"k%d" % i).digest()
    branch.put(1, account, bytes.fromhex("930100930191" "92c420") + key + bytes([1, 1]))
    branch.put(3, b"DE0005140008CSDC" + account, bytes.fromhex("9301ce") + (10**6 + i).to_bytes(4, "big") + bytes(1))
version = branch.commit()
print(resident() - before)
"""


@pytest.mark.slow
@pytest.mark.skipif("libasan" in os.environ.get("LD_PRELOAD", ""), reason="sanitizers need memory of their own")
@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_a_million_holdings_with_their_accounts_fit_in_340_mb(compiled: ModuleType) -> None:
    """Measured over a tenth of them, in a fresh process."""
    count = 100_000
    program = SIZE_OF_A_LARGE_STATE.replace("COUNT", str(count))
    told = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True, timeout=120)
    assert 200 < int(told.stdout) / count < 340


def test_rules_judged_in_bulk(compiled: ModuleType) -> None:
    """Transfers of an asset with holder rules, and offers."""
    market = founded()
    market.do(SetHolderRules(account("csdc"), BOND, refused=("sanctioned",), most_holders=9), "csdc")
    denied = SetPermission(account("csdc"), "x", Effect.DENY, RoleNumber.BROKER, b"", (1, 57), register=b"CSDC")
    market.do(denied, "csdc")
    operations = [Transfer(account("alice"), account("carol"), BOND, 1)]
    listed = [market.signed([offer(), *operations], "alice") for _ in range(40)]
    unsigned = compiled.encode_batch(market.spec.network_id, key("csdc").public_key, 0, 9, listed)
    columns = compiled.scan_batch(sign_batch(unsigned, key("csdc")), market.spec.network_id, LIMITS)
    place = (market.height + 1, 1_000_000, 0, bytearray(160), market.now_ms)
    whole = market.version.branch()
    assert whole.execute_plain(columns, 0, *place) == 40

    def work() -> None:
        branch = market.version.branch()
        assert branch.execute_plain(columns, 0, *place) == 40
        compiled._fail_allocations_after(-1)
        assert branch.root() == whole.root()

    count = until_it_succeeds(compiled, work)
    assert count > 100
    fail_each_allocation(compiled, work, count)


def test_allocations_crossings_and_named_refusals_in_bulk(compiled: ModuleType) -> None:
    market = daily_business.market(
        SetHolderRules(account("ccdc"), BOND_ACROSS, most_holders=9), daily_business.trust(10**6, CASH)
    )
    kinds = (
        daily_business.customers_trade(1),
        daily_business.customers_trade(401),
        daily_business.sale_across(1),
        daily_business.cross(601),
    )
    listed = [market.signed(each, *daily_business.EVERYBODY) for each in kinds * 10]
    columns, _ = compiled.scan_transactions(listed, market.spec.network_id, LIMITS)
    results = []

    def work() -> None:
        branch, codes = market.version.branch(), bytearray(160)
        assert branch.execute_plain(columns, 0, market.height + 1, 1_000_000, 0, codes, market.now_ms) == 40
        compiled._fail_allocations_after(-1)
        results.append((branch.root(), codes, branch.rules_named))
        assert results[-1] == results[0]

    work()
    assert len(results[0][2]) >= 20
    fail_each_allocation(compiled, work, until_it_succeeds(compiled, work))


@pytest.mark.slow
def test_instructions_entered_in_bulk(compiled: ModuleType) -> None:
    """Each finds its counterpart. Some are taken back, since their transaction fails at its end; the others settle.
    Between them lots of an offer are taken."""
    market, alice, bob = founded(), account("alice"), account("bob")
    too_much = Transfer(bob, alice, BOND, 10**9)
    standing = offer(lots=20, takes_amount=1)
    market.do(standing, "alice")
    listed = [market.signed(TakeOffer(standing.id, bob, 1 + at), "bob") for at in range(4)]
    for at in range(12):
        sold, bought = instruct("alice", dvp(), "bob"), instruct("bob", dvp(), "alice")
        listed += [market.signed(sold, "alice"), market.signed([bought, too_much] if at % 3 else [bought], "bob")]
    unsigned = compiled.encode_batch(market.spec.network_id, key("csdc").public_key, 0, 9, listed)
    columns = compiled.scan_batch(sign_batch(unsigned, key("csdc")), market.spec.network_id, LIMITS)
    place = (market.height + 1, 1_000_000, 0, bytearray(112), market.now_ms)
    whole = market.version.branch()
    assert whole.execute_plain(columns, 0, *place) == 28

    def work() -> None:
        branch = market.version.branch()
        assert branch.execute_plain(columns, 0, *place) == 28
        compiled._fail_allocations_after(-1)
        assert branch.root() == whole.root()

    count = until_it_succeeds(compiled, work)
    assert count > 100
    fail_each_allocation(compiled, work, count)

    matched = whole.commit()
    settled = matched.branch()
    cost = settled.settle_due(market.height + 2, market.now_ms + DAY_MS, 10**6)[0]
    assert cost == 8, "four trades of two legs"

    def settle() -> None:
        branch = matched.branch()
        # Declining for want of memory would let this node alone contain a fault of the rule in Python.
        assert branch.settle_due(market.height + 2, market.now_ms + DAY_MS, 10**6)[0] == cost
        compiled._fail_allocations_after(-1)
        assert branch.root() == settled.root()

    count = until_it_succeeds(compiled, settle)
    assert count > 10
    fail_each_allocation(compiled, settle, count)

    finished, later = settled.commit(), (market.now_ms + 3 * DAY_MS, market.now_ms + 2 * DAY_MS, 10**6)
    swept = finished.branch()
    result = swept.sweep(Table.INSTRUCTIONS, b"", *later)
    assert len(result[3]) == 40, "four trades of ten rows"

    def retire() -> None:
        branch = finished.branch()
        assert branch.sweep(Table.INSTRUCTIONS, b"", *later) == result
        compiled._fail_allocations_after(-1)
        assert branch.root() == swept.root()

    fail_each_allocation(compiled, retire, until_it_succeeds(compiled, retire))


def test_runs_of_holders(compiled: ModuleType) -> None:
    version, results = holders()[0], []
    outturns = [(BOND, (1, 7, 0), None), (CASH, (1, 7, 0), (9, 7, 0))]

    def work() -> None:
        branch = version.branch()
        savepoint = branch.savepoint()
        counts = [
            branch.record_holders(b"\1" * 32, BOND, (3, 2, 0), b"", 99)[0],
            branch.pay_holders(bytes(32), CASH, account("issuer"), (3, 2, 0), 10**9, b"", 99)[0],
            branch.convert_holders(outturns, account("issuer"), False, b"", 99)[0],
        ]
        root = branch.savepoint().root()
        branch.restore(savepoint)
        compiled._fail_allocations_after(-1)
        results.append((counts, root))
        assert (results[-1], branch.root()) == (results[0], version.root())

    work()
    assert min(results[0][0]) > 2
    fail_each_allocation(compiled, work, until_it_succeeds(compiled, work))


@pytest.mark.parametrize("phase", [0, 1], ids=["continuous", "batch"])
def test_trading_in_bulk(compiled: ModuleType, phase: int) -> None:
    """Fills, a replacement and a transaction that is refused by name; then the auction and the expiries."""
    market, answers, _ = trading()[phase]
    columns, _ = compiled.scan_transactions([*answers[1:], answers[0]], market.spec.network_id, LIMITS)
    place, results = (market.height, 10**6, 0, bytearray(12), market.now_ms, market.rules_version, 0, 9), []

    def work() -> None:
        branch = market.version.branch()
        assert branch.execute_plain(columns, 0, *place) == 3
        costs = [branch.settle_due(market.height, market.now_ms + ms, 10**6, 5)[0] for ms in (1, DAY_MS)]
        compiled._fail_allocations_after(-1)
        results.append((branch.rules_named, tuple(costs), branch.root()))
        assert results[-1] == results[0]

    work()
    assert results[0][0] == ((0, "filled"),) if phase == 0 else all(results[0][1])
    count = until_it_succeeds(compiled, work)
    assert count > 50
    fail_each_allocation(compiled, work, count)
