"""Which open connections survive a change of the clients' authorities."""

import shutil
import subprocess

import pytest
import trio
from trio.testing import memory_stream_pair

from p2pledger.engine.server.hosting.tls import server_tls
from tests.services.certificates import client_tls, issue, trust


@pytest.fixture
def folder(tmp_path):
    if not shutil.which("openssl"):
        pytest.skip("no openssl here")
    issue(tmp_path, "server", "other")
    for name, issuer in (("root", ""), ("middle", "root"), ("client", "middle")):
        command = f"openssl req -x509 -newkey ed25519 -nodes -subj /CN={name} -keyout - -out -"
        command += f" -CA {issuer}.pem" * bool(issuer)
        done = subprocess.run(command.split(), cwd=tmp_path, capture_output=True, check=True)
        (tmp_path / f"{name}.pem").write_bytes(done.stdout)
    return tmp_path


async def test_a_connection_needs_its_whole_chain_of_issuers(folder):
    def context(*names):
        trust(folder, *names)
        return server_tls(folder / "server.pem", folder / "server.pem", folder / "clients.pem")

    near, far = memory_stream_pair()
    stream = trio.SSLStream(near, context("root", "middle", "other"), server_side=True)
    assert not context("root", "middle").still_trusts(stream)  # Its handshake would use the old authorities.
    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.SSLStream(far, client_tls(folder, "client"), server_hostname="server").do_handshake)
        await stream.do_handshake()
    assert context("root", "middle").still_trusts(stream)
    assert not context("middle", "other").still_trusts(stream)
    assert not context("root", "other").still_trusts(stream)
