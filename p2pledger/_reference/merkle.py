"""The Merkle trees of RFC 9162, and receipts with their root (native/crypto/merkle.c)."""

from collections.abc import Sequence

from p2pledger._reference.arguments import as_bytes, as_index, as_rows, check_int
from p2pledger._reference.hashing import sha256
from p2pledger._reference.messagepack import encode_uint
from p2pledger._reference.values import UINT64_MAX, Buffer


def leaf_hash(leaf: bytes) -> bytes:
    return sha256(b"\x00" + leaf)


def node_hash(left: bytes, right: bytes) -> bytes:
    return sha256(b"\x01" + left + right)


def merkle_range(hashes: list[bytes], start: int, end: int) -> bytes:
    """Return the Merkle tree hash over a range of leaf hashes (MTH in RFC 9162, section 2.1.1).

    The recursion depth is the binary logarithm of the range's size.
    """
    size = end - start
    if size == 0:
        return sha256(b"")
    if size == 1:
        return hashes[start]
    split = 1 << ((size - 1).bit_length() - 1)
    return node_hash(merkle_range(hashes, start, start + split), merkle_range(hashes, start + split, end))


def merkle_root(leaves: Sequence[Buffer]) -> bytes:
    """Return the root over the leaves' data (RFC 9162, section 2.1.1). Without leaves it is the hash of no bytes."""
    hashes = [leaf_hash(leaf) for leaf in as_rows(leaves, "leaves")]
    return merkle_range(hashes, 0, len(hashes))


def merkle_path(hashes: list[bytes], index: int) -> list[bytes]:
    """Return a leaf's inclusion path, from the leaf to the root (PATH in RFC 9162, section 2.1.3.1)."""
    path: list[bytes] = []
    start, end = 0, len(hashes)
    while end - start > 1:
        split = start + (1 << ((end - start - 1).bit_length() - 1))
        if index < split:
            path.append(merkle_range(hashes, split, end))
            end = split
        else:
            path.append(merkle_range(hashes, start, split))
            start = split
    path.reverse()
    return path


def merkle_proof(leaves: Sequence[Buffer], index: int) -> list[bytes]:
    """Return the inclusion proof of leaf `index` (RFC 9162, section 2.1.3.1): 32-byte hashes, leaf to root."""
    hashes = [leaf_hash(leaf) for leaf in as_rows(leaves, "leaves")]
    return merkle_path(hashes, as_index(index, len(hashes), "index"))


def merkle_verify(root: Buffer, leaf: Buffer, index: int, size: int, proof: Sequence[Buffer]) -> bool:
    """Return whether `proof` shows that `leaf` (its data) is number `index` of `size` leaves under `root`.

    RFC 9162, section 2.1.3.2. A malformed proof gives False; only wrong types raise.
    """
    return merkle_verify_hash(root, leaf_hash(as_bytes(leaf, "leaf")), index, size, proof)


def merkle_verify_hash(root: Buffer, leaf_hash: Buffer, index: int, size: int, proof: Sequence[Buffer]) -> bool:
    """Verify an inclusion proof as ``merkle_verify`` does, given only the leaf's hash, SHA-256(0x00 || data)."""
    wanted, running = as_bytes(root, "root"), as_bytes(leaf_hash, "leaf_hash")
    path = [as_bytes(sibling, "proof") for sibling in proof]
    index, size = check_int(index, "index"), check_int(size, "size")
    if len(wanted) != 32 or len(running) != 32 or any(len(sibling) != 32 for sibling in path):
        return False
    if not 0 <= index < size <= UINT64_MAX:
        return False
    number, last = index, size - 1
    for sibling in path:
        if last == 0:
            return False
        if number & 1 or number == last:
            running = node_hash(sibling, running)
            while not number & 1 and number != 0:
                number >>= 1
                last >>= 1
        else:
            running = node_hash(running, sibling)
        number >>= 1
        last >>= 1
    return last == 0 and running == wanted


def receipts(ids: bytes, codes: bytes) -> list[bytes]:
    """Return the canonical receipts `[1, id, code, operation]`.

    ids: n x 32 bytes; codes: n x 4 bytes, code and operation as big-endian 16-bit numbers.
    """
    ids, codes = as_bytes(ids, "ids"), as_bytes(codes, "codes")
    if len(ids) % 32:
        raise ValueError("ids must have n x 32 bytes")
    if len(codes) != len(ids) // 8:
        raise ValueError("codes must have 4 bytes for each id")
    return [
        b"\x94\x01\xc4\x20"
        + ids[32 * i : 32 * i + 32]
        + encode_uint(int.from_bytes(codes[4 * i : 4 * i + 2], "big"))
        + encode_uint(int.from_bytes(codes[4 * i + 2 : 4 * i + 4], "big"))
        for i in range(len(ids) // 32)
    ]


def receipts_root(ids: bytes, codes: bytes) -> bytes:
    """Return the RFC 9162 root over `receipts(ids, codes)`."""
    return merkle_root(receipts(ids, codes))
