"""A closed pool keeps its keeper's last address, so the service must come back at it."""

import socket
import subprocess

import pytest

from p2pledger import sync
from p2pledger.cli.confidential.keeper import default_port
from p2pledger.engine.server.hosting.children import module_command


def test_only_a_service_on_loopback_takes_another_port_at_each_start():
    assert [default_port(host, "") for host in ("127.0.0.1", "::1", "keeper.example")] == [0, 0, 7435]
    assert default_port("0.0.0.0", "keeper.example:9000") == 9000


@pytest.mark.slow
def test_the_service_listens_at_the_address_that_it_publishes():
    with sync.Cluster(1, seed=7, processes=False, index=False) as cluster:
        with socket.create_server(("127.0.0.1", 0)) as probe:
            host, port = probe.getsockname()
        words = "confidential", "serve", "CSDC", "--address", f"{host}:{port}", "-d", str(cluster.directory)
        with subprocess.Popen(module_command("p2pledger", *words), stdout=subprocess.PIPE, text=True) as service:
            try:
                assert f"{host}:{port}" in service.stdout.readline()
                socket.create_connection((host, port)).close()
            finally:
                service.terminate()
