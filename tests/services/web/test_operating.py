"""The web process's log, and the reload of its certificates."""

import json
import re
import signal
import socket
import ssl
import subprocess
import sys
from contextlib import ExitStack, closing
from http.client import HTTPSConnection, IncompleteRead
from math import inf

import pytest

from p2pledger.cluster.index_folder import folder_of
from p2pledger.engine.network.transport import log_limit
from p2pledger.services.fix.gateway.credentials import self_signed
from p2pledger.services.web.guard import Reach
from tests.polling import wait_until
from tests.services.certificates import client_tls, issue, trust
from tests.services.web.clients import signed
from tests.services.web.conftest import bearer, keypair, served


@pytest.mark.slow
def test_a_flood_of_refusals_is_counted_and_hides_nothing_else(cluster, caplog, monkeypatch):
    monkeypatch.setattr(log_limit, "INTERVAL_S", inf)
    caplog.set_level("INFO", "p2pledger.access")
    key = keypair(cluster, "broker-1")
    with served(folder_of(cluster.directory), reach=Reach.of((), "", ["127.0.0.1"], members_only=True)) as web:
        token = bearer(web, key, "broker-1")
        for _ in range(130):
            web.get("parties?token=SECRET", 401, Authorization="Bearer SECRET")
        web.get("parties", 401, X_Forwarded_For="192.0.2.7")
        web.get("parties", **token)
        done = web.post("transactions", signed(cluster, "1.25"), **token)
        web.post("transactions", b"SECRET", 400, **token)
    post = f"client=127.0.0.1 key={key.public_key.hex()} method=POST path=/api/v1/transactions"
    assert [each.getMessage() for each in caplog.records if each.name == "p2pledger.access"] == [
        *["refused client=127.0.0.1 key=- method=GET path=/api/v1/parties status=401 code=bad_token"] * 100,
        "refused client=192.0.2.7 key=- method=GET path=/api/v1/parties status=401 code=no_member",
        f"submitted {post} status=200 outcome=final:ok ids={done['id']}",
        f"request {post} status=400 code=malformed",
        "omitted kind=bad_token count=30",
    ]


@pytest.mark.slow
def test_certificates_are_reloaded_while_other_clients_stay_connected(cluster, tmp_path):
    issue(tmp_path, "server", "one", "two")
    trust(tmp_path, "one", "two")
    command = [sys.executable, "-m", "p2pledger", "node", "web", "--port=0", "-d", cluster.directory]
    command += ["--tls-certificate", tmp_path / "server.pem", "--tls-client-authority", tmp_path / "clients.pem"]
    log = tmp_path / "log"

    def request(tls, path="live", body=None):
        connection = stack.enter_context(closing(HTTPSConnection("127.0.0.1", port, timeout=60, context=tls)))
        connection.request("POST" if body else "GET", f"/api/v1/{path}", body)
        return stack.enter_context(connection.getresponse())

    def reload(words):
        web.send_signal(signal.SIGHUP)
        wait_until(log.read_text, lambda text: words in text)

    with log.open("w") as output, subprocess.Popen(command, stderr=output) as web, ExitStack() as stack:
        stack.callback(web.terminate)
        wait_until(log.read_text, lambda text: "Ctrl-C" in text)
        port = int(re.search(r"https://127.0.0.1:(\d+)", log.read_text())[1])
        socket.create_connection(("127.0.0.1", port)).close()
        one, two = request(client_tls(tmp_path, "one")), request(old := client_tls(tmp_path, "two"))
        trust(tmp_path, "one")
        (tmp_path / "server.pem").write_text("half a file")
        reload("nothing has changed: a TLS certificate or key cannot be used")
        (tmp_path / "server.pem").write_bytes(b"".join(self_signed("127.0.0.1", days=0)))
        reload("nothing has changed: the new TLS certificate has expired")
        assert request(old, "transactions", bytes(2**21)).status == 413
        issue(tmp_path, "server", "three")
        trust(tmp_path, "one", "three")
        reload("reloaded")
        assert "WARNING" not in log.read_text()
        with pytest.raises((OSError, IncompleteRead)) as ended:
            two.read()
        assert ended.type is not TimeoutError
        with pytest.raises((ssl.SSLError, ConnectionError)):
            request(client_tls(tmp_path, "two"))
        done = json.load(request(client_tls(tmp_path, "three"), "transactions", signed(cluster, "2.50")))
        heights = (int(each) for line in one for each in re.findall(rb'"height": ?(\d+)', line))
        assert any(height >= done["height"] for height in heights)
    assert "refused client=127.0.0.1 tls=certificate_verify_failed" in log.read_text()
    assert (done["id"] in log.read_text(), "Traceback" in log.read_text(), web.returncode) == (True, False, 0)
