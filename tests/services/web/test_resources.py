"""What the interface answers about a market, held against what was done there."""

from typing import Any
from urllib.parse import quote

import pytest

from p2pledger.primitives.names import opened_account_id
from p2pledger.services.web.app import RESOURCES
from p2pledger.services.web.openapi import described
from p2pledger.sync import Cluster
from tests.services.web.conftest import CND, CNY, Web, keypair
from tests.services.web.market import FUND


@pytest.fixture(scope="module")
def trade(cluster: Cluster, web: Web) -> Any:
    """50 bonds from broker-1 to broker-2 for 5,012.50; told when the interface knows of it."""
    done = cluster.ledger("broker-1").trade("broker-1", "broker-2", CND, 50, price=f"5012.50 {CNY}").check()
    web.reach(done.height)
    return done


def held(positions: Any) -> dict[str, str]:
    return {line["asset"]: line["total"] for line in positions["lines"]}


def test_positions_at_any_height(web: Web, trade: Any) -> None:
    before, after = (web.get(f"parties/broker-1/positions?at={at}") for at in (trade.height - 1, trade.height))
    assert (held(before)[CND], held(before)[CNY]) == ("1000000", "10000000.00")
    assert (held(after)[CND], held(after)[CNY]) == ("999950", "10005012.50")
    assert after["at"]["height"] == trade.height
    assert after["lines"][0]["account_name"] == "broker-1"


def test_the_register_comes_in_pages_of_one_height(web: Web, trade: Any) -> None:
    whole = web.get(f"instruments/{CND}/holders?at={trade.height}")
    page = web.get(f"instruments/{CND}/holders?limit=3&at={trade.height}")
    lines = page["lines"]
    while page["next"]:
        page = web.get(page["next"].removeprefix("/api/v1/"))
        assert page["at"] == whole["at"]
        lines += page["lines"]
    assert lines == whole["lines"]
    assert sum(int(line["free"]) for line in lines) == int(whole["outstanding"])


@pytest.mark.slow
def test_a_transaction_in_words(web: Web, trade: Any) -> None:
    found = web.get(f"transactions/{trade.id.hex()}")
    assert (found["code"], found["block"]["height"]) == ("ok", trade.height)
    delivery, payment = (line["fields"] for line in found["transaction"]["operations"])
    assert delivery == {"source": "broker-1", "target": "broker-2", "asset": CND, "amount": "50", "reference": ""}
    assert payment["amount"] == "5,012.50"


def test_what_is_unknown_is_told_with_what_is_near(web: Web, trade: Any) -> None:
    problem = web.get("parties/brokr-1/positions", status=404)
    assert (problem["code"], problem["hint"]) == ("unknown_account", "Did you mean broker-1?")
    for wrong in ("CND100000018@CSDC", "CND100000017", "CND100000017@CSDX"):
        assert CND.encode() in web.ask(f"/api/v1/instruments/{wrong}/holders")[1]


def test_a_height_that_is_not_kept_is_answered_by_the_nearest(web: Web, trade: Any) -> None:
    def height(at: str) -> int:
        return web.get(f"instruments?at={at}")["at"]["height"]

    assert height("1999-12-31") == height("1999-12-31T10:00+08:00") == 0
    assert trade.height <= height("999999999") <= height("2999-01-01") < 1_000
    assert height(web.get(f"blocks/{trade.height}")["block"]["time"]) == trade.height
    assert web.get("instruments?at=yesterday", status=400)["code"] == "bad_at"


def test_a_long_chinese_name_registers_and_is_found_by_its_part(cluster: Cluster, web: Web) -> None:
    ledger = cluster.ledger("CSDC")
    opening = ledger.draft("open", opener="CSDC", policy=f"1 of {keypair(cluster, 'CSDC').public_key.hex()}")
    ledger.submit(ledger.sign(opening)).check()
    [opened] = opening.transaction.operations
    account = opened_account_id(opened.opener, opened.salt, opened.policy.values()).hex()
    done = ledger.market.register_party(
        sponsor="CSDC", party=account, name=FUND, lei="", country="CN", roles=["investor"]
    )
    web.reach(done.check().height)
    [found] = web.get(f"search?text={quote('华泰柏瑞')}")["lines"]
    assert (found["kind"], found["id"], found["title"]) == ("party", account, FUND)
    assert web.get(f"parties/{quote(FUND)}")["account"] == account


@pytest.mark.slow
def test_the_interface_can_be_described() -> None:
    """Two response classes of one name would keep the explorer from starting."""
    assert "/api/v1/views/votes" in described(RESOURCES)["paths"]
