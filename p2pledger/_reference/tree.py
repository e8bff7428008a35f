"""The state tree (docs/reference/protocol/state.md; native/state/tree.c).

A table is a binary Patricia (crit-bit) tree: a leaf is a key with its value; a branch at bit b has below it exactly the
keys that agree on their first b bits, those with bit b = 0 on the left. Bits grow on every path downwards, so a path is
never longer than the key has bits, and the shape depends on the keys alone. Nodes here are never changed once made: a
write copies the path from the top of the table to the changed leaf and shares everything else. Hashes are computed when
somebody asks and kept in the node.
"""

from collections.abc import Iterator
from itertools import islice

from p2pledger._reference.arguments import as_bytes, as_index, as_width, flatten_proof
from p2pledger._reference.hashing import sha256
from p2pledger._reference.merkle import leaf_hash, merkle_path, merkle_range, node_hash
from p2pledger._reference.values import KEY_WIDTH_MAX, TABLES, Proof


class _Leaf:
    __slots__ = ("_hash", "key", "table", "value")

    def __init__(self, table: int, key: bytes, value: bytes) -> None:
        self.table = table
        self.key = key
        self.value = value
        self._hash: bytes | None = None

    def hash(self) -> bytes:
        if self._hash is None:
            self._hash = sha256(bytes((0x02, self.table)) + self.key + self.value)
        return self._hash


class _Fork:
    """An inner node: all keys below agree on the bits before `bit`; `left` has those whose bit is 0."""

    __slots__ = ("bit", "digest", "left", "right")

    def __init__(self, bit: int, left: Node, right: Node) -> None:
        self.bit = bit
        self.left = left
        self.right = right
        self.digest: bytes | None = None

    def hash(self) -> bytes:
        if self.digest is None:
            # Without recursion: a table of hostile keys is as deep as its keys have bits. Children come first.
            waiting: list[tuple[_Fork, bool]] = [(self, False)]
            while waiting:
                fork, children_done = waiting.pop()
                if fork.digest is not None:
                    continue
                if children_done:
                    fork.digest = _fork_hash(fork.bit, fork.left.hash(), fork.right.hash())
                    continue
                waiting.append((fork, True))
                for child in (fork.left, fork.right):
                    if isinstance(child, _Fork) and child.digest is None:
                        waiting.append((child, False))
        assert self.digest is not None
        return self.digest


type Node = _Leaf | _Fork


def _fork_hash(bit: int, left: bytes, right: bytes) -> bytes:
    return sha256(b"\x03" + bit.to_bytes(2, "big") + left + right)


def _bit(key: bytes, bit: int) -> int:
    """Return one bit of a key. Bit 0 is the first byte's most significant bit, and bits beyond the key's end are 0."""
    return key[bit >> 3] >> (7 - (bit & 7)) & 1 if bit >> 3 < len(key) else 0


def _first_difference(one: bytes, other: bytes) -> int | None:
    """Return the number of the first bit in which two keys of one length differ."""
    difference = int.from_bytes(one, "big") ^ int.from_bytes(other, "big")
    return 8 * len(one) - difference.bit_length() if difference else None


def _nearest_leaf(node: Node, key: bytes) -> _Leaf:
    """Return the leaf at which the path of `key` ends."""
    while isinstance(node, _Fork):
        node = node.right if _bit(key, node.bit) else node.left
    return node


def _rebuild(path: list[_Fork], key: bytes, node: Node | None) -> Node | None:
    """Copy the inner nodes of `path` (root first), with `node` attached where the path of `key` leads.

    None deletes that subtree: its parent is replaced by the other child.
    """
    for fork in reversed(path):
        right = _bit(key, fork.bit)
        if node is None:
            node = fork.left if right else fork.right
        elif right:
            node = _Fork(fork.bit, fork.left, node)
        else:
            node = _Fork(fork.bit, node, fork.right)
    return node


def _leaves(node: Node | None) -> Iterator[_Leaf]:
    """Yield the leaves of a subtree, in key order."""
    waiting = [node] if node is not None else []
    while waiting:
        node = waiting.pop()
        while isinstance(node, _Fork):
            waiting.append(node.right)
            node = node.left
        yield node


class Tables:
    """The roots of 64 trees with their row counts. It is the base of versions and branches."""

    __slots__ = ("counts", "tops", "widths")

    def __init__(self, widths: tuple[int, ...], tops: list[Node | None], counts: list[int]) -> None:
        self.widths = widths
        self.tops = tops
        self.counts = counts

    def check_table(self, table: object) -> int:
        number = as_index(table, TABLES, "table")
        if self.widths[number] == 0:
            raise ValueError(f"table {number} does not exist")
        return number

    def check_key(self, table: object, key: object) -> tuple[int, bytes]:
        number = self.check_table(table)
        return number, as_width(key, self.widths[number], "key")

    def check_prefix(self, table: object, prefix: object) -> tuple[int, bytes]:
        number, start = self.check_table(table), as_bytes(prefix, "prefix")
        if len(start) > self.widths[number]:
            raise ValueError(f"prefix must have at most {self.widths[number]} bytes, not {len(start)}")
        return number, start

    def get(self, table: int, key: bytes) -> bytes | None:
        top = self.tops[table]
        if top is None:
            return None
        leaf = _nearest_leaf(top, key)
        return leaf.value if leaf.key == key else None

    def put(self, table: int, key: bytes, value: bytes) -> None:
        top, leaf = self.tops[table], _Leaf(table, key, value)
        if top is None:
            self.tops[table] = leaf
            self.counts[table] = 1
            return
        difference = _first_difference(_nearest_leaf(top, key).key, key)
        path: list[_Fork] = []
        node = top
        while isinstance(node, _Fork) and (difference is None or node.bit < difference):
            path.append(node)
            node = node.right if _bit(key, node.bit) else node.left
        if difference is None:
            self.tops[table] = _rebuild(path, key, leaf)
            return
        fork = _Fork(difference, node, leaf) if _bit(key, difference) else _Fork(difference, leaf, node)
        self.tops[table] = _rebuild(path, key, fork)
        self.counts[table] += 1

    def delete(self, table: int, key: bytes) -> bool:
        top = self.tops[table]
        if top is None or _nearest_leaf(top, key).key != key:
            return False
        path: list[_Fork] = []
        node = top
        while isinstance(node, _Fork):
            path.append(node)
            node = node.right if _bit(key, node.bit) else node.left
        self.tops[table] = _rebuild(path, key, None)
        self.counts[table] -= 1
        return True

    def _prefix_path(self, table: int, prefix: bytes) -> tuple[list[_Fork], Node | None]:
        """Return the inner nodes above the subtree of all keys with this prefix, and that subtree's root or None."""
        node = self.tops[table]
        path: list[_Fork] = []
        while isinstance(node, _Fork) and node.bit < 8 * len(prefix):
            path.append(node)
            node = node.right if _bit(prefix, node.bit) else node.left
        if node is not None and not _nearest_leaf(node, prefix).key.startswith(prefix):
            node = None
        return path, node

    def delete_prefix(self, table: int, prefix: bytes, limit: int | None = None) -> int:
        path, node = self._prefix_path(table, prefix)
        if node is None:
            return 0
        if limit is not None:
            keys = [leaf.key for leaf, _ in zip(_leaves(node), range(limit), strict=False)]
            for key in keys:
                self.delete(table, key)
            return len(keys)
        count = sum(1 for _ in _leaves(node))
        self.tops[table] = _rebuild(path, prefix, None)
        self.counts[table] -= count
        return count

    def delete_below(self, table: int, bound: bytes, limit: int | None = None) -> int:
        count = 0
        top = self.tops[table]
        while top is not None and count != limit:
            first = next(_leaves(top))
            if first.key >= bound:
                break
            self.delete(table, first.key)
            top = self.tops[table]
            count += 1
        return count

    def rest(self, table: int, prefix: bytes = b"", after: bytes | None = None) -> list[Node]:
        """Return the subtrees that hold the keys with this prefix above `after`, those with the greatest keys first."""
        _, node = self._prefix_path(table, prefix)
        if node is None:
            return []
        waiting: list[Node] = [node]
        if after is not None and after[: len(prefix)] > prefix:
            return []
        if after is not None and after[: len(prefix)] == prefix:
            # Keep of every fork on the path of `after` what lies right of it; then judge the subtree at which
            # `after` leaves the tree: all its keys are above it or all below it.
            difference = _first_difference(_nearest_leaf(node, after).key, after)
            waiting = []
            while isinstance(node, _Fork) and (difference is None or node.bit < difference):
                if _bit(after, node.bit):
                    node = node.right
                else:
                    waiting.append(node.right)
                    node = node.left
            if difference is not None and not _bit(after, difference):
                waiting.append(node)
        return waiting

    def rows(self, table: int, prefix: bytes = b"", after: bytes | None = None) -> Iterator[tuple[bytes, bytes]]:
        for node in reversed(self.rest(table, prefix, after)):
            yield from ((leaf.key, leaf.value) for leaf in _leaves(node))

    def scan(self, table: int, prefix: bytes, after: bytes | None, limit: int) -> list[tuple[bytes, bytes]]:
        return list(islice(self.rows(table, prefix, after), min(limit, self.counts[table])))

    def last_key(self, table: int) -> bytes:
        """Return the greatest key of a table; empty if the table has no rows."""
        top = self.tops[table]
        return b"" if top is None else _nearest_leaf(top, b"\xff" * self.widths[table]).key

    def table_root(self, table: int) -> bytes:
        top = self.tops[table]
        return bytes(32) if top is None else top.hash()

    def _table_hashes(self) -> list[bytes]:
        return [leaf_hash(self.table_root(table)) for table in range(TABLES)]

    def root(self) -> bytes:
        return merkle_range(self._table_hashes(), 0, TABLES)

    def prove(self, table: int, key: bytes) -> Proof:
        tables = tuple(merkle_path(self._table_hashes(), table))
        node = self.tops[table]
        if node is None:
            return Proof(None, (), tables)
        path: list[tuple[int, bytes]] = []
        while isinstance(node, _Fork):
            if _bit(key, node.bit):
                path.append((node.bit, node.left.hash()))
                node = node.right
            else:
                path.append((node.bit, node.right.hash()))
                node = node.left
        path.reverse()
        return Proof((node.key, node.value), tuple(path), tables)


def differences(before: list[Node], now: list[Node]) -> Iterator[tuple[bytes, bytes | None, bytes | None]]:
    """Yield the rows that differ between two results of `rest`: (key, old value or None, new value or None), by key.

    Two next subtrees with the same hash are passed over; else the one that may hold more is opened, until both are
    leaves.
    """
    while before and now:
        old, new = before[-1], now[-1]
        if old is new or old.hash() == new.hash():
            before.pop()
            now.pop()
        elif isinstance(old, _Fork) and (isinstance(new, _Leaf) or old.bit <= new.bit):
            before[-1:] = (old.right, old.left)
        elif isinstance(new, _Fork):
            now[-1:] = (new.right, new.left)
        else:
            assert isinstance(old, _Leaf)
            key = min(old.key, new.key)
            was = before.pop() if old.key == key else None
            found = now.pop() if new.key == key else None
            yield key, None if was is None else old.value, None if found is None else new.value
    for node in reversed(before):
        yield from ((leaf.key, leaf.value, None) for leaf in _leaves(node))
    for node in reversed(now):
        yield from ((leaf.key, None, leaf.value) for leaf in _leaves(node))


def state_verify(root: bytes, table: int, key: bytes, value: bytes | None, proof: Proof) -> bool:
    """Return whether `proof` shows under `root` that `key` has `value`, or, for None, that the table has no such key.

    The caller must pass `key` with the table's key width, which a proof does not carry. A malformed proof gives False;
    only wrong types of the other arguments raise.
    """
    wanted = as_bytes(root, "root")
    requested = as_bytes(key, "key")
    number = as_index(table, TABLES, "table")
    expected = None if value is None else as_bytes(value, "value")
    flat = flatten_proof(proof)
    if flat is None or len(wanted) != 32 or not 1 <= len(requested) <= KEY_WIDTH_MAX:
        return False
    leaf, path, tables = flat
    if leaf is None:
        if path or expected is not None:
            return False
        running = bytes(32)
    else:
        leaf_key, leaf_value = leaf
        if len(leaf_key) != len(requested):
            return False
        running = sha256(bytes((0x02, number)) + leaf_key + leaf_value)
        below = 8 * len(requested)
        for bit, sibling in path:
            if not bit < below or _bit(requested, bit) != _bit(leaf_key, bit):
                return False
            below = bit
            running = _fork_hash(bit, sibling, running) if _bit(requested, bit) else _fork_hash(bit, running, sibling)
        if expected is None:
            if leaf_key == requested:
                return False
        elif leaf_key != requested or leaf_value != expected:
            return False
    running = leaf_hash(running)
    for height, sibling in enumerate(tables):
        if number >> height & 1:
            running = node_hash(sibling, running)
        else:
            running = node_hash(running, sibling)
    return running == wanted
