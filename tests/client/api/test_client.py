"""A client of a real node, and of nodes that misbehave."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from p2pledger.client.api.ledger import Ledger
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.reading.transaction_lookup import outcomes_from_index
from p2pledger.cluster.proofs import fetch_holding_proof
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.connection import ConnectionLost, NodeRefused, RequestFailed, TimedOut
from p2pledger.engine.rpc.failover import Failover
from p2pledger.market.proofs.holding_proof import check_holding
from p2pledger.primitives.chain.messages import (
    Answer,
    Follow,
    Message,
    Progress,
    ProgressStatus,
    Query,
    Settled,
    Status,
    Submit,
    Submitted,
)
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.views import Positions
from tests.client.api.fake_node import GENESIS, FakeNode, client_of
from tests.engine.server.small_node import (
    BANK,
    BANK_KEY,
    CASH,
    TIMEOUT_S,
    connect,
    genesis_of,
    make_directory,
    node_key,
    open_books,
    running,
    signed,
)

pytestmark = pytest.mark.usefixtures("retired_rules")  # The small node runs the first rules version.

# --- a real node ----------------------------------------------------------------------------------------------------


@pytest.mark.slow
async def test_a_client_trades_and_runs_every_query(tmp_path: Path) -> None:
    async with running(make_directory(tmp_path, GENESIS, 0)) as [server], connect(server, GENESIS) as client:
        await open_books(client, GENESIS)
        status = await client.status()
        assert status.name == "node-0"
        assert status.transactions_final == 2
        assert client.node.node_key == node_key(0).public_key

        holdings = await client.holdings(BANK)
        assert [(line.asset, line.free, line.locked) for line in holdings.lines] == [(CASH, 1_000_000, 0)]
        holders = await client.holders(CASH)
        assert [(line.account, line.free) for line in holders.lines] == [(BANK, 1_000_000)]
        assets = await client.assets()
        assert [(line.asset, line.issued, line.name) for line in assets.lines] == [(CASH, 1_000_000, "Renminbi")]
        party = await client.party(BANK)
        assert (party.name, party.roles) == ("bank", ("central_bank", "depository"))
        supply = await client.supply()
        assert [(line.asset, line.issued, line.free) for line in supply.lines] == [(CASH, 1_000_000, 1_000_000)]
        assert supply.findings == ()

        identifier, data = signed(GENESIS, 7, Issue(CASH, BANK, 2**64 - 1))
        simulated = await client.simulate(data)
        assert simulated.code == Reason.OVERFLOW
        assert (await client.lookup([(1_000, identifier)])).lines == (None,)
        assert (await client.submit([data, b"noise"])).codes == (0, int(Reason.MALFORMED))
        outcome = (await client.wait_settled([identifier], 20))[identifier]
        assert (outcome.code, outcome.operation) == (Reason.OVERFLOW, 0)
        [line] = (await client.lookup([(1_000, identifier)])).lines
        assert line is not None
        assert (line.height, line.code, line.operation) == (outcome.height, outcome.code, outcome.operation)

        block = await client.block(outcome.height)
        assert outcome.code.to_bytes(2, "big") + bytes(2) in block.codes
        row = await client.row(1, BANK)
        assert row.value is not None
        assert row.proof


@pytest.mark.slow
async def test_a_client_waits_for_the_next_block_without_polling(tmp_path: Path) -> None:
    async with running(make_directory(tmp_path, GENESIS, 0)) as [server], connect(server, GENESIS) as client:
        heights: list[int] = []

        async def wait() -> None:
            heights.append(await client.next_block(0))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(wait)
            await wait_all_tasks_blocked()
            assert await client.final_height() == 0  # The waiting query holds up no other.
            assert not heights
            await open_books(client, GENESIS)
        assert 0 < heights[0] <= await client.next_block(0)


async def test_invalid_queries_return_an_error_code(tmp_path: Path) -> None:
    async with running(make_directory(tmp_path, GENESIS, 0)) as [server], connect(server, GENESIS) as client:
        for question, code in (
            (client.holdings(bytes(32)), "unknown_account"),
            (client.block(99), "unknown_height"),
            (client.batch(bytes(32)), "unknown_batch"),
            (client.query("weather"), "unknown_query"),
            (client.query("holdings", 7), "bad_arguments"),
            (client.rows(Table.HOLDINGS, after=b"short"), "bad_arguments"),
            (client.holders(CASH, after=b"short"), "bad_arguments"),
            (client.assets(after=b"short"), "bad_arguments"),
        ):
            with pytest.raises(RequestFailed) as caught:
                await question
            assert caught.value.code == code
            assert caught.value.exit_code == 2


async def test_concurrent_views_each_read_one_state_version(tmp_path: Path) -> None:
    async with running(make_directory(tmp_path, GENESIS, 0)) as [server], connect(server, GENESIS) as client:
        await open_books(client, GENESIS)
        answers: list[object] = []

        async def ask(question: Awaitable[object]) -> None:
            answers.append(await question)

        async with trio.open_nursery() as nursery:
            for _ in range(5):
                nursery.start_soon(ask, client.positions(BANK))
            nursery.start_soon(ask, client.supply())
            nursery.start_soon(ask, client.money_supply())
        assert len(answers) == 7
        while True:  # An empty block still follows the last one: what is compared must not fall on both sides of it.
            before, viewed, status = await client.status(), await client.positions(BANK), await client.status()
            if before.final_height == status.final_height:
                break
        assert (viewed.height, viewed.state_root) == (status.final_height, status.state_root)
        assert [(line.asset, line.total, line.buckets[0].bucket) for line in viewed.statement.lines] == [
            (CASH, 1_000_000, "free")
        ]
        decision = (await client.explain(BANK, Issue.code, CASH, 5)).statement
        assert decision.is_allowed
        himself = (await client.investor(BANK, BANK)).statement
        assert [line.free for line in himself.lines] == [1_000_000]
        assert (await client.directory()).statement.lines[0].name == "bank"
        assert (await client.tasks(BANK)).statement.lines == ()
        for question, code in (
            (client.view(Positions, "weather"), "unknown_view"),
            (client.view(Positions, "positions", 7), "bad_arguments"),
            (client.rows(Table.BENEFICIARIES), "not_entitled"),
            (client.rows(Table.HOLDER_SUMS), "not_entitled"),
            (client.instruction(bytes(32)), "unknown_instruction"),
            (client.investor(bytes(32), BANK), "not_entitled"),
            (client.rows(Table.BENEFICIARIES), "not_entitled"),
            (client.row(Table.BENEFICIARIES, bytes(80)), "not_entitled"),
            (client.query("view", "positions"), "bad_arguments"),
        ):
            with pytest.raises(RequestFailed) as caught:
                await question
            assert caught.value.code == code


@pytest.mark.slow
async def test_operations_are_signed_sent_and_waited_for_in_one_call(tmp_path: Path) -> None:
    async with running(make_directory(tmp_path, GENESIS, 0)) as [server], connect(server, GENESIS) as client:
        await open_books(client, GENESIS)
        done = await client.transact([Issue(CASH, BANK, 5), Issue(CASH, BANK, 6)], BANK, [BANK_KEY])
        assert (done.code, done.height > 0) == (0, True)
        refused = await client.transact([Issue(CASH, BANK, 2**64 - 1)], BANK, [BANK_KEY])
        assert (refused.code, refused.operation) == (Reason.OVERFLOW, 0)
        unsigned = await client.transact([Issue(CASH, BANK, 1)], BANK, [Keypair.from_seed(bytes(32))])
        assert unsigned.code == Reason.UNAUTHORISED
        huge = await client.transact([Issue(CASH, BANK, 1)] * 300, BANK, [BANK_KEY])
        assert (huge.code, huge.height) == (Reason.TOO_LARGE, 0)
        [line] = (await client.holdings(BANK)).lines
        assert line.free == 1_000_011


async def settle_many(folder: Path, count: int, remembered: int, max_wait_s: float, **settings: Any) -> None:
    """Every outcome is told, also of those that the client has long put out of its memory."""
    config = make_directory(folder, GENESIS, 0, **settings)
    async with running(config, max_wait_s=max_wait_s) as [server], connect(server, GENESIS) as client:
        await open_books(client, GENESIS)
        client.max_cached_outcomes = remembered
        ids: list[bytes] = []
        for start in range(10, 10 + count, 1_000):
            # The second one of each thousand is refused.
            amounts = [2**64 - 1 if number == 1 else 1 for number in range(min(1_000, 10 + count - start))]
            group = [signed(GENESIS, start + i, Issue(CASH, BANK, amount)) for i, amount in enumerate(amounts)]
            ids += [identifier for identifier, _ in group]
            assert set((await client.submit([data for _, data in group])).codes) == {0}
            await client.wait_settled(ids[-1:], max_wait_s)
        outcomes = await client.wait_settled(ids, max_wait_s)
        assert len(outcomes) == count
        assert await client.wait_settled(ids[:1], max_wait_s) == {ids[0]: outcomes[ids[0]]}
        refused = {identifier: outcome for identifier, outcome in outcomes.items() if not outcome.ok}
        assert set(refused) == set(ids[1::1_000])
        assert {outcome.reason for outcome in refused.values()} == {Reason.OVERFLOW}
        with pytest.raises(TimedOut, match=r"1 of 2 transactions were not final within 0\.1 s"):
            await client.wait_settled([ids[-1], bytes(32)], 0.1)
        if settings.get("index"):
            newest, known = max(outcome.height for outcome in outcomes.values()), 0
            while known < newest:  # The index may be behind, or late with its answer.
                known, told = await outcomes_from_index(client, ids)
            assert told == outcomes
            assert await client.wait_settled(ids, max_wait_s) == outcomes


@pytest.mark.slow
async def test_outcomes_that_are_not_in_memory_are_read_from_the_blocks(tmp_path: Path) -> None:
    await settle_many(tmp_path, 3_100, 1_000, 3 * TIMEOUT_S)


@pytest.mark.slow
async def test_an_index_returns_outcomes_without_reading_blocks(tmp_path: Path) -> None:
    await settle_many(tmp_path, 1_100, 1_000, 3 * TIMEOUT_S, index=True)


@pytest.mark.slow
@pytest.mark.full_size
async def test_outcomes_of_80_000_transactions_are_returned(tmp_path: Path) -> None:
    await settle_many(tmp_path, 80_000, 65_536, 3_000)


@pytest.mark.slow
async def test_a_wrong_argument_is_refused_by_its_name_and_ends_no_session(tmp_path: Path) -> None:
    """Tasks share a client, and a node leaves whoever sends it what is no message."""
    async with running(make_directory(tmp_path, GENESIS, 0)) as [server], connect(server, GENESIS) as client:
        await open_books(client, GENESIS)
        counters = client.counters
        everything: list[Any] = ["bank", 3.5, None, True, -1, b"short", bytes(2_000_000), 2**70, ["x"], {"a": 1}]
        asked = [name for name in set(dir(Queries)) - set(dir(Failover)) if name[0] != "_"]
        assert {"holdings", "vote"} <= set(asked)
        for wrong in everything:
            for name in {*asked, "submit", "submit_and_wait"} - {"status", "head", "forks", "supply", "money_supply"}:
                with pytest.raises((InvalidInput, TypeError)):
                    await getattr(client, name)(wrong)
            for arguments, field in (
                (([Issue(CASH, BANK, wrong)], BANK, [BANK_KEY]), "amount"),
                (([Issue(wrong, BANK, 1)], BANK, [BANK_KEY]), "asset"),
                (([Issue(CASH, BANK, 1)], wrong, [BANK_KEY]), "payer"),
                (([Issue(CASH, BANK, 1)], BANK, wrong), "keypair"),
            ):
                with pytest.raises(InvalidInput, match=field):
                    await client.transact(*arguments)
        assert client.unfinished == {}
        assert client.counters is counters, "it is the session that it was"
        assert (await client.holdings(BANK)).lines[0].free == 1_000_000


async def test_another_event_loop_is_refused_and_nothing_hangs(tmp_path: Path) -> None:
    """An answer wakes only who waits in the loop of the session."""
    async with running(make_directory(tmp_path, GENESIS, 0)) as [server]:
        async with connect(server, GENESIS) as client:
            ledger, outcomes = Ledger(client, [BANK_KEY]), client.settlements()
            calls: list[Callable[[], Coroutine[Any, Any, object]]] = [
                client.status,
                client.supply,
                client.follow,
                client.reconnect,
                client.finish,
                outcomes.next_raw_message,
                partial(client.submit, []),
                partial(client.wait_settled, [bytes(32)], 60),
                partial(client.transact, [Issue(CASH, BANK, 1)], BANK, [BANK_KEY]),
                partial(ledger.holdings, "bank"),
                partial(ledger.transfer, "bank", "bank", "CNY@BANK", 1),
            ]
            for call in calls:
                for run in (partial(trio.run, call), lambda call=call: asyncio.run(call())):
                    with pytest.raises(InvalidInput, match="belongs to another event loop"):
                        await trio.to_thread.run_sync(run)
            assert (await client.status()).name == "node-0"
        with pytest.raises(ConnectionLost, match="Connect again"):
            await ledger.holdings("bank")


@pytest.mark.slow
async def test_a_holding_is_proved_by_rows_of_one_state(tmp_path: Path) -> None:
    async with running(make_directory(tmp_path, GENESIS, 0)) as [server], connect(server, GENESIS) as client:
        await open_books(client, GENESIS)
        issued, _ = signed(GENESIS, 1, Issue(CASH, BANK, 1_000_000))
        [line] = (await client.lookup([(1_000, issued)])).lines
        assert line is not None
        data = await fetch_holding_proof(client, GENESIS, BANK, CASH, least_height=line.height)
        found = check_holding(data, GENESIS.hash)
        assert (found.free, found.is_unencumbered(1_000_000), found.is_unencumbered(1_000_001)) == (
            1_000_000,
            True,
            False,
        )
        with pytest.raises(PeerFault) as refused:
            await fetch_holding_proof(client, GENESIS, BANK, asset_id("USD@BANK"))
        assert refused.value.code == "unknown_holding"
        with pytest.raises(RequestFailed) as caught:
            await client.proofs([(Table.HOLDINGS, b"short")])
        assert caught.value.code == "bad_arguments"


async def test_an_unknown_key_is_refused_with_a_hint(tmp_path: Path) -> None:
    async with running(make_directory(tmp_path, GENESIS, 0)) as [server]:
        with pytest.raises(NodeRefused, match="Use the key of a member") as caught:
            async with connect(server, GENESIS, Keypair.from_seed(bytes(32))):
                pass
        assert caught.value.code == "stranger"
        assert caught.value.exit_code == 4


async def test_another_genesis_is_refused_with_a_hint(tmp_path: Path) -> None:
    other = genesis_of(1, name="other")
    async with running(make_directory(tmp_path, GENESIS, 0)) as [server]:
        with pytest.raises(NodeRefused, match="different networks"):
            async with connect(server, other):
                pass


async def test_connecting_fails_when_no_node_listens(tmp_path: Path) -> None:
    async with running(make_directory(tmp_path, GENESIS, 0)) as [server]:
        pass
    with pytest.raises(CannotConnect, match=r"Connection refused\. Check that it runs") as caught:
        async with connect(server, GENESIS):
            pass
    assert caught.value.exit_code == 4


# --- nodes that misbehave -------------------------------------------------------------------------------------------


def never_respond(message: Message) -> list[Message]:
    return []


def accept_all(message: Message) -> list[Message]:
    return [Submitted(message.request, (0,) * len(message.transactions), 0)] if isinstance(message, Submit) else []


def sole_exception(group: BaseExceptionGroup[BaseException]) -> BaseException:
    [error] = group.exceptions
    return sole_exception(error) if isinstance(error, BaseExceptionGroup) else error


async def test_a_node_outside_the_genesis_is_not_trusted(mock_clock: MockClock) -> None:
    with pytest.raises(BaseExceptionGroup) as caught:
        async with client_of(FakeNode(never_respond, key=node_key(9))):
            pass
    error = sole_exception(caught.value)
    assert isinstance(error, NodeRefused)
    assert error.code == "unknown_node"


async def test_many_transactions_travel_in_as_many_messages_as_they_need(mock_clock: MockClock) -> None:
    def respond(message: Message) -> list[Message]:
        assert isinstance(message, Submit)
        codes = tuple(int(Reason.BUSY) if data == b"busy" else 0 for data in message.transactions)
        return [Submitted(message.request, codes, 250 if any(codes) else 0)]

    node = FakeNode(respond)
    async with client_of(node) as client:
        transactions = [b"small"] * 5_000 + [bytes(60_000)] * 40 + [b"busy"]
        submission = await client.submit(transactions)
        assert submission.codes == (0,) * 5_040 + (int(Reason.BUSY),)
        assert submission.retry_after_ms == 250
        sent = [data for message in node.heard if isinstance(message, Submit) for data in message.transactions]
        assert sent == transactions
        assert len(node.heard) == 4
        assert (await client.submit([])).codes == ()


async def test_an_oversized_submission_is_refused_locally(mock_clock: MockClock) -> None:
    async with client_of(FakeNode(never_respond)) as client:
        with pytest.raises(InvalidInput) as caught:
            await client.submit([bytes(2_000_000)])
        assert caught.value.code == "too_large"
        with pytest.raises(InvalidInput):
            await client.query("holdings", bytes(2_000_000))


async def test_settlements_reach_all_subscribers_and_are_cached(mock_clock: MockClock) -> None:
    node = FakeNode(accept_all)
    first, second = b"1" * 32, b"2" * 32
    async with client_of(node) as client:
        settlements = client.settlements()
        await client.submit([b"x"])
        node.echo(Settled(5, 1_000, first + second, bytes(4) + b"\x00\x08\x00\x01", ((1, "order 0011aabb"),)))
        expected = (Outcome(first, 5, 1_000, 0, 0), Outcome(second, 5, 1_000, 8, 1, "order 0011aabb"))
        assert await anext(settlements) == expected
        assert await client.wait_settled([second, first], 1) == {first: expected[0], second: expected[1]}
        settlements.close()
        with pytest.raises(StopAsyncIteration):
            await anext(settlements)


def settled_message(height: int, *ids: bytes) -> Settled:
    return Settled(height, 1_000, b"".join(ids), bytes(4 * len(ids)))


async def test_accepted_retried_and_refused_submissions_return_outcomes_in_order(mock_clock: MockClock) -> None:
    """One is taken at once, one when the node is no longer busy, one never; each keeps its place."""
    (one, taken), (two, late), (three, refused) = (signed(GENESIS, n, Issue(CASH, BANK, n)) for n in (1, 2, 3))
    answers = {taken: [Reason.OK], late: [Reason.BUSY, Reason.NOT_READY, Reason.DUPLICATE], refused: [Reason.TOO_LARGE]}

    def respond(message: Message) -> list[Message]:
        assert isinstance(message, Submit)
        codes = tuple(int(answers[data].pop(0)) for data in message.transactions)
        done = [] if any(answers.values()) else [settled_message(7, two, one)]
        return [Submitted(message.request, codes, 250), *done]

    mock_clock.autojump_threshold = 0.05
    async with client_of(FakeNode(respond)) as client:
        outcomes = await client.submit_and_wait([refused, taken, late], timeout_s=5)
    assert [(outcome.id, outcome.height, outcome.code) for outcome in outcomes] == [
        (three, 0, Reason.TOO_LARGE),
        (one, 7, 0),
        (two, 7, 0),
    ]


@pytest.mark.parametrize("is_waited_for", [True, False])
async def test_block_full_is_not_the_outcome_of_the_next_attempt(mock_clock: MockClock, is_waited_for: bool) -> None:
    identifier, data = signed(GENESIS, 1, Issue(CASH, BANK, 1))
    node = FakeNode(accept_all)
    async with client_of(node) as client:
        settlements = client.settlements()
        await client.submit([data])
        node.echo(Settled(5, 1_000, identifier, bytes([0, Reason.BLOCK_FULL, 255, 255])))
        await anext(settlements)
        if is_waited_for:
            assert (await client.wait_settled([identifier], 1))[identifier].code == Reason.BLOCK_FULL
        await client.submit([data])
        node.echo(settled_message(6, identifier))
        assert (await client.wait_settled([identifier], 1))[identifier].ok
        await client.submit([data])
        assert (await client.wait_settled([identifier], 1))[identifier].height == 6


async def test_a_timed_out_transaction_may_still_become_final(mock_clock: MockClock) -> None:
    _, data = signed(GENESIS, 1, Issue(CASH, BANK, 1))
    mock_clock.autojump_threshold = 0.05
    async with client_of(FakeNode(accept_all)) as client:
        with pytest.raises(TimedOut, match="the transaction was not final within 5 s") as caught:
            await client.submit_and_wait([data], timeout_s=5)
        assert isinstance(caught.value, InvalidInput)
        assert (caught.value.code, caught.value.exit_code) == ("timeout", 5)


async def test_waiting_ends_at_the_given_timeout(mock_clock: MockClock) -> None:
    async with client_of(FakeNode(accept_all)) as client:

        async def jump() -> None:
            await wait_all_tasks_blocked()
            mock_clock.jump(7)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(jump)
            with pytest.raises(TimedOut, match="1 of 1 transactions were not final within 5 s") as caught:
                await client.wait_settled([b"1" * 32], 5)
        assert caught.value.exit_code == 5


async def test_a_lost_session_wakes_all_waiters(mock_clock: MockClock) -> None:
    node = FakeNode(never_respond)
    lost: list[str] = []

    async with client_of(node) as client:
        settlements = client.settlements()

        async def submit() -> None:
            with pytest.raises(ConnectionLost):
                await client.submit([b"x"])
            lost.append("submit")

        async def ask() -> None:
            with pytest.raises(ConnectionLost):
                await client.status()
            lost.append("ask")

        async def listen() -> None:
            with pytest.raises(ConnectionLost):
                await anext(settlements)
            lost.append("listen")

        async def wait() -> None:
            with pytest.raises(ConnectionLost) as caught:
                await client.wait_settled([b"1" * 32], 60)
            assert caught.value.exit_code == 4
            lost.append("wait")

        async with trio.open_nursery() as nursery:
            for task in (submit, ask, listen, wait):
                nursery.start_soon(task)
            await wait_all_tasks_blocked(0.02)
            node.sessions.end(1, "stopped", "this node stops")
        assert sorted(lost) == ["ask", "listen", "submit", "wait"]
        with pytest.raises(ConnectionLost):
            await client.status()


@pytest.mark.parametrize(
    "answer",
    [
        lambda request: Submitted(request, (), 0),
        lambda request: Answer(request, "", ()),
        lambda request: Answer(request, "", (1, 2)),
        lambda request: Answer(request, "", (7, ((b"short", 1, 2),))),
    ],
    ids=["another kind", "nothing", "wrong types", "wrong width"],
)
async def test_malformed_responses_are_a_node_fault(mock_clock: MockClock, answer: Callable[[int], Message]) -> None:
    def respond(message: Message) -> list[Message]:
        assert isinstance(message, Query)
        return [answer(message.request)]

    async with client_of(FakeNode(respond)) as client:
        with pytest.raises(PeerFault) as caught:
            await client.holdings(BANK)
        assert caught.value.code == "malformed"


async def test_unexpected_message_types_end_the_session(mock_clock: MockClock) -> None:
    node = FakeNode(lambda message: [Status(1, bytes(32), 1)])
    async with client_of(node) as client:
        with pytest.raises(ConnectionLost, match="a node sent Status to a client"):
            await client.status()


async def test_only_followers_receive_progress_updates(mock_clock: MockClock) -> None:
    node = FakeNode(accept_all)
    async with client_of(node) as client:
        news, settlements = await client.follow(), client.settlements()
        second = await client.follow()
        await client.submit([b"x"])
        for word in (Progress(word, 7, 1, b"1" * 32, b"\0\x0b\0\1") for word in ProgressStatus):
            node.echo(word)
        node.echo(Settled(9, 2, b"1" * 32, bytes(4)))
        told = [await anext(news) for _ in range(4)]
        assert [line.status for [line] in told] == [*ProgressStatus, None]
        assert told[0][0].outcome == Outcome(b"1" * 32, 7, 1, 11, 1)
        assert (await anext(settlements))[0].height == 9
        news.close()
        await wait_all_tasks_blocked()
        assert [message.wanted for message in node.heard if isinstance(message, Follow)] == [True]
        second.close()
        await wait_all_tasks_blocked(0.01)
    assert [message.wanted for message in node.heard if isinstance(message, Follow)] == [True, False]


@pytest.mark.slow
async def test_a_slow_subscriber_is_notified_of_missed_updates(mock_clock: MockClock) -> None:
    node = FakeNode(accept_all)
    async with client_of(node) as client:
        settlements = client.settlements()
        await client.submit([b"x"])
        for height in range(4_097):
            node.echo(Settled(height, 0, b"1" * 32, bytes(4)))
        await wait_all_tasks_blocked()
        seen = 0
        with pytest.raises(P2PLedgerError) as caught:  # noqa: PT012 - the loop is what raises
            async for _ in settlements:
                seen += 1
        assert seen == 4_096
        assert caught.value.code == "settlements_overflow"


@pytest.mark.slow
async def test_errors_in_the_with_block_propagate_unchanged(tmp_path: Path) -> None:
    async with running(make_directory(tmp_path, GENESIS, 0)) as [server]:
        with pytest.raises(ZeroDivisionError):
            async with connect(server, GENESIS):
                raise ZeroDivisionError
