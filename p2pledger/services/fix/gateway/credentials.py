"""Password hashes (Argon2id, by libsodium), the check of a Logon, and self-signed TLS certificates."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from ipaddress import ip_address

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from nacl.exceptions import CryptoError
from nacl.pwhash import argon2id

from p2pledger.primitives.errors import InvalidInput
from p2pledger.services.fix.acceptor import Credentials
from p2pledger.services.fix.gateway.config import SessionConfig


def hash_password(password: str) -> str:
    """Hash a password for the setting ``password_hash``. Raises InvalidInput ``bad_password``."""
    if not re.fullmatch("[ -~]{8,128}", password):
        raise InvalidInput("a FIX password must have 8 to 128 printable ASCII characters", code="bad_password")
    return argon2id.str(password.encode()).decode()


def admits(session: SessionConfig, given: Credentials) -> bool:
    """Return whether a Logon has all the credentials that its session requires. It takes about 0.1 s."""
    if session.certificate_sha256 and sha256(given.certificate or b"").digest() != session.certificate_sha256:
        return False
    try:
        is_right = not session.password_hash or argon2id.verify(
            session.password_hash.encode(), given.password.encode("latin-1")
        )
    except CryptoError:
        return False
    return is_right and session.username in ("", given.username)


def self_signed(*hosts: str, days: int = 825) -> tuple[bytes, bytes]:
    """Return a certificate for these host names or addresses, and its key, both in PEM. It is its own authority."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    names = x509.SubjectAlternativeName([_alternative_name(host) for host in hosts])
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, hosts[0][:64])])
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - timedelta(days=1))
        .not_valid_after(now + timedelta(days=days))
        .add_extension(names, critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .sign(key, SHA256())
    )
    return certificate.public_bytes(Encoding.PEM), key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def _alternative_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(host))
    except ValueError:
        if len(host) > 253 or not re.fullmatch(r"(\*\.)?[\w-]{1,63}(\.[\w-]{1,63})*", host, re.ASCII):
            hint = "Write it in ASCII and without a port, as fix.venue.example"
            raise InvalidInput(f"{host!r} is not a host name or an IP address", hint=hint, code="usage") from None
        return x509.DNSName(host)
