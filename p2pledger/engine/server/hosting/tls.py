"""TLS for the FIX gateway and the web process, from an operator's PEM files."""

from __future__ import annotations

import ssl
import time
from contextlib import suppress
from math import inf
from pathlib import Path
from typing import TYPE_CHECKING, Any

import trio

from p2pledger.engine.server.observability.monitoring import Metrics, label_set
from p2pledger.primitives.errors import BadConfiguration

if TYPE_CHECKING:
    from cryptography.x509 import Certificate


class ServerTls(ssl.SSLContext):
    """A context that knows its certificates. A reload makes a new one, so no earlier TLS session can be resumed."""

    certificates: dict[str, frozenset[Certificate]]
    """The certificates by the name of their setting. A set is empty if only OpenSSL can parse its file."""

    def _expiry_s(self, setting: str) -> float:
        return min((each.not_valid_after_utc.timestamp() for each in self.certificates[setting]), default=inf)

    @property
    def fault(self) -> str:
        return "its TLS certificate has expired" if self._expiry_s("certificate") < time.time() else ""

    def check_replaces(self, previous: ServerTls | None) -> None:
        """Raise BadConfiguration if an expired certificate would replace a valid one."""
        if self.fault and previous is not None and not previous.fault:
            raise BadConfiguration("the new TLS certificate has expired")

    def measure(self, metrics: Metrics) -> None:
        ends = {label_set(file=setting): self._expiry_s(setting) for setting in self.certificates}
        metrics.add("certificate_expiry_timestamp_seconds", "Earliest expiry in a file of TLS certificates.", ends)

    def still_trusts(self, stream: trio.SSLStream[Any]) -> bool:
        """Return whether a connection, which an earlier context may have accepted, can stay open.

        Python does not reveal the verified chain. So once an authority is removed, the remaining ones must contain the
        client's whole chain. A client that has sent intermediate certificates of its own has to connect again.
        """
        from cryptography.exceptions import InvalidSignature
        from cryptography.x509 import load_der_x509_certificate

        trusted, before = (each.certificates.get("client_authority") for each in (self, stream.context))
        if stream.context is self or trusted is None or (before and before <= trusted):
            return True

        def has_root(certificate: Certificate, issuers: frozenset[Certificate]) -> bool:
            for issuer in issuers:
                with suppress(ValueError, TypeError, InvalidSignature):
                    certificate.verify_directly_issued_by(issuer)
                    if issuer.issuer == issuer.subject or has_root(issuer, issuers - {issuer}):
                        return True
            return False

        try:
            return has_root(load_der_x509_certificate(stream.getpeercert(binary_form=True) or b""), trusted)
        except ValueError, trio.NeedHandshakeError:
            return False


def server_tls(certificate: Path, key: Path, client_authority: Path | None = None) -> ServerTls:
    """Return a context for TLS 1.2 or newer. With ``client_authority``, clients need a certificate."""
    context = ServerTls(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    where = f"{certificate}, {key}"
    try:
        context.load_cert_chain(certificate, key, password=b"")
        context.certificates = {"certificate": _read_certificates(certificate)}
        if client_authority is not None:
            where = str(client_authority)
            context.load_verify_locations(client_authority)
            context.verify_mode = ssl.CERT_REQUIRED
            context.certificates["client_authority"] = _read_certificates(client_authority)
    except OSError as error:
        raise BadConfiguration("a TLS certificate or key cannot be used", where=where, why=str(error)) from error
    return context


def _read_certificates(path: Path) -> frozenset[Certificate]:
    from cryptography.x509 import load_pem_x509_certificates

    try:
        return frozenset(load_pem_x509_certificates(path.read_bytes()))
    except ValueError:
        return frozenset()


def tls_failure(error: BaseException) -> str:
    """Return OpenSSL's reason for a broken stream; empty if the other end has only left, as health checks do."""
    reason = getattr(error.__cause__, "reason", None) or ""
    return "" if reason == "UNEXPECTED_EOF_WHILE_READING" else reason.lower()
