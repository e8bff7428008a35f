"""TLS files for the tests of the FIX gateway and the web process."""

import ssl

from p2pledger.services.fix.gateway.credentials import self_signed


def issue(folder, *names):
    """Write NAME.pem with a new certificate and its key."""
    for name in names:
        (folder / f"{name}.pem").write_bytes(b"".join(self_signed(name, "127.0.0.1")))


def trust(folder, *names):
    (folder / "clients.pem").write_bytes(b"".join((folder / f"{name}.pem").read_bytes() for name in names))


def client_tls(folder, name):
    """Return the context of a client that trusts only the present server.pem."""
    context = ssl.create_default_context(cafile=folder / "server.pem")
    context.load_cert_chain(folder / f"{name}.pem")
    return context
