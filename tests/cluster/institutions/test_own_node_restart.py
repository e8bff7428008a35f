"""In a closed network only its own node shows an institution everything. Its services outlast that node's restart."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from p2pledger import sync
from p2pledger.engine.rpc.connection import RequestFailed
from tests.cluster.institutions.market import CASH, KEEPER, TIMEOUT_S, issue_cash, vote_in
from tests.market.features.applications.files import write
from tests.polling import wait_until

pytestmark = pytest.mark.slow
NOTES = """
class App(Application):
    @transaction
    def note(self, ctx: Context, text: str) -> None:
        ctx.store["last"] = text
        ctx.emit("noted", text=text)

    @query
    def last(self, ctx: Context) -> str:
        return ctx.store["last"]

    @query(access="caller")
    def roles(self, ctx: Context) -> list[str]:
        return list(ctx.roles)
"""


def test_streams_and_queries_outlast_a_restart_of_the_own_node(market, caplog):
    application = write(market.home / "notes.py", NOTES)
    market.init("A", *KEEPER, "--index")
    market.init("B", "--kind", "reader", "--role", "broker", "--index")
    market.found(["A"], "--application", application, "--accept-risk")
    market.at("B", "node", "join", market.network)
    for name in "AB":
        market.at(name, "application", "install", application)
    market.start("A", "B")
    market.healthy("A")
    issue_cash(market)
    vote_in(market, "B", "A")
    market.healthy("B")
    with ThreadPoolExecutor() as pool, sync.connect(market.home / "A") as other, sync.connect(market.home / "B") as own:
        other.call("note", by="A", text="first")
        assert own.query("roles").value == ["broker"]  # The institution is the caller, though its node's key connects.
        notes, moves = own.follow_application_events(), own.events("A", asset=CASH)
        assert (next(notes).fields, next(moves).change) == ({"text": "first"}, 100)

        market.stop("B")
        other.call("note", by="A", text="second")
        other.transfer("A", "B", CASH, 7).check()
        note, move = pool.submit(next, notes), pool.submit(next, moves)
        wait_until(lambda: note.done() or (notes.stale and own.client.node.name == "A"))
        with pytest.raises(RequestFailed, match="Your own node"):
            own.query("last")
        with pytest.raises(RequestFailed, match="Your own node"):
            list(own.follow_application_events(until="now"))

        with sync.connect(market.home / "B") as late:  # It begins at the other node.
            first_move = pool.submit(next, late.events("A", asset=CASH))
            market.start("B")
            assert first_move.result(TIMEOUT_S).change == 100
        assert (note.result(TIMEOUT_S).fields, move.result(TIMEOUT_S).change) == ({"text": "second"}, -7)
        # Each stream says so once. An account's stream may also say so before the other node first refuses it.
        assert caplog.text.count("events are current again") <= 5
        assert (own.query("last").value, own.holdings("A")) == ("second", {CASH: 93})

    with sync.connect(market.home / "B", member="B") as member, pytest.raises(RequestFailed, match="may not read"):
        next(member.follow_application_events())

    market.at("ann", "node", "join", market.network, "--name", "ann")
    policy = f"1 of {market.home / 'A/card.toml'}, {market.home / 'ann/card.toml'}"
    market.at("A", "account", "set-policy", "--account", "A", "--policy", policy)
    assert market.at("ann", "application", "query", "roles", "--by", "A")["value"] == ["bank", "depository"]
    assert "needs a caller" in market.tried("ann", "application", "query", "roles").talk
