"""TLS between nodes that know each other by node keys, not by certificate authorities.

TLS provides secrecy, integrity and proof that the other end holds the key in its certificate. It does not identify the
node. That is done by ``hello``, which the node key signs over the hashes of both certificates (handshake.py).

Python's ``ssl`` cannot accept an unknown self-signed certificate and return it to the caller: with verification on it
refuses, with verification off a server never asks for one. So every node signs its own certificate with the key of the
**open authority**, which is public, authenticates nothing, and only satisfies OpenSSL. Anybody may use it. The dates
are as wide as X.509 allows, so that a skewed clock cannot keep a node out.

The transport key is fresh at every start of a process and never leaves its memory. OpenSSL can read it only from a
file, so an in-memory file is used, or else a private one that is deleted at once.
"""

from __future__ import annotations

import ssl
from dataclasses import field
from datetime import UTC, datetime
from functools import cache
from hashlib import sha256
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from p2pledger.engine import system
from p2pledger.primitives.deferred import dataclass

OPEN_AUTHORITY_SEED: Final = sha256(b"p2pledger open authority: this key is public and authenticates nothing").digest()
"""The private key of the open authority (an Ed25519 seed)."""

DELEGATION_PROTOCOL: Final = "p2pledger-delegation/1"
"""The ALPN name by which both ends agree to accept a ``hello`` signed by a session key."""

_AUTHORITY_NAME: Final = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "p2pledger open authority")])
_NODE_NAME: Final = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "p2pledger node")])
_NOT_BEFORE: Final = datetime(1970, 1, 1, tzinfo=UTC)
_NOT_AFTER: Final = datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC)  # RFC 5280, 4.1.2.5: no well-defined end


def _key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        encipher_only=False,
        decipher_only=False,
    )


def _start_certificate(subject: x509.Name, key: Ed25519PrivateKey, serial: int) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(_AUTHORITY_NAME)
        .public_key(key.public_key())
        .serial_number(serial)
        .not_valid_before(_NOT_BEFORE)
        .not_valid_after(_NOT_AFTER)
    )


@cache
def open_authority() -> x509.Certificate:
    """Return the certificate of the open authority. It is the same everywhere, since Ed25519 is deterministic."""
    key = Ed25519PrivateKey.from_private_bytes(OPEN_AUTHORITY_SEED)
    return (
        _start_certificate(_AUTHORITY_NAME, key, 1)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_key_usage(signs_certificates=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, algorithm=None)
    )


def _issue_certificate(key: Ed25519PrivateKey) -> x509.Certificate:
    """Return a node's certificate for a transport key, signed by the open authority."""
    authority = Ed25519PrivateKey.from_private_bytes(OPEN_AUTHORITY_SEED)
    purposes = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    return (
        _start_certificate(_NODE_NAME, key, x509.random_serial_number())
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_key_usage(signs_certificates=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(authority.public_key()), critical=False)
        .sign(authority, algorithm=None)
    )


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
        return cls.of(Ed25519PrivateKey.generate())

    @classmethod
    def of(cls, key: Ed25519PrivateKey) -> NodeCertificate:
        certificate = _issue_certificate(key)
        chain = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        chain += certificate.public_bytes(Encoding.PEM)
        server, client = _context(ssl.PROTOCOL_TLS_SERVER), _context(ssl.PROTOCOL_TLS_CLIENT)
        server.num_tickets = 0  # Without tickets nothing is resumed: every session proves its keys anew.
        _load(chain, server, client)
        return cls(certificate.public_bytes(Encoding.DER), server, client)


def _context(protocol: int) -> ssl.SSLContext:
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.set_alpn_protocols([DELEGATION_PROTOCOL])
    context.check_hostname = False
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_verify_locations(cadata=open_authority().public_bytes(Encoding.DER))
    return context


def _load(chain: bytes, *contexts: ssl.SSLContext) -> None:
    """Load the key and certificate into the contexts, through a private temporary file."""
    with system.secret_file(chain) as path:
        for context in contexts:
            context.load_cert_chain(path)
