"""The API behind real proxies: with the manual's configurations, and with what operators usually write."""

import csv
import gzip
import json
import socket
from collections.abc import Iterator
from http.client import HTTPResponse
from urllib.parse import urlsplit

import pytest

from p2pledger.cluster.index_folder import folder_of
from p2pledger.engine.server.hosting import http_server
from p2pledger.services.web.guard import MAX_BODY_BYTES, Guard, Reach
from p2pledger.services.web.live import Live
from p2pledger.services.web.node_session import Desk
from p2pledger.sync import Cluster
from tests.polling import wait_until
from tests.services.web.clients import signed
from tests.services.web.conftest import CNY, Web, bearer, keypair, served
from tests.services.web.proxies import NAME, TIMEOUT_S, Proxy, documented, proxied

pytestmark = pytest.mark.slow

API = "/ledger/api/v1"
DEBIAN_DEFAULTS = """
defaults
    mode http
    timeout connect 5000
    timeout client 50000
    timeout server 50000
"""
SETUPS = {
    "nginx of the manual": documented("nginx"),
    "haproxy of the manual": documented("haproxy"),
    # It speaks HTTP/1.0, replaces Host and strips the prefix.
    "nginx without settings": "server { listen 80; location /ledger/ { proxy_pass http://127.0.0.1:8080/; } }",
    # $host has no port.
    "nginx with Debian's proxy_params": """
        gzip on;
        gzip_types *;
        gzip_proxied any;
        server {
            listen 80;
            location /ledger/ {
                proxy_pass http://127.0.0.1:8080;
                proxy_set_header Host $host;
                proxy_set_header X-Real-IP $remote_addr;
                proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
                proxy_set_header X-Forwarded-Proto $scheme;
                proxy_http_version 1.1;
                proxy_request_buffering off;
            }
        }""",
    "haproxy that strips and compresses": DEBIAN_DEFAULTS
    + r"""
listen ledger
    bind :80
    option forwardfor
    http-reuse always
    compression algo gzip
    http-request replace-path /ledger(/.*) \1
    http-request set-header X-Forwarded-Prefix /ledger
    server node 127.0.0.1:8080 check
""",
}


@pytest.fixture(scope="module")
def server(cluster: Cluster) -> Iterator[Web]:
    with served(folder_of(cluster.directory), reach=Reach.of([NAME], "/ledger", ["127.0.0.1"])) as running:
        running.reach(1)
        yield running


@pytest.fixture(scope="module", params=SETUPS)
def proxy(request: pytest.FixtureRequest, server: Web, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Proxy]:
    program, folder = request.param.split()[0], tmp_path_factory.mktemp("proxy")
    with proxied(program, SETUPS[request.param], urlsplit(server.address).netloc, folder) as running:
        yield running


@pytest.fixture(autouse=True)
def nothing_is_logged(caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    yield
    assert [each.getMessage() for each in caplog.get_records("call") if each.name == "p2pledger.web"] == []


def response_on(link: socket.socket) -> tuple[int, bytes]:
    with HTTPResponse(link) as response:
        response.begin()
        return response.status, response.read()


def test_pages_and_their_links_keep_the_prefix(proxy: Proxy) -> None:
    response, _ = proxy.ask("/ledger")
    assert (response.status // 100, urlsplit(response.getheader("Location")).path) == (3, "/ledger/")
    assert b"app.js" in proxy.ask("/ledger/")[1]
    assert json.loads(proxy.ask(f"{API}/openapi.json")[1])["servers"] == [{"url": "/ledger"}]
    first = json.loads(proxy.ask(f"{API}/parties?limit=1")[1])
    second = json.loads(proxy.ask(first["next"])[1])
    assert (first["next"].startswith(f"{API}/parties?"), len(second["lines"])) == (True, 1)
    assert second["lines"] != first["lines"]


def test_one_connection_carries_get_head_and_options(proxy: Proxy) -> None:
    with proxy.client() as client:

        def ask(method: str, path: str) -> tuple[int, str | None, bool]:
            client.request(method, path)
            response = client.getresponse()
            return response.status, response.getheader("Allow"), bool(response.read())

        for path in (f"{API}/live", f"{API}/status", "/ledger/health", "/ledger/app.js"):
            assert ask("HEAD", path) == (200, None, False)
            assert ask("GET", f"{API}/status") == (200, None, True)
        assert ask("OPTIONS", f"{API}/drafts") == (204, "GET, HEAD, OPTIONS, POST", False)
        assert ask("PUT", f"{API}/transactions") == (405, "OPTIONS, POST", True)
        assert ask("GET", f"{API}/status") == (200, None, True)


def test_http_1_0_and_absolute_targets(proxy: Proxy) -> None:
    for line in (f"GET {API}/status HTTP/1.0", f"GET {proxy.origin}{API}/status HTTP/1.1"):
        with proxy.connect() as link:
            link.sendall(f"{line}\r\nHost: {proxy.host}\r\n\r\n".encode())
            status, body = response_on(link)
        assert (status, json.loads(body)["schema"]) == (200, "p2pledger.web.status/1")


def test_conditional_requests_survive_compression(proxy: Proxy) -> None:
    for path in (f"{API}/parties?at=1", "/ledger/app.js"):
        first, body = proxy.ask(path, Accept_Encoding="gzip")
        assert (gzip.decompress(body) if first.getheader("Content-Encoding") else body) == proxy.ask(path)[1]
        again, body = proxy.ask(path, Accept_Encoding="gzip", If_None_Match=f'"other", {first.getheader("ETag")}')
        assert (again.status, body) == (304, b"")
        assert proxy.ask(path, If_None_Match='"other"')[0].status == 200
    assert proxy.ask("/ledger/app.js", If_Modified_Since=first.getheader("Last-Modified"))[0].status == 304


def test_chunked_bodies_and_100_continue(proxy: Proxy, cluster: Cluster) -> None:
    data = signed(cluster, "1.00")
    _, body = proxy.ask(f"{API}/transactions", "POST", iter([data[:9], data[9:]]))
    assert json.loads(body)["code"] == "ok"
    data = signed(cluster, "2.00")
    with proxy.connect() as link:
        head = f"POST {API}/transactions HTTP/1.1\r\nHost: {proxy.host}\r\nContent-Length: {len(data)}\r\n"
        link.sendall(f"{head}Expect: 100-continue\r\n\r\n".encode())
        assert link.recv(1_024).startswith(b"HTTP/1.1 100")
        link.sendall(data)
        assert json.loads(response_on(link)[1])["code"] == "ok"
    with proxy.connect() as link:
        link.sendall(
            f"{head.replace(f': {len(data)}', f': {MAX_BODY_BYTES + 1}')}Expect: 100-continue\r\n\r\n".encode()
        )
        assert response_on(link)[0] == 413


def test_an_event_arrives_while_its_stream_is_open(proxy: Proxy, cluster: Cluster) -> None:
    with proxy.client() as client:
        client.request("GET", f"{API}/live?account=broker-4")
        with client.getresponse() as events:
            assert events.readline() == b"retry: 1000\n"
            height = cluster.ledger("broker-3").transfer("broker-3", "broker-4", CNY, "1").check().height
            lines = iter(events.readline, b"")
            assert b"event: moved\n" in lines
            assert next(lines).startswith(f"id: {height}-".encode())


def test_the_explorer_may_submit_and_other_pages_may_not(proxy: Proxy, server: Web, cluster: Cluster) -> None:
    token, data = bearer(server, keypair(cluster, "broker-1")), signed(cluster, "1.00")

    def simulated(**headers: str) -> str:
        return json.loads(proxy.ask(f"{API}/simulations", "POST", data, **token, **headers)[1])["code"]

    assert simulated(Origin=proxy.origin, Sec_Fetch_Site="same-origin") == "ok"
    assert simulated(Origin=f"http://{NAME}:1") == "foreign_origin"
    assert simulated(Origin=f"http://{NAME}:1", Sec_Fetch_Site="same-site") == "foreign_origin"
    assert simulated(Origin="http://other.example", X_Forwarded_Host="other.example") == "foreign_origin"
    rebound = {"Host": "other.example", "Origin": "http://other.example", "Sec_Fetch_Site": "same-origin"}
    assert simulated(**rebound, X_Forwarded_Host=NAME) in ("foreign_host", "foreign_origin")
    asked, _ = proxy.ask(
        f"{API}/drafts", "OPTIONS", Origin="http://other.example", Access_Control_Request_Method="POST"
    )
    assert (asked.status, asked.getheader("Access-Control-Allow-Origin")) == (403, None)


@pytest.mark.parametrize("program", ["nginx", "haproxy"])
def test_the_manuals_proxies_reuse_a_connection_after_a_pause(program, server, tmp_path, monkeypatch) -> None:
    scopes, guard = [], Guard.__call__
    monkeypatch.setattr(Guard, "__call__", lambda *arguments: scopes.append(arguments[1]) or guard(*arguments))

    def port_of_a_post() -> int:
        client.request("POST", f"{API}/simulations", b"x")
        assert json.loads(client.getresponse().read())["code"] == "malformed"
        return [each["client"][1] for each in scopes if each["method"] == "POST"][-1]

    place = urlsplit(server.address)
    with proxied(program, documented(program), place.netloc, tmp_path) as proxy, proxy.client() as client:
        first = port_of_a_post()
        assert port_of_a_post() == first
        monkeypatch.setattr(http_server, "HEAD_WITHIN_S", 0.5)
        assert port_of_a_post() == first
        with socket.create_connection(("127.0.0.1", place.port), TIMEOUT_S) as later:
            assert later.recv(1) == b"", "the proxy's connection was idle for longer than this one"
        assert port_of_a_post() == first


@pytest.mark.parametrize("program", ["nginx", "haproxy"])
def test_the_manuals_proxies_forward_the_true_client_and_whole_names(program, server, tmp_path, monkeypatch) -> None:
    clients, place = [], Live._place
    monkeypatch.setattr(Live, "_place", lambda live, client: clients.append(client) or place(live, client))
    with proxied(program, documented(program), urlsplit(server.address).netloc, tmp_path) as proxy:
        with proxy.client(source="127.0.0.2") as client:
            client.request("HEAD", f"{API}/live", headers={"X-Forwarded-For": "127.0.0.3"})
            assert (client.getresponse().status, clients) == (200, ["127.0.0.2"])
        assert json.loads(proxy.ask(f"{API}/parties?limit=1", X_Forwarded_Prefix="/x")[1])["next"].startswith(API)
        assert "'A/B'" in json.loads(proxy.ask(f"{API}/parties/A%2FB/positions")[1])["detail"]
        assert proxy.ask(f"{API}/status", Host="other.example")[0].status == 421
        assert proxy.ask(f"{API}/status", Origin=proxy.origin)[0].status == 200


CHECKS = {
    "": "L4OK",
    "option httpchk": "L7OK",
    f"option httpchk\n http-check send meth OPTIONS uri * ver HTTP/1.1 hdr Host {NAME}": "L7OK",
    "option httpchk /health": "L7STS",
    "option httpchk GET /health": "L7STS",
    "option httpchk HEAD /ledger/health": "L7STS",
    "option httpchk GET http://localhost/health": "L7STS",
    f"option httpchk\n http-check send meth GET uri /health ver HTTP/1.1 hdr Host {NAME}": "L7STS",
}
"""A health check, and its result while the node is not healthy."""


def test_each_kind_of_health_check_follows_the_node(server: Web, tmp_path, monkeypatch) -> None:
    text = f"{DEBIAN_DEFAULTS} timeout check 10s\nfrontend statistics\n bind :80\n stats uri /\n"
    for number, check in enumerate(CHECKS):
        text += f"backend check{number}\n {check}\n server node 127.0.0.1:8080 check inter 50ms\n"

    def read_checks() -> list[str]:
        rows = csv.DictReader(proxy.ask("/;csv")[1].decode().splitlines())
        return [row["check_status"].lstrip("* ") for row in rows if row["svname"] == "node"]

    def wait_for(wanted: list[str]) -> None:
        wait_until(read_checks, lambda found: found == wanted, timeout_s=TIMEOUT_S, interval_s=0.02)

    async def unhealthy(desk: Desk) -> tuple[bool, str]:
        return False, "behind"

    with proxied("haproxy", text, urlsplit(server.address).netloc, tmp_path) as proxy:
        wait_for([result.replace("STS", "OK") for result in CHECKS.values()])
        monkeypatch.setattr(Desk, "health", unhealthy)
        wait_for(list(CHECKS.values()))
