"""What the generator hears of a client, with and without news of what is not final yet."""

from types import SimpleNamespace
from typing import cast

from p2pledger.client.api.client import Client
from p2pledger.client.api.outcomes import Outcome, ProgressUpdate
from p2pledger.client.api.sending.submissions import ProgressStream, Settlements
from p2pledger.lab.load.generator import Outcome as Final
from p2pledger.lab.load.session import ClientSession
from p2pledger.primitives.chain.messages import ProgressStatus, Settled

NOBODY = cast("Client", SimpleNamespace(check_loop=lambda: None))
FIRST, SECOND = Outcome(b"1" * 32, 5, 1_000, 0, 0), Outcome(b"2" * 32, 5, 1_000, 8, 1)


async def test_final_outcomes_are_told() -> None:
    stream = Settlements(NOBODY)
    stream.put((FIRST, SECOND))
    session = ClientSession(NOBODY, stream)
    assert await session.next_outcomes() == [Final(FIRST.id, 5, 0), Final(SECOND.id, 5, 8)]


async def test_of_other_news_only_those_who_asked_hear() -> None:
    news = (
        ProgressUpdate(ProgressStatus.PENDING, FIRST),
        ProgressUpdate(None, SECOND),
        ProgressUpdate(ProgressStatus.REVERTED, FIRST),
    )
    stream, heard = ProgressStream(NOBODY), list[ProgressUpdate]()
    stream.put(news)
    session = ClientSession(NOBODY, stream, heard.append)
    assert await session.next_outcomes() == [Final(SECOND.id, 5, 8)]
    assert heard == list(news)


async def test_what_a_node_tells_in_columns_is_read_as_a_sequence() -> None:
    stream = Settlements(NOBODY)
    stream.put(Settled(5, 1_000, FIRST.id + SECOND.id, bytes.fromhex("00000000 00080001")))
    told = await ClientSession(NOBODY, stream).next_outcomes()
    assert list(told) == [Final(FIRST.id, 5, 0), Final(SECOND.id, 5, 8)]
    assert (len(told), told[-1], told[:1]) == (2, Final(SECOND.id, 5, 8), [Final(FIRST.id, 5, 0)])
    stream.put(Settled(5, 1_000, FIRST.id, bytes(4)))
    assert await anext(stream) == (FIRST,), "others get an item for each"
