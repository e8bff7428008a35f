"""Cap tables and open decisions over HTTP: the commands that they offer work, and a closed network hides them."""

import shlex
from datetime import UTC, datetime, timedelta
from urllib.parse import quote

import pytest
import schemathesis
from typer.testing import CliRunner

from p2pledger.cli.app import app
from p2pledger.sync import Cluster
from tests.services.web.clients import closed as closed
from tests.services.web.conftest import CND, CNY, Web, bearer, keypair

SHARE, GRANT = "US0378331005@CSDC", "-it's <b>$HOME</b>"
TODAY = datetime.now(UTC).date()


@pytest.fixture(scope="module", autouse=True)
def company(cluster: Cluster, web: Web) -> None:
    """broker-8 is the company, broker-7 its founder. broker-1 has every kind of decision."""
    do, day = cluster.ledger("CSDC").market, lambda days: str(TODAY + timedelta(days))
    do.define(asset=SHARE, kind="security", decimals=0, issuer="broker-8", name="Share").check()
    do.set_share_class(asset=SHARE, name="Common", prefix="CS").check()
    for holder, amount in (("broker-7", 600), ("broker-1", 100), ("broker-2", 100), ("broker-8", 200)):
        do.issue(asset=SHARE, target=holder, amount=amount).check()
    rights = {"investor_refusal": True, "tag_along": True, "drag_majority": "75%", "floor_price": 1, "issuable": 999}
    do.restrict_transfers(by="broker-8", asset=SHARE, money=CNY, founders="broker-7", **rights).check()
    do.grant_options(
        asset=SHARE, grant=GRANT, holder="broker-1", quantity=9, price=2, money=CNY, months=0, expiry_day=day(30)
    ).check()
    do.add_record(company="broker-8", label=GRANT, kind="safe", holder="broker-1", paid="5000 USD").check()
    offered = {"by": "broker-8", "security": SHARE, "quantity": 100, "price": 1, "money": CNY, "registration": "R-1"}
    times = {"withdraw_until_ms": "1h", "closes_ms": "1d", "milestones": "launch,100,60d"}
    campaign = do.open_campaign(**offered, **times, target=1, upfront_percent=0).check().made
    offering = do.open_offering(**offered, closes_ms="20d").check().made
    for investor, each in (("broker-1", campaign), ("broker-2", campaign), ("broker-1", offering)):
        do.subscribe(investor=investor, offering=each, quantity=10).check()
    vote = do.call_vote(by="broker-8", question="Go on?", assets=SHARE, record_day=day(1), closes_ms="9d").check().made
    cluster.fast_forward(timedelta(days=3))
    do.appoint_proxy(by="broker-7", vote=vote, proxy="broker-6").check()
    do.report_milestone(by="broker-8", campaign=campaign, milestone=1, report="ab" * 32).check()
    sale = do.offer_sale(by="broker-7", buyer="broker-3", asset=SHARE, quantity=50, price=3, expires_ms="9d").check()
    do.accept_sale(by="broker-3", sale=sale.made).check()
    do.propose_drag(by="broker-4", asset=SHARE, price=5, expires_ms="9d").check()
    tender = {"kind": "tender", "asset": CND, "record_day": day(20), "outturns": f"{CNY},101,1", "units": "all"}
    web.reach(do.announce_reorganisation(by="broker-4", **tender).check().height)


@pytest.fixture
def readers(cluster: Cluster, web: Web, closed: None) -> list[dict[str, str]]:
    """The company, a holder and a stranger."""
    return [bearer(web, keypair(cluster, name), name) for name in ("broker-8", "broker-1", "broker-5")]


@pytest.mark.slow
def test_responses_fit_their_schemas(web: Web) -> None:
    schema = schemathesis.openapi.from_dict(web.get("openapi.json"))
    for path, query in (
        ("/companies/{company}", {"day": str(TODAY + timedelta(1))}),
        ("/companies/{company}/grants", {}),
        ("/companies/{company}/records", {}),
        ("/companies/{company}/history", {}),
        ("/companies/{company}/chain", {"label": "CS-4"}),
        ("/companies/{company}/vesting", {"label": GRANT}),
        ("/instruments/{asset}/share-terms", {}),
        ("/parties/{who}/decisions", {}),
    ):
        operation, names = schema[f"/api/v1{path}"]["GET"], {"company": "broker-8", "asset": SHARE, "who": "broker-1"}
        response = operation.Case(path_parameters=names, query=query).call(base_url=web.address)
        assert response.status_code == 200, response.text
        operation.validate_response(response)
    assert web.get("companies/broker-8?day=2001-01-01", status=400)["code"] == "before_history"
    assert web.get("companies/broker-8/chain?label=CS-99", status=404)["code"] == "unknown_certificate"
    assert [line["number"] for line in web.get("companies/broker-8/history?after=3")["lines"]] == [2, 1]


@pytest.mark.slow
def test_a_closed_network_shows_each_reader_its_own_part(web: Web, readers: list[dict[str, str]]) -> None:
    def seen(path: str) -> list[object]:
        return [web.get(path, **reader) for reader in readers]

    def statuses(path: str) -> list[int]:
        return [web.ask(f"/api/v1/{path}", **reader)[0].status for reader in readers]

    assert [len(each["stakes"]) for each in seen("companies/broker-8")] == [4, 1, 0]
    assert [len(each["lines"]) for each in seen("companies/broker-8/grants")] == [1, 1, 0]
    assert [[line["paid"] for line in each["lines"]] for each in seen("companies/broker-8/records")] == [
        ["5000 USD"],
        ["5000 USD"],
        [],
    ]
    assert [bool(each["lines"]) for each in seen("companies/broker-8/history")] == [True, False, False]
    assert [len(each["sales"]) for each in seen(f"instruments/{SHARE}/share-terms")] == [2, 2, 0]
    for path in ("", "/grants", "/records"):
        assert statuses(f"companies/broker-8{path}?day={TODAY + timedelta(1)}") == [200, 403, 403]
    assert statuses(f"companies/broker-8/vesting?label={quote(GRANT)}") == [200, 200, 403]
    assert statuses("parties/broker-1/decisions") == [403, 200, 403]
    allotted = seen("companies/broker-8")[1]["stakes"][0]["certificates"][-1]["label"]
    chain = web.get(f"companies/broker-8/chain?label={allotted}", **readers[1])
    assert ([each["label"] for each in chain["lines"]], len(chain["unread"])) == ([allotted], 1)


@pytest.mark.slow
def test_the_commands_answer_the_decisions(cluster: Cluster, web: Web) -> None:
    chosen = {
        "broker-1": {"buy_part", "elect", "exercise", "for", "reject", "withdraw"},
        "broker-2": {"tag", "stop", "against"},
        "broker-6": {"abstain"},
        "broker-7": {"consent"},
    }
    values = {"QUANTITY": "5", "UNITS": "5", "HOLDER": "broker-7"}
    for who, choices in chosen.items():
        lines = web.get(f"parties/{who}/decisions")["lines"]
        commands = {each["choice"]: each["command"] for line in lines for each in line["answers"]}
        for choice in sorted(choices):
            words = [values.get(each, each) for each in shlex.split(commands[choice])]
            done = CliRunner().invoke(app, [*words[1:], "--directory", str(cluster.directory)])
            assert done.exit_code == 0, (commands[choice], done.output)
    web.reach(cluster.ledger("broker-5").transfer("broker-5", "broker-6", CNY, 1).check().height)
    left = {line["task"]["what"] for line in web.get("parties/broker-1/decisions")["lines"]}
    assert "subscribe" in left, "it has withdrawn, and may subscribe again"
    assert left <= {"consent_to_drag", "exercise_first_refusal", "subscribe", "tag_along"}
