# pragma version 0.4.3
"""
@notice Computations for benchmarks/peer_revm.py. Each function takes a size, and returns a number to compare.
"""

ONE: constant(uint256) = 10**18

balances: HashMap[uint256, uint256]

event Moved:
    source: indexed(uint256)
    target: indexed(uint256)
    amount: uint256


@external
@pure
def annuity(months: uint256) -> uint256:
    """@notice The discounted interest of a loan, in fixed-point arithmetic with overflow checks."""
    debt: uint256 = 10**9 * ONE
    factor: uint256 = ONE
    total: uint256 = 0
    for month: uint256 in range(months, bound=100_000):
        interest: uint256 = debt * (3 * 10**15 + month % 12 * 10**13) // ONE
        debt -= debt // (months - month)
        factor = factor * ONE // (ONE + 10**14)
        total += interest * factor // ONE
    return total


@external
@pure
def auction(count: uint256) -> uint256:
    """@notice Sorts bids by insertion, and returns the median."""
    bids: DynArray[uint256, 256] = []
    seed: uint256 = 1
    for i: uint256 in range(count, bound=256):
        seed = (seed * 1_103_515_245 + 12_345) % 2**31
        bids.append(seed)
        for j: uint256 in range(i, bound=256):
            if bids[i - j - 1] <= seed:
                break
            bids[i - j] = bids[i - j - 1]
            bids[i - j - 1] = seed
    return bids[count // 2]


@external
@pure
def merkle(depth: uint256) -> uint256:
    """@notice Hashes along a path."""
    node: bytes32 = empty(bytes32)
    for level: uint256 in range(depth, bound=100_000):
        node = keccak256(concat(node, convert(level, bytes32)))
    return convert(node, uint256)


@external
@pure
def roots(count: uint256) -> uint256:
    """@notice Square roots and modular products, as in pricing curves and signature checks."""
    total: uint256 = 3
    for i: uint256 in range(count, bound=100_000):
        total = uint256_mulmod(total, isqrt(total) + i, 2**255 - 19)
    return total


@external
def transfers(count: uint256) -> uint256:
    """@notice A token's transfers among 16 holders, with events."""
    self.balances[0] = ONE
    for i: uint256 in range(count, bound=100_000):
        amount: uint256 = self.balances[i % 16] // 2
        self.balances[i % 16] -= amount
        self.balances[(i + 1) % 16] += amount
        log Moved(source=i % 16, target=(i + 1) % 16, amount=amount)
    return self.balances[0]


@external
@view
def calls(count: uint256) -> uint256:
    """@notice Calls between programs."""
    total: uint256 = 0
    for i: uint256 in range(count, bound=100_000):
        data: Bytes[36] = abi_encode(i % 3, method_id=method_id("annuity(uint256)"))
        total += convert(raw_call(self, data, max_outsize=32, is_static_call=True), uint256)
    return total
