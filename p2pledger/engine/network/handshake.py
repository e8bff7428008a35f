"""The handshake that identifies the other end: two frames each way (docs/reference/protocol/network.md).

    both sides          hello    = [1, [wire_version, ...], network_id, genesis_hash, node_key, role, name, signature]
    then both sides     accept   = [2, wire_version]        or   refuse = [3, code, sentence], and the session ends

TLS has proved that the other end holds the key of the certificate it showed. ``hello`` is signed with the node key over
the genesis, the role and the hashes of *both* certificates, so it is invalid in any other TLS session: a man in the
middle or a replaying attacker has a different certificate. A ``hello`` that comes back to its sender carries the
sender's own key, and is refused for that.

A node whose key is in an external signer signs ``hello`` with a session key instead, where TLS has shown that the other
end understands that. Such a ``hello`` has type 4, and ends with the node key's delegation to the session key.

A session is open when ``accept`` was both sent and received. Until then nothing else is read. The checks, in order, and
their refusal codes:

    form                              malformed, unknown_role
    a wire version in common          release_too_old, unknown_wire_version
    network and genesis               wrong_network, wrong_genesis
    not oneself, not somebody else    own_key, wrong_peer (the dialled node has another key); only the operator of
                                      a node comes as a client with its own key
    signature                         bad_signature, delegation_expired
    admission                         as the callable says: unknown_node, duplicate_session, ...
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import replace
from hashlib import sha256
from typing import Final

from p2pledger.engine.network.events import CLIENT, OBSERVER, VALIDATOR, WIRE_VERSIONS, Identity
from p2pledger.engine.network.frames import HANDSHAKE_LIMIT_BYTES
from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.hashing import HELLO_TAG
from p2pledger.primitives.keys import Delegation, Keypair, verify

RELEASE_TOO_OLD: Final = "release_too_old"
OLDEST_PEER_RELEASE: Final = "0.7.0"
_RETIRED_RELEASES: Final = {1: "0.1.0 or 0.2.0", 2: "0.3.0", 3: "0.4.0 or 0.5.0", 4: "0.6.0"}
"""The releases that are refused, by their newest wire version."""
_OFFERED_VERSIONS: Final = (*WIRE_VERSIONS, 1)
"""Version 1 is never accepted. A retired release would otherwise hang up before it reads why it is refused."""
_MAX_WIRE_VERSIONS: Final = 32
_MAX_NAME_BYTES: Final = 64
_MAX_REFUSAL_TEXT_BYTES: Final = 512
_CODE_PATTERN: Final = re.compile(r"[a-z][a-z0-9_]{0,63}")

Admission = Callable[[Identity], tuple[str, str] | None]
"""Returns None to admit a peer, else the code and message of a refusal. It is called after the signature check."""


class Refused(P2PLedgerError):
    """The other end refused the session. ``code`` and ``what`` are as it sent them."""

    code = "refused"
    exit_code = 4


@dataclass(frozen=True, slots=True)
class Hello:
    wire_versions: tuple[int, ...]
    network_id: bytes
    genesis_hash: bytes
    node_key: bytes
    role: int
    name: str
    signature: bytes
    delegation: Delegation | None = None

    def encode(self) -> bytes:
        grant = self.delegation
        return encode(
            (
                1 if grant is None else 4,
                self.wire_versions,
                self.network_id,
                self.genesis_hash,
                self.node_key,
                self.role,
                self.name,
                self.signature,
                *(() if grant is None else (grant.session_key, grant.expires_ms, grant.signature)),
            )
        )


@dataclass(frozen=True, slots=True)
class Accept:
    wire_version: int

    def encode(self) -> bytes:
        return encode((2, self.wire_version))


@dataclass(frozen=True, slots=True)
class Refuse:
    refusal_code: str
    sentence: str

    def encode(self) -> bytes:
        sentence = self.sentence.encode()[:_MAX_REFUSAL_TEXT_BYTES].decode(errors="ignore")
        return encode((3, self.refusal_code, sentence))


def decode_handshake(payload: bytes) -> Hello | Accept | Refuse:
    """Decode a handshake frame. Raises PeerFault ``malformed`` for any other payload."""
    values = decode(payload, limit_bytes=HANDSHAKE_LIMIT_BYTES, what="handshake")
    kind = values[0] if type(values) is tuple and values else None
    if type(kind) is not int or kind not in (1, 2, 3, 4):
        raise PeerFault("the frame is not part of a handshake", code="malformed")
    if kind in (1, 4):
        fields = Fields(values, what="hello", count=8 if kind == 1 else 11, version=kind)
        versions = fields.array("wire_versions", most=_MAX_WIRE_VERSIONS)
        if any(type(version) is not int for version in versions):
            raise PeerFault("field wire_versions of hello is not an array of integers", code="malformed")
        return Hello(
            versions,
            network_id := fields.binary("network_id", 8),
            fields.binary("genesis_hash", 32),
            fields.binary("node_key", 32),
            fields.integer("role"),
            fields.text("name", most=_MAX_NAME_BYTES),
            fields.binary("signature", 64),
            None if kind == 1 else _decode_delegation(network_id, fields),
        )
    if kind == 2:
        return Accept(Fields(values, what="accept", count=2, version=2).integer("wire_version"))
    fields = Fields(values, what="refuse", count=3, version=3)
    code, sentence = fields.text("code", most=64), fields.text("sentence", most=_MAX_REFUSAL_TEXT_BYTES)
    if not _CODE_PATTERN.fullmatch(code):
        raise PeerFault("the handshake's refuse message has an invalid code", code="malformed")
    return Refuse(code, sentence)


def _decode_delegation(network_id: bytes, fields: Fields) -> Delegation:
    key, expires_ms = fields.binary("session_key", 32), fields.integer("expires_ms")
    return Delegation(network_id, key, expires_ms, fields.binary("delegation", 64))


def _too_old_message(role: int, release: str) -> str:
    """Return a sentence for the users of both ends, since both show it."""
    problem = f"runs p2pledger {release}, and the other end needs {OLDEST_PEER_RELEASE} or later"
    if role == CLIENT:
        return f"the client {problem}: upgrade the client"
    return f"a node {problem}: upgrade all nodes of that release at once"


def hello_message(genesis_hash: bytes, role: int, own_certificate: bytes, peer_certificate: bytes) -> bytes:
    """Return the bytes that ``hello`` signs. The certificates are DER, and "own" means the sender's."""
    hashes = sha256(own_certificate).digest(), sha256(peer_certificate).digest()
    return HELLO_TAG + encode((genesis_hash, role, *hashes))


@dataclass(frozen=True, slots=True)
class LocalIdentity:
    """The identity that this end sends in every ``hello``. ``role`` is VALIDATOR, OBSERVER or CLIENT."""

    genesis_hash: bytes
    keypair: Keypair
    role: int
    name: str
    shares_keys: bool = False
    """Whether several nodes may have one key. They must then have different names."""

    def __post_init__(self) -> None:
        if len(self.name.encode()) > _MAX_NAME_BYTES:
            raise InvalidInput(f"name {self.name!r} is too long", why=f"at most {_MAX_NAME_BYTES} bytes are allowed")


class Handshake:
    """One side of a handshake, without I/O.

    Send ``hello()``. Pass each incoming payload to ``receive`` and send its result, until ``identity`` is set. On
    PeerFault this side refuses, and should send ``encode_refusal``. Refused means that the other side refused.
    ``claimed`` is the other end's unverified identity, for the log.
    """

    __slots__ = (
        "_admit",
        "_certificate",
        "_expected_key",
        "_local",
        "_peer_certificate",
        "_proved_identity",
        "_session_key",
        "_unix_ms",
        "claimed",
        "identity",
    )

    def __init__(
        self,
        local: LocalIdentity,
        *,
        certificate: bytes,
        peer_certificate: bytes,
        admit: Admission,
        expected_key: bytes | None = None,
        unix_ms: int | None = None,
        session_key: tuple[Keypair, Delegation] | None = None,
    ) -> None:
        """Start a handshake. ``expected_key`` is the node key that a dialled peer must have, if known.

        Where both ends understand delegations, ``unix_ms`` is the present time, and ``session_key`` signs for this end.
        """
        self._unix_ms = unix_ms
        self._session_key = session_key if session_key and session_key[1].network_id == local.genesis_hash[:8] else None
        if session_key and session_key[1].is_client_only and local.role != CLIENT:
            self._session_key = None
        self._local = local
        self._certificate = certificate
        self._peer_certificate = peer_certificate
        self._admit = admit
        self._expected_key = expected_key
        self._proved_identity: Identity | None = None
        self.claimed: Hello | None = None
        self.identity: Identity | None = None

    def hello(self) -> bytes:
        local = self._local
        message = hello_message(local.genesis_hash, local.role, self._certificate, self._peer_certificate)
        signer, delegation = self._session_key or (local.keypair, None)
        return Hello(
            _OFFERED_VERSIONS,
            local.genesis_hash[:8],
            local.genesis_hash,
            local.keypair.public_key,
            local.role,
            local.name,
            signer.sign(message),
            delegation,
        ).encode()

    def receive(self, payload: bytes) -> bytes | None:
        """Handle a payload, and return the answer to send, if any."""
        assert self.identity is None, "the handshake is over"
        message = decode_handshake(payload)
        if self._proved_identity is None:
            if isinstance(message, Refuse):
                raise Refused(message.sentence, code=message.refusal_code)
            if not isinstance(message, Hello):
                raise PeerFault("the handshake must begin with a hello message", code="malformed")
            self.claimed = message
            version = self._check_hello(message)
            self._proved_identity = Identity(message.node_key, message.role, message.name, version)
            return Accept(version).encode()
        match message:
            case Refuse(code, sentence):
                raise Refused(sentence, code=code)
            case Accept(version):
                if version not in WIRE_VERSIONS:
                    raise PeerFault(
                        f"the accept message of the handshake names the unsupported wire version {version}",
                        code="unknown_wire_version",
                    )
                self.identity = self._proved_identity
                return None
            case _:
                raise PeerFault("the other end sent its hello message twice", code="malformed")

    def _check_hello(self, hello: Hello) -> int:
        """Validate the other end's ``hello``, and return the wire version to use."""
        local = self._local
        if hello.role not in (VALIDATOR, OBSERVER, CLIENT):
            raise PeerFault(f"role {hello.role} is unknown", code="unknown_role")
        version = next((version for version in WIRE_VERSIONS if version in hello.wire_versions), None)
        if version is None:
            if release := _RETIRED_RELEASES.get(max(hello.wire_versions, default=0)):
                raise PeerFault(_too_old_message(hello.role, release), code=RELEASE_TOO_OLD)
            offered = ", ".join(map(str, hello.wire_versions)) or "none"
            spoken = ", ".join(map(str, WIRE_VERSIONS))
            raise PeerFault(
                f"no wire version in common: this end supports {spoken}, offered: {offered}",
                code="unknown_wire_version",
            )
        if hello.network_id != local.genesis_hash[:8]:
            raise PeerFault(
                f"the two ends belong to different networks: {local.genesis_hash[:8].hex()} here, "
                f"not {hello.network_id.hex()}",
                code="wrong_network",
            )
        if hello.genesis_hash != local.genesis_hash:
            hashes = f"the genesis here is {local.genesis_hash.hex()}, not {hello.genesis_hash.hex()}"
            raise PeerFault(f"only one end has accepted a restart of the network: {hashes}", code="wrong_genesis")
        is_sibling = local.shares_keys and hello.name not in ("", local.name)
        is_same_kind = (hello.role == CLIENT) is (local.role == CLIENT)
        if hello.node_key == local.keypair.public_key and is_same_kind and not is_sibling:
            raise PeerFault("both ends have the same node key", code="own_key")
        if self._expected_key is not None and hello.node_key != self._expected_key:
            raise PeerFault(
                f"the node has key {hello.node_key.hex()}; {self._expected_key.hex()} was expected", code="wrong_peer"
            )
        # As the other side saw them: its own certificate first.
        message = hello_message(local.genesis_hash, hello.role, self._peer_certificate, self._certificate)
        if not verify(self._signer_of(hello), hello.signature, message):
            raise PeerFault(
                "the signature of the hello message is not valid for this TLS session", code="bad_signature"
            )
        refusal = self._admit(Identity(hello.node_key, hello.role, hello.name))
        if refusal is not None:
            code, sentence = refusal
            raise PeerFault(sentence, code=code)
        return version

    def _signer_of(self, hello: Hello) -> bytes:
        """Return the key that must have signed: the node key, or a session key with a valid delegation."""
        delegation = hello.delegation
        if delegation is None:
            return hello.node_key
        if self._unix_ms is None:
            raise PeerFault("the hello message delegates to a session key, which was not negotiated", code="malformed")
        scopes = (False, True) if hello.role == CLIENT != self._local.role else (False,)
        if not any(replace(delegation, is_client_only=each).is_signed_by(hello.node_key) for each in scopes):
            raise PeerFault("the session key in the hello message is not signed by the node key", code="bad_signature")
        if delegation.expires_ms <= self._unix_ms:
            raise PeerFault("the session key has expired, according to the receiver's clock", code="delegation_expired")
        return delegation.session_key

    @staticmethod
    def encode_refusal(fault: PeerFault) -> bytes:
        """Return the handshake message that tells the other end why it is refused."""
        return Refuse(fault.code, fault.what).encode()
