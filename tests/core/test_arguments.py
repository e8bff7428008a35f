"""Both cores take any integer and any buffer, and the compiled one hashes contiguous memory in place."""

import ctypes
import hashlib
import tracemalloc
from array import array

import pytest

from p2pledger import Keypair
from p2pledger.validation import MerkleTree, sha256_each, sha512_each, verify_signatures
from tests.foreign_values import Int64, byte_array

DATA = bytes(range(48))
ROWS = [DATA[at : at + 8] for at in range(0, 48, 8)]
INPUTS = {
    "matrix": (memoryview(DATA).cast("B", (6, 8)), ROWS),
    "wide items": (memoryview(DATA).cast("H", (6, 2, 2)), ROWS),
    "every other row": (memoryview(DATA).cast("B", (6, 8))[::2], ROWS[::2]),
    "reversed rows": (memoryview(DATA).cast("B", (6, 8))[::-1], ROWS[::-1]),
    "no rows": ((ctypes.c_uint8 * 8 * 0)(), []),
    "empty rows": ((ctypes.c_uint8 * 0 * 3)(), [b""] * 3),
    "mixed": ([ROWS[0], bytearray(ROWS[1]), array("I", ROWS[2]), byte_array(ROWS[3]), bytearray()], [*ROWS[:4], b""]),
    "strided item": ([memoryview(DATA)[::2]], [DATA[::2]]),
}
each_input = pytest.mark.parametrize(("given", "rows"), INPUTS.values(), ids=list(INPUTS))
KEY = Keypair.from_seed(bytes(32))


@each_input
def test_kernels_read_buffers_and_the_rows_of_arrays(core, given, rows):
    assert core.sha256_many(given) == b"".join(hashlib.sha256(row).digest() for row in rows)
    assert core.sha512_many(given) == b"".join(hashlib.sha512(row).digest() for row in rows)
    signatures = b"".join(map(KEY.sign, rows))
    assert core.verify_batch(KEY.public_key * len(rows), signatures, given) == b"\1" * len(rows)
    tree = MerkleTree(given)
    assert tree.root == core.merkle_root(given) == core.merkle_root(rows)
    for at, row in enumerate(rows):
        path = core.merkle_proof(given, Int64(at))
        assert tuple(path) == tree.proof(Int64(at)).path
        assert core.merkle_verify(tree.root, byte_array(row), Int64(at), Int64(len(rows)), path)


@each_input
def test_the_wrappers_take_the_same_inputs(given, rows):
    assert sha256_each(given) == [hashlib.sha256(row).digest() for row in rows]
    assert sha512_each(given) == [hashlib.sha512(row).digest() for row in rows]


def test_the_size_of_a_key_is_counted_in_bytes():
    signature = Keypair.from_seed(array("I", KEY.seed)).sign(byte_array(DATA))
    assert verify_signatures([(array("I", KEY.public_key), array("I", signature), DATA)])


def test_a_leaf_that_overloads_addition_is_hashed_as_its_bytes(core):
    class Vector(bytearray):
        def __radd__(self, other):
            return b"a sum"

    assert MerkleTree([Vector(DATA)]).root == core.merkle_root([DATA])


@pytest.mark.parametrize("leaves", [(ctypes.py_object * 1 * 1)((b"a",)), [(ctypes.py_object * 1)(b"a")]])
def test_the_addresses_of_objects_are_not_hashed(core, leaves):
    with pytest.raises(TypeError, match="array of objects"):
        core.merkle_root(leaves)


def test_kernels_take_any_integer(core):
    assert core.pow_search(b"", Int64(3), Int64(99), Int64(2**254)) == core.pow_search(b"", 3, 99, 2**254)
    assert core.empty_state({Int64(1): Int64(4)}).scan(Int64(1), limit=Int64(5)) == []
    assert core.Limits(*map(Int64, range(1, 6))) == core.Limits(*range(1, 6))
    with pytest.raises(TypeError, match="index must be an int"):
        core.merkle_proof(ROWS, 1.0)


def test_contiguous_memory_is_not_copied(compiled):
    data = bytearray(1 << 20)
    tracemalloc.start()
    try:
        compiled.keccak256(data)
        for given in ([data], memoryview(data).cast("B", (4, 1 << 18))):
            compiled.sha256_many(given)
            compiled.sha512_many(given)
            compiled.merkle_root(given)
            compiled.merkle_proof(given, 0)
            compiled.verify_batch(bytes(32 * len(given)), bytes(64 * len(given)), given)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 1 << 17


def test_a_buffer_is_released_after_a_call_and_after_an_error(core):
    data = bytearray(DATA)
    assert core.merkle_root([data]) == core.merkle_root([DATA])
    with pytest.raises(TypeError):
        core.merkle_root([data, "text"])
    with pytest.raises(ValueError):
        core.merkle_proof([data], 1)
    data.clear()  # It raises BufferError while a view is left.


def test_a_generator_may_reuse_its_buffer(core):
    def read():
        buffer = bytearray()
        for row in ROWS:
            buffer[:] = row
            yield buffer

    assert core.merkle_root(read()) == MerkleTree(read()).root == core.merkle_root(ROWS)
