"""The keys that take over in a client when one of its keys is replaced on the ledger."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from p2pledger.primitives.keys import Keypair


class KeyReplacements:
    """``spare_keys`` returns the keys to try when a node does not admit the client's."""

    def __init__(self, spare_keys: Callable[[], Iterable[Keypair]] = tuple) -> None:
        self.spare_keys = spare_keys
        self.successors: dict[bytes, Keypair] = {}
        """The newest key of each rotated key file, by each of its earlier public keys."""
        self.for_sessions: dict[bytes, Keypair] = {}
        """The key that opens sessions, by the public key that the client was given."""

    def with_successors(self, keypairs: Sequence[Keypair]) -> Sequence[Keypair]:
        """Add the successors of rotated keys. The old ones stay, since some account may not have been rotated."""
        if not self.successors:
            return keypairs
        newer = [self.successors.get(each.public_key, each) for each in keypairs]
        return [*{each.public_key: each for each in (*keypairs, *newer)}.values()]
