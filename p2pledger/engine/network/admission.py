"""Admission of peers and clients, by the network's profile.

    profile       nodes that take part in consensus     nodes that observe        clients
    public        any key                               any key                   any key
    private       validators                            members and producers     members and producers
    consortium    validators                            members and validators    members and validators

*Validators* are those of the current and the adjacent epochs. A joining one is admitted before its first block, and a
leaving one for one more epoch, in which it serves data. *Producers* are the validators and, under a chain engine, the
stakes of the genesis. A node also admits its own key as a client, for its operator.

The application decides about everybody else, from the final state (``Application.gatekeeper``). It may admit clients
that belong to no member. These *guests* may be many, so together they get a bounded share of a node: of its sessions
and requests (``transport/guests.py``), its workers (``guest_queries.py``) and its mempool (``sender_of``).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from p2pledger.engine.application import Application, application_or_default
from p2pledger.engine.ledger.books import Readable
from p2pledger.engine.network.events import CLIENT, OBSERVER, VALIDATOR, Identity
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.genesis import Genesis

NON_MEMBER_REFUSAL: Final = "stranger", "this key belongs to no member of the network"
_GUESTS: Final = b"guests"
_MAX_REFUSED_KEYS: Final = 1_024


class Admission:
    """The admission rules of one network.

    ``is_validator`` looks up a node key, and ``state`` returns the newest state.
    """

    def __init__(
        self,
        genesis: Genesis,
        own_key: bytes,
        is_validator: Callable[[bytes], bool],
        state: Callable[[], Readable] | None = None,
        *,
        serves_parties: bool = False,
        application: Application[Any] | None = None,
    ) -> None:
        self._profile = genesis.profile
        self._own_key = own_key
        self._is_validator = is_validator
        self._state = state
        self._gatekeeper = application_or_default(application).gatekeeper(genesis, serves_parties=serves_parties)
        self._member_of = getattr(self._gatekeeper, "member_of", None)
        self._guest_of = getattr(self._gatekeeper, "guest_of", None)
        self._genesis_keys = {key for member in genesis.members for key, _ in member.policy.keys}
        if genesis.profile == "private":
            self._genesis_keys.update(
                [stake.key for stake in genesis.stakes], [seat.key for seat in genesis.validators]
            )
        self._refused: BoundedMap[bytes, None] = BoundedMap(limit=_MAX_REFUSED_KEYS)
        """The keys that were refused last, oldest first."""

    @property
    def is_open(self) -> bool:
        """Whether the network admits any key."""
        return self._profile == "public"

    def check_identity(self, identity: Identity) -> tuple[str, str] | None:
        """Return None if this identity is admitted, else the code and the message of the refusal."""
        refusal = self._find_refusal(identity)
        if refusal is not None:
            self._refused.put_newest(identity.node_key, None)
        return refusal

    def guest_of(self, identity: Identity) -> bytes:
        """Return the party of an admitted guest; empty for other callers."""
        key = identity.node_key
        if self.is_open or identity.role != CLIENT or key == self._own_key or self._is_validator(key):
            return b""
        if self._state is None or self._guest_of is None:
            return b""
        party: bytes = self._guest_of(self._state(), key, identity.name)
        return party

    def sender_of(self, identity: Identity) -> bytes:
        """Return the member that a session belongs to, or else its key. All guests count as one member."""
        if self.guest_of(identity):
            return _GUESTS
        if self.is_open or self._state is None or self._member_of is None:
            return identity.node_key
        return self._member_of(self._state(), identity.node_key, identity.name) or identity.node_key

    def has_refused(self, key: bytes) -> bool:
        """Return whether this key was refused recently, for example because its node is not a validator yet."""
        return key in self._refused

    def _find_refusal(self, identity: Identity) -> tuple[str, str] | None:
        key, role = identity.node_key, identity.role
        if key == self._own_key and role != CLIENT:
            return "self", "a node cannot connect to itself"
        if role not in (VALIDATOR, OBSERVER, CLIENT):
            return "unknown_role", f"role {role} is unknown"
        if self.is_open or key == self._own_key or self._is_validator(key):
            return None
        if role == VALIDATOR:
            return "not_a_validator", "this key does not belong to a validator"
        if self._state is None:
            return None if key in self._genesis_keys else NON_MEMBER_REFUSAL
        return self._gatekeeper(self._state(), key, identity.name, is_client=role == CLIENT)
