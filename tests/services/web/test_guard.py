"""What no page of others, no stranger's name and no giant request gets past."""

import json
import socket
from urllib.parse import urlsplit

import pytest
from starlette.datastructures import Headers

from p2pledger.cluster.index_folder import folder_of
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.services.web.guard import MAX_BODY_BYTES, Reach
from p2pledger.sync import Cluster
from tests.services.web.conftest import Web, bearer, keypair, served


@pytest.mark.parametrize(
    ("headers", "status", "code"),
    [
        ({"Host": "ledger.example"}, 421, "foreign_host"),
        ({"Host": "localhost.example:80"}, 421, "foreign_host"),
        ({"Host": ""}, 421, "foreign_host"),
        ({"Origin": "http://ledger.example"}, 403, "foreign_origin"),
        ({"Origin": "null"}, 403, "foreign_origin"),
        ({"Sec_Fetch_Site": "cross-site", "Sec_Fetch_Mode": "no-cors"}, 403, "foreign_origin"),
        ({"Content_Length": str(MAX_BODY_BYTES + 1)}, 413, "too_large"),
        ({"Authorization": "Basic Zm9v"}, 401, "bad_token"),
        ({"Authorization": "Bearer nonsense"}, 401, "bad_token"),
    ],
)
def test_who_may_not_ask_is_told_why(web: Web, headers: dict[str, str], status: int, code: str) -> None:
    problem = web.get("status", status=status, **headers)
    assert (problem["code"], problem["status"], bool(problem["hint"])) == (code, status, True)


def test_who_may_ask_does(web: Web) -> None:
    place = urlsplit(web.address).netloc
    for headers in (
        {"Host": "localhost:1"},
        {"Host": "[::1]"},
        {"Origin": f"http://{place}", "Sec_Fetch_Site": "same-origin"},
        {"Sec_Fetch_Site": "cross-site", "Sec_Fetch_Mode": "navigate"},  # somebody follows a link
    ):
        assert web.get("status", **headers)


def test_what_is_not_there_is_a_problem_too(web: Web) -> None:
    assert web.get("nothing", status=404)["code"] == "not_found"
    response, body = web.ask("/api/v1/status", "DELETE")
    assert (response.status, json.loads(body)["code"]) == (405, "bad_method")


def test_what_is_final_is_sent_once(web: Web) -> None:
    web.reach(1)
    first, _ = web.ask("/api/v1/parties?at=1")
    again, body = web.ask("/api/v1/parties?at=1", If_None_Match=first.getheader("ETag") or "")
    assert (again.status, body) == (304, b"")
    for headers, status in (
        ({"If_None_Match": "*"}, 304),
        ({"If_Match": first.getheader("ETag")}, 200),
        ({"If_Match": f"W/{first.getheader('ETag')}"}, 412),
    ):
        assert web.ask("/api/v1/parties?at=1", **headers)[0].status == status
    newest, _ = web.ask("/api/v1/parties")
    assert newest.getheader("Cache-Control") == "private, no-cache"


@pytest.mark.slow
def test_behind_a_proxy(cluster: Cluster) -> None:
    reach = Reach.of(["ledger.example"], "ledger/", ["127.0.0.1"])
    with served(folder_of(cluster.directory), reach=reach) as web:
        assert web.address.endswith("/ledger")
        for path, headers, begins in (
            ("/ledger/api/v1/parties?limit=1", {"Host": "ledger.example"}, "/ledger/api/v1/parties?"),
            ("/api/v1/parties?limit=1", {}, "/ledger/api/v1/parties?"),  # the proxy has taken the prefix away
            ("/api/v1/parties?limit=1", {"X_Forwarded_Prefix": "/books"}, "/books/api/v1/parties?"),
            ("/api/v1/parties?limit=1", {"X_Forwarded_Prefix": "//evil.example"}, "/ledger/api/v1/parties?"),
        ):
            response, body = web.ask(path, **headers)
            assert response.status == 200, body
            assert json.loads(body)["next"].startswith(begins)


@pytest.mark.slow
def test_a_proxy_may_strip_the_prefix_api(cluster: Cluster) -> None:
    with served(folder_of(cluster.directory), reach=Reach.of((), "/api", ())) as web:
        for path in ("/api/api/v1/parties?limit=1", "/api/v1/parties?limit=1"):
            assert json.loads(web.ask(path)[1])["next"].startswith("/api/api/v1/parties?")


@pytest.mark.parametrize(
    ("origin", "headers", "peer", "is_own"),
    [
        ("https://ledger.example", {"host": "Ledger.example:443"}, "10.1.0.1", True),
        ("https://ledger.example", {"host": "127.0.0.1:8080"}, "10.0.0.1", True),
        ("https://ledger.example", {"host": "ledger.example:8080"}, "10.1.0.1", False),
        ("http://books.example:8000", {"host": "books.example"}, "10.0.0.1", True),
        ("http://books.example", {"host": "127.0.0.1:8080"}, "10.0.0.1", False),
        ("http://ledger.example:81", {"host": "localhost", "x-forwarded-host": "ledger.example:81"}, "10.0.0.1", True),
        ("http://ledger.example:81", {"host": "localhost", "x-forwarded-host": "ledger.example:81"}, "10.1.0.1", False),
        ("null", {"host": "localhost", "sec-fetch-site": "same-origin"}, "10.0.0.1", False),
    ],
)
def test_only_a_trusted_proxy_confirms_an_origin(origin: str, headers: dict[str, str], peer: str, is_own: bool) -> None:
    reach = Reach.of(["ledger.example", "books.example:8000"], "", ["10.0.0.0/24"])
    assert reach.is_own_origin(origin, Headers(headers), peer) == is_own


def test_a_proxy_is_named_by_its_address() -> None:
    assert Reach.of((), "", ["0:0:0:0:0:0:0:1"]).is_proxy("::1")
    with pytest.raises(InvalidInput, match="'localhost' is not an IP address"):
        Reach.of((), "", ["localhost"])


def test_nobody_else_says_where_it_is(web: Web) -> None:
    page = web.get("parties?limit=1", X_Forwarded_Prefix="/books")
    assert page["next"].startswith("/api/v1/")


def test_a_port_that_is_taken_is_named(cluster: Cluster) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        named = pytest.raises(InvalidInput, match=f"cannot listen on 127.0.0.1:{port}")
        with named, served(folder_of(cluster.directory), port=port):
            pass


def test_beyond_this_machine_it_lets_in_whom_the_node_lets_in(cluster: Cluster) -> None:
    with served(folder_of(cluster.directory), reach=Reach(members_only=True)) as web:
        member, stranger = bearer(web, keypair(cluster, "broker-1")), bearer(web, Keypair.from_seed(bytes(32)), "CCDC")
        assert web.get("parties", **member)["lines"]
        for who in ({}, stranger):
            for path in ("parties", "live", "drafts", "proofs/blocks/1", "views/readers"):
                assert web.get(path, status=401, **who)["code"] == "no_member"
            assert web.post("transactions", b"x", status=401, **who)["code"] == "no_member"


@pytest.mark.slow
def test_a_body_that_names_no_length_is_counted(web: Web) -> None:
    assert web.post("transactions", iter([bytes(MAX_BODY_BYTES), b"x"]), status=413)["code"] == "too_large"
