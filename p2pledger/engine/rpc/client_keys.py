"""The keys that take over in a client when one of its keys is replaced on the ledger.

A node or an index that is behind refuses a rotation's new key, and still admits the old one. Such a refusal must not
move the client back to a key that is about to be withdrawn, or to another party's. So a spare key opens one session,
and the next session tries the client's own key again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from math import inf
from typing import Final

import trio

from p2pledger.primitives.keys import Keypair

_CATCH_UP_S: Final = 60.0
"""How long after a rotation a refusal of the new key is taken for lag."""


class KeyReplacements:
    """``spare_keys`` returns the keys to try when a node does not admit the client's."""

    def __init__(self, spare_keys: Callable[[], Iterable[Keypair]] = tuple) -> None:
        self.spare_keys = spare_keys
        self.successors: dict[bytes, Keypair] = {}
        """The newest key of each rotated key file, by each of its earlier public keys."""
        self.for_sessions: dict[bytes, Keypair] = {}
        """The key that opens sessions, by the public key that the client was given."""
        self.used_spares: set[bytes] = set()
        """The spare keys that have opened sessions."""
        self.trusted_until_s: dict[bytes, float] = {}
        """For each new key, the time until which no spare key stands in for it."""

    def session_key(self, given: Keypair) -> Keypair:
        """Return the key that opens sessions in place of the given one."""
        return self.for_sessions.get(given.public_key, given)

    def move_sessions(self, given: Iterable[bytes], new: Keypair) -> None:
        """Open further sessions with a rotation's new key, in place of the given public keys."""
        self.for_sessions |= dict.fromkeys(given, new)
        self.trusted_until_s[new.public_key] = trio.current_time() + _CATCH_UP_S

    def spares_for(self, refused: Keypair) -> list[Keypair]:
        """Return the keys to try after a node has refused the session key. Successors come first."""
        if trio.current_time() < self.trusted_until_s.get(refused.public_key, -inf):
            return []
        spares = [*self.spare_keys()]
        newer = [self.successors[each.public_key] for each in spares if each.public_key in self.successors]
        found = {each.public_key: each for each in (*newer, *spares)}
        return [each for key, each in found.items() if key != refused.public_key]

    def with_successors(self, keypairs: Sequence[Keypair]) -> Sequence[Keypair]:
        """Add the successors of rotated keys. The old ones stay, since some account may not have been rotated."""
        if not self.successors:
            return keypairs
        newer = [self.successors.get(each.public_key, each) for each in keypairs]
        return [*{each.public_key: each for each in (*keypairs, *newer)}.values()]
