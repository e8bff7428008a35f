"""Keccak-256 against known hashes, and its permutation against the SHA-3 of hashlib."""

import hashlib
import struct

import pytest

from p2pledger._reference import keccak

KNOWN = {
    b"": "c5d2460186f7233c927e7db2dcc703c0e500b653ca82273b7bfad8045d85a470",
    b"abc": "4e03657aea45a94fc7d47ba826c8d667c0d1e6e33a64a036ec44f58fa12d6c45",
    b"Transfer(address,address,uint256)": "ddf252ad1be2c89b69c2b068fc378daa952ba7f163c4a11628f55a4df523b3ef",
    bytes(32): "290decd9548b62a8d60345a988386fc84ba6bc95484008f6362f93160ef3e563",
    b"\xa3" * 200: "3a57666b048777f2c953dc4456f45a2588e1cb6f2da760122d530ac2ce607d4a",
}


def test_known_hashes(core):
    assert {data: core.keccak256(data).hex() for data in KNOWN} == KNOWN
    assert core.keccak256(memoryview(bytearray(b"abc"))).hex() == KNOWN[b"abc"]
    with pytest.raises(TypeError, match="data must be bytes-like"):
        core.keccak256(3)


def test_the_permutation_is_that_of_sha3():
    block = b"abc\x06".ljust(135, b"\0") + b"\x80" + bytes(64)
    lanes = keccak.keccak_f(list(struct.unpack("<25Q", block)))
    assert struct.pack("<4Q", *lanes[:4]) == hashlib.sha3_256(b"abc").digest()


def test_the_padding_at_the_ends_of_blocks(core):
    for size in (1, 7, 8, 134, 135, 136, 137, 271, 272, 273, 1_000):
        data = hashlib.shake_128(b"keccak").digest(size)
        assert core.keccak256(data) == keccak.keccak256(data), size
