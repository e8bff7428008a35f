"""Remembers what an untrusted node has said about names and decimals, until a transaction depends on it.

A client trusts the nodes that its user runs or names. But it also moves to other validators by itself, and any one of
them may be Byzantine. Once it has had a session with such a node, these answers become *claims*:

    a text names this account       recorded whenever ``Names.find_account`` resolves it
    an asset has these decimals     recorded whenever a node lists the asset

A transaction is signed only after every claim about its accounts and assets is proved (``claim_proofs.py``). Reads need
no proof. The claim is the result of resolving a text, so a node gains nothing by hiding the right party.

A claim that fails is kept, because a gateway or a concurrent call may still hold the false value.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import TYPE_CHECKING, Final, NamedTuple, TypeAlias

from p2pledger.primitives.chain.genesis import Genesis

if TYPE_CHECKING:
    from p2pledger.engine.rpc.recent_finality import Checkpoint
    from p2pledger.primitives.chain.blocks import Header

_KEY_BYTES: Final = 16
"""An asset has so many bytes. A program's address is an account's first 20, so it has the account's key."""
_ACCOUNT_BYTES: Final = 32
_MAX_PROVED: Final = 262_144


class NameClaim(NamedTuple):
    account: bytes
    text: str
    """A party's name as the user wrote it, or its LEI."""
    is_lei: bool = False


class DecimalsClaim(NamedTuple):
    asset: bytes
    decimals: int


Claim: TypeAlias = NameClaim | DecimalsClaim


class Claims:
    """The claims of one client, or of all sessions of a command.

    ``trusted_nodes`` has the keys of the trusted nodes; None trusts every node. ``known_headers`` returns final headers
    that are known without a node.
    """

    def __init__(
        self,
        genesis: Genesis,
        trusted_nodes: Collection[bytes] | None = None,
        known_headers: Callable[[], Iterable[Header]] = tuple,
    ) -> None:
        self._trusted_nodes = trusted_nodes if genesis.engine == "simplex" else None  # Other engines certify nothing.
        self._founders = {member.name: member.account for member in genesis.members}
        self.known_headers = known_headers
        self.checkpoint: Checkpoint | None = None
        """The newest header that a proof has verified."""
        self.needs_proofs = False
        self._open: dict[bytes, frozenset[Claim]] = {}
        self._proved: set[Claim] = set()
        self._required_assets: set[bytes] = set()

    def add_session(self, node_key: bytes) -> None:
        """Note a session, before its first answer is read."""
        if self._trusted_nodes is not None and node_key not in self._trusted_nodes:
            self.needs_proofs = True

    def add_name(self, text: str, account: bytes) -> None:
        if self.needs_proofs and self._founders.get(text) != account and text.lower() != account.hex():
            self._add(NameClaim(account, text))

    def add_lei(self, lei: str, account: bytes) -> None:
        if self.needs_proofs:
            self._add(NameClaim(account, lei, is_lei=True))

    def require_decimals(self, asset: bytes) -> None:
        """Have an asset's decimals proved before the next transaction, whose amount may not be next to its asset."""
        if asset in self._open:
            self._required_assets.add(asset)

    def add_decimals(self, asset: bytes, decimals: int) -> None:
        if self.needs_proofs:
            self._add(DecimalsClaim(asset, decimals))

    def _add(self, claim: Claim) -> None:
        if claim not in self._proved:
            key = claim[0][:_KEY_BYTES]
            self._open[key] = self._open.get(key, frozenset()) | {claim}

    def accept(self, claim: Claim) -> None:
        """Close a claim that is proved, or that comes from the client itself."""
        if len(self._proved) >= _MAX_PROVED:
            self._proved = set()
        self._proved.add(claim)
        key = claim[0][:_KEY_BYTES]
        if others := self._open.pop(key, frozenset()) - {claim}:
            self._open[key] = others
        else:
            self._required_assets.discard(key)

    def about(self, values: Iterable[object]) -> set[Claim]:
        """Return the open claims about the accounts and assets in nested tuples, such as operations' ``values()``."""
        found: set[Claim] = set()
        remaining = [*values, *self._required_assets] if self._open else []
        while remaining:
            value = remaining.pop()
            if isinstance(value, tuple | list):
                remaining += value
            elif isinstance(value, bytes):
                # Drafts, proposals and program calls have identifiers inside encoded bytes.
                last = 0 if len(value) == _ACCOUNT_BYTES else len(value) - _KEY_BYTES
                for start in range(last + 1):
                    found.update(self._open.get(value[start : start + _KEY_BYTES], ()))
        return found
