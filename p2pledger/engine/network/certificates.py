"""TLS between nodes that know each other by node keys, not by certificate authorities.

TLS provides secrecy, integrity and proof that the other end holds the key in its certificate. It does not identify the
node. That is done by ``hello``, which the node key signs over the hashes of both certificates (handshake.py).

Python's ``ssl`` cannot accept an unknown self-signed certificate and return it to the caller: with verification on it
refuses, with verification off a server never asks for one. So every node signs its own certificate with the key of the
**open authority**, which is public, authenticates nothing, and only satisfies OpenSSL. Anybody may use it. The dates
are as wide as X.509 allows, so that a skewed clock cannot keep a node out.

The transport key is fresh at every start of a process and never leaves its memory. OpenSSL can read it only from a
file, so an in-memory file is used, or else a private one that is deleted at once.

Both certificates have a fixed form, and are written here in DER (RFC 5280, RFC 8410), because importing an X.509
library would be a tenth of a client's start. A test compares them byte for byte with those of ``cryptography``.
"""

from __future__ import annotations

import os
import ssl
from binascii import b2a_base64
from dataclasses import field
from functools import cache
from hashlib import sha1, sha256
from pathlib import Path
from typing import TYPE_CHECKING, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.keys import Keypair

if TYPE_CHECKING:
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

__all__ = ["OPEN_AUTHORITY_SEED", "NodeCertificate", "open_authority"]

OPEN_AUTHORITY_SEED: Final = sha256(b"p2pledger open authority: this key is public and authenticates nothing").digest()
"""The private key of the open authority (an Ed25519 seed)."""

DELEGATION_PROTOCOL: Final = "p2pledger-delegation/1"
"""The ALPN name by which both ends agree to accept a ``hello`` signed by a session key."""

_AUTHORITY_NAME: Final = b"p2pledger open authority"
_NODE_NAME: Final = b"p2pledger node"
_INTEGER, _BITS, _OCTETS, _OID, _UTF8, _UTC_TIME, _TIME, _SEQUENCE, _SET = 2, 3, 4, 6, 12, 23, 24, 48, 49
_TRUE: Final = b"\x01\x01\xff"
_ED25519: Final = bytes.fromhex("300506032b6570")
"""The algorithm identifier 1.3.101.112."""
_SERVER_AND_CLIENT: Final = bytes.fromhex("06082b06010505070301 06082b06010505070302")
"""The key purposes 1.3.6.1.5.5.7.3.1 and 1.3.6.1.5.5.7.3.2."""
_SUBJECT_KEY_ID, _KEY_USAGE, _BASIC_CONSTRAINTS, _AUTHORITY_KEY_ID, _EXTENDED_KEY_USAGE = 14, 15, 19, 35, 37
"""The extensions 2.5.29.N."""


def _der(tag: int, *parts: bytes) -> bytes:
    content = b"".join(parts)
    length = len(content).to_bytes(1 if len(content) < 256 else 2)
    return bytes([tag] if len(content) < 128 else [tag, 0x80 + len(length)]) + length + content


def _name(common_name: bytes) -> bytes:
    return _der(_SEQUENCE, _der(_SET, _der(_SEQUENCE, _der(_OID, b"\x55\x04\x03"), _der(_UTF8, common_name))))


def _extension(number: int, value: bytes, *, critical: bool = False) -> bytes:
    return _der(_SEQUENCE, _der(_OID, bytes([0x55, 0x1D, number])), _TRUE * critical, _der(_OCTETS, value))


def _key_id(public_key: bytes) -> bytes:
    return sha1(public_key, usedforsecurity=False).digest()


def _authority_key() -> Keypair:
    return Keypair.from_seed(OPEN_AUTHORITY_SEED)


def _certificate(subject: bytes, public_key: bytes, serial: int, *extensions: bytes) -> bytes:
    """Return a version 3 certificate that the open authority has signed."""
    body = _der(
        _SEQUENCE,
        _der(0xA0, _der(_INTEGER, b"\x02")),
        _der(_INTEGER, serial.to_bytes(serial.bit_length() // 8 + 1)),
        _ED25519,
        _name(_AUTHORITY_NAME),
        _der(_SEQUENCE, _der(_UTC_TIME, b"700101000000Z"), _der(_TIME, b"99991231235959Z")),  # No well-defined end.
        _name(subject),
        _der(_SEQUENCE, _ED25519, _der(_BITS, b"\0", public_key)),
        _der(0xA3, _der(_SEQUENCE, *extensions)),
    )
    return _der(_SEQUENCE, body, _ED25519, _der(_BITS, b"\0", _authority_key().sign(body)))


def _authority_certificate() -> bytes:
    key = _authority_key().public_key
    return _certificate(
        _AUTHORITY_NAME,
        key,
        1,
        _extension(_BASIC_CONSTRAINTS, _der(_SEQUENCE, _TRUE, _der(_INTEGER, b"\0")), critical=True),
        _extension(_KEY_USAGE, _der(_BITS, b"\x01\x06"), critical=True),  # Signs certificates and revocation lists.
        _extension(_SUBJECT_KEY_ID, _der(_OCTETS, _key_id(key))),
    )


def _node_certificate(public_key: bytes, serial: int) -> bytes:
    return _certificate(
        _NODE_NAME,
        public_key,
        serial,
        _extension(_BASIC_CONSTRAINTS, _der(_SEQUENCE), critical=True),
        _extension(_KEY_USAGE, _der(_BITS, b"\x07\x80"), critical=True),  # Digital signatures.
        _extension(_EXTENDED_KEY_USAGE, _der(_SEQUENCE, _SERVER_AND_CLIENT)),
        _extension(_SUBJECT_KEY_ID, _der(_OCTETS, _key_id(public_key))),
        _extension(_AUTHORITY_KEY_ID, _der(_SEQUENCE, _der(0x80, _key_id(_authority_key().public_key)))),
    )


def _private_key_pem(seed: bytes) -> bytes:
    """Return an Ed25519 key in PKCS #8. It has 48 bytes, which are one line of PEM."""
    key = _der(_SEQUENCE, _der(_INTEGER, b"\0"), _ED25519, _der(_OCTETS, _der(_OCTETS, seed)))
    return b"-----BEGIN %b-----\n%b-----END %b-----\n" % (b"PRIVATE KEY", b2a_base64(key), b"PRIVATE KEY")


@cache
def open_authority() -> x509.Certificate:
    """Return the certificate of the open authority. It is the same everywhere, since Ed25519 is deterministic."""
    from cryptography import x509

    return x509.load_der_x509_certificate(_authority_certificate())


@dataclass(frozen=True, slots=True)
class NodeCertificate:
    """One end of TLS: a certificate (DER) under the open authority, and the two contexts that present it.

    Both contexts speak TLS 1.3 only, demand a certificate, trust the open authority alone and check no names.
    """

    der: bytes
    server_context: ssl.SSLContext = field(repr=False)
    client_context: ssl.SSLContext = field(repr=False)

    @classmethod
    def fresh(cls) -> NodeCertificate:
        """Return a certificate with a new random transport key."""
        return cls._of_seed(os.urandom(32))

    @classmethod
    def of(cls, key: Ed25519PrivateKey) -> NodeCertificate:
        return cls._of_seed(key.private_bytes_raw())

    @classmethod
    def _of_seed(cls, seed: bytes) -> NodeCertificate:
        serial = 1 + (int.from_bytes(os.urandom(20)) >> 2)  # Positive, and at most 20 bytes.
        certificate = _node_certificate(Keypair.from_seed(seed).public_key, serial)
        chain = _private_key_pem(seed) + ssl.DER_cert_to_PEM_cert(certificate).encode()
        server, client = _context(ssl.PROTOCOL_TLS_SERVER), _context(ssl.PROTOCOL_TLS_CLIENT)
        server.num_tickets = 0  # Without tickets nothing is resumed: every session proves its keys anew.
        _load(chain, server, client)
        return cls(certificate, server, client)


def _context(protocol: int) -> ssl.SSLContext:
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.set_alpn_protocols([DELEGATION_PROTOCOL])
    context.check_hostname = False
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_verify_locations(cadata=_authority_certificate())
    return context


def _load(chain: bytes, *contexts: ssl.SSLContext) -> None:
    """Load the key and certificate into the contexts, through a private temporary file."""
    if hasattr(os, "memfd_create") and Path("/proc/self/fd").is_dir():
        descriptor = os.memfd_create("p2pledger-transport-key", os.MFD_CLOEXEC)
        try:
            os.write(descriptor, chain)
            for context in contexts:
                context.load_cert_chain(f"/proc/self/fd/{descriptor}")
        finally:
            os.close(descriptor)
        return
    import tempfile

    with tempfile.TemporaryDirectory(prefix="p2pledger-") as folder:  # mode 0700
        path = Path(folder) / "transport.pem"
        with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            file.write(chain)
        for context in contexts:
            context.load_cert_chain(path)
