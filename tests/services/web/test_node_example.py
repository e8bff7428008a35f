"""The Node.js example pays with the page's own terms, and signs nothing else."""

import re
import shutil
import subprocess
import threading
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from tests.example_programs import REPOSITORY
from tests.services.web.conftest import CND, CNY, key_file

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not shutil.which("node"), reason="Node.js is not installed")]


def pay(cluster, address, folder):
    page = (REPOSITORY / "docs/integrating/http-api.md").read_text("utf-8")
    terms = re.search(r'\{\n  "network_id".*?\}', page, re.DOTALL)[0]
    (folder / "payment.json").write_text(terms.replace("NETWORK_ID", cluster.genesis.network_id.hex()))
    command = ["node", REPOSITORY / "examples/service/pay.mjs", address, key_file(cluster, "broker-1"), "payment.json"]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=90)


def test_it_pays(cluster, web, tmp_path):
    ledger = cluster.ledger("broker-2")
    before = ledger.holdings("broker-2")[CNY]
    done = pay(cluster, web.address.rstrip("/"), tmp_path)
    assert (done.stderr, done.stdout.splitlines()[-1:]) == ("", ["final ok"])
    assert ledger.holdings("broker-2")[CNY] - before == Decimal("12.50")


@pytest.mark.parametrize(
    ("old", "new"), [("1250 units", "9250 units"), (CNY, CND), (r'(?<="target":")\w+', "broker-3")]
)
def test_it_signs_no_altered_draft(cluster, web, tmp_path, old, new):
    paths = []

    class AlteringProxy(BaseHTTPRequestHandler):
        def do_POST(self):
            paths.append(self.path)
            body = re.sub(old, new, self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()).encode()
            token = {name: value for name, value in self.headers.items() if name.lower() == "authorization"}
            response, answer = web.ask(self.path, self.command, body or None, **token)
            self.send_response_only(response.status)
            self.end_headers()
            self.wfile.write(answer)

        def do_GET(self):
            self.do_POST()

    with HTTPServer(("127.0.0.1", 0), AlteringProxy) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        done = pay(cluster, f"http://127.0.0.1:{proxy.server_port}", tmp_path)
        proxy.shutdown()
    assert "Error: the draft is not our payment" in done.stderr
    assert paths[-1].endswith("/file")
