"""Debian's nginx and HAProxy in front of a test's server. Each inherits a listening socket on loopback."""

import os
import re
import shutil
import socket
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

NAME = "ledger.example"
"""It is only ever sent in headers, and never resolved."""
MANUAL = Path(__file__).parents[3] / "docs/integrating/http-api.md"
TIMEOUT_S = 30
_NGINX = """
daemon off;
user root;  # so that the worker may use the test's folder; it has no effect for other users
pid nginx.pid;
events {}
http {
    access_log off;
    client_body_temp_path body;
    proxy_temp_path proxy;
    fastcgi_temp_path fastcgi;
    uwsgi_temp_path uwsgi;
    scgi_temp_path scgi;
    %s
}
"""


def documented(program: str) -> str:
    [text] = re.findall(rf"```{program}\n(.*?)```", MANUAL.read_text(encoding="utf-8"), re.DOTALL)
    return text


@dataclass(frozen=True)
class Proxy:
    """``certificate`` is None for plain HTTP."""

    port: int
    certificate: Path | None

    @property
    def host(self) -> str:
        return f"{NAME}:{self.port}"

    @property
    def origin(self) -> str:
        return f"{'https' if self.certificate else 'http'}://{self.host}"

    def connect(self, source: str = "127.0.0.1") -> socket.socket:
        link = socket.create_connection(("127.0.0.1", self.port), TIMEOUT_S, (source, 0))
        if self.certificate is None:
            return link
        return ssl.create_default_context(cafile=self.certificate).wrap_socket(link, server_hostname=NAME)

    @contextmanager
    def client(self, source: str = "127.0.0.1") -> Iterator[HTTPConnection]:
        """One connection, which is not opened again if it ends."""
        with closing(HTTPConnection(NAME, self.port)) as connection:
            connection.auto_open, connection.sock = False, self.connect(source)
            yield connection

    def ask(self, path: str, method: str = "GET", body: object = None, **headers: str) -> tuple[HTTPResponse, bytes]:
        with self.client() as connection:
            connection.request(method, path, body, {name.replace("_", "-"): text for name, text in headers.items()})
            response = connection.getresponse()
            return response, response.read()


def _certificate(folder: Path) -> Path:
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    name = x509.Name.from_rfc4514_string(f"CN={NAME}")
    made = x509.CertificateBuilder(name, name, key.public_key(), 1, now - timedelta(days=1), now + timedelta(days=1))
    made = made.add_extension(x509.SubjectAlternativeName([x509.DNSName(NAME)]), critical=False)
    pem, path = serialization.Encoding.PEM, folder / "ledger.pem"
    secret = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    path.write_bytes(made.sign(key, hashes.SHA256()).public_bytes(pem) + secret)
    return path


@contextmanager
def proxied(program: str, configuration: str, server: str, folder: Path) -> Iterator[Proxy]:
    """Run a configuration that listens on port 443 or 80, with ``server`` in the place of 127.0.0.1:8080."""
    if (found := shutil.which(program)) is None:
        assert os.environ.get("CI") != "true", f"CI needs {program}"
        pytest.skip(f"no {program} here: it is in Debian's package of that name")
    libraries = ":".join(map(str, Path(found).parents[1].glob("lib/*-linux-gnu")))  # of unpacked packages
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        port, number = listener.getsockname()[1], listener.fileno()
        certificate = _certificate(folder) if "ledger.pem" in configuration else None
        text = configuration.replace("127.0.0.1:8080", server).replace("/etc/ssl/private/ledger.pem", str(certificate))
        own = f"listen 127.0.0.1:{port}" if program == "nginx" else f"bind fd@{number}"
        text, count = re.subn(r"\b(listen |bind :)(443|80)\b", own, text)
        assert count == 1
        limits = f"global\n maxconn {64 + number // 2}\n"  # HAProxy takes descriptors up to about twice this.
        (path := folder / "proxy.conf").write_text(_NGINX % text if program == "nginx" else limits + text)
        options = ["-p", folder, "-e", "stderr", "-c", path] if program == "nginx" else ["-db", "-f", path]
        environment = {"LD_LIBRARY_PATH": libraries, "NGINX": f"{number};"}
        process = subprocess.Popen([found, *options], pass_fds=[number], env=environment, cwd=folder)
    try:
        yield Proxy(port, certificate)
        assert process.poll() is None
    finally:
        process.terminate()  # nginx ends its worker
        process.wait()
