"""The certificates, which the package writes in DER itself, are byte for byte those that ``cryptography`` builds."""

from datetime import UTC, datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from p2pledger.engine.network.certificates import (
    OPEN_AUTHORITY_SEED,
    NodeCertificate,
    _node_certificate,
    _private_key_pem,
    open_authority,
)

_AUTHORITY_NAME = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "p2pledger open authority")])
_NODE_NAME = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "p2pledger node")])
_FIRST_DAY = datetime(1970, 1, 1, tzinfo=UTC)
_LAST_DAY = datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC)  # RFC 5280, 4.1.2.5: no well-defined end


def _usage(*, signs_certificates: bool) -> x509.KeyUsage:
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


def expected_authority() -> x509.Certificate:
    key = Ed25519PrivateKey.from_private_bytes(OPEN_AUTHORITY_SEED)
    return (
        x509.CertificateBuilder()
        .subject_name(_AUTHORITY_NAME)
        .issuer_name(_AUTHORITY_NAME)
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(_FIRST_DAY)
        .not_valid_after(_LAST_DAY)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_usage(signs_certificates=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, algorithm=None)
    )


def expected_certificate(key, serial):
    authority = expected_authority()
    return (
        x509.CertificateBuilder()
        .subject_name(_NODE_NAME)
        .issuer_name(_AUTHORITY_NAME)
        .public_key(key.public_key())
        .serial_number(serial)
        .not_valid_before(_FIRST_DAY)
        .not_valid_after(_LAST_DAY)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_usage(signs_certificates=False), critical=True)
        .add_extension(
            x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]),
            critical=False,
        )
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(authority.public_key()),
            critical=False,
        )
        .sign(Ed25519PrivateKey.from_private_bytes(OPEN_AUTHORITY_SEED), algorithm=None)
    )


def test_the_authority_is_the_released_one():
    assert open_authority().public_bytes(Encoding.DER) == expected_authority().public_bytes(Encoding.DER)


@pytest.mark.parametrize("serial", [1, 127, 128, 255, 256, 2**151, 2**152 - 1, 2**158])
def test_a_node_certificate_with_any_serial_number(serial):
    key = Ed25519PrivateKey.from_private_bytes(serial.to_bytes(32))
    written = _node_certificate(key.public_key().public_bytes_raw(), serial)
    assert written == expected_certificate(key, serial).public_bytes(Encoding.DER)


def test_the_certificate_and_the_private_key_of_a_given_key():
    key = Ed25519PrivateKey.generate()
    written = NodeCertificate.of(key).der
    serial = x509.load_der_x509_certificate(written).serial_number
    assert written == expected_certificate(key, serial).public_bytes(Encoding.DER)
    assert _private_key_pem(key.private_bytes_raw()) == key.private_bytes(
        Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()
    )


def test_fresh_certificates_have_different_keys():
    one, other = (x509.load_der_x509_certificate(NodeCertificate.fresh().der) for _ in range(2))
    assert one.public_key() != other.public_key()
