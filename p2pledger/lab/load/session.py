"""Adapts a client to the load generator."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from p2pledger.client.api.client import Client
from p2pledger.client.api.outcomes import ProgressUpdate
from p2pledger.client.api.sending.submissions import ProgressStream, Settlements
from p2pledger.lab.load.generator import Outcome, Outcomes
from p2pledger.primitives.chain.messages import Settled


class ClientSession:
    """A ``Session`` over a client. ``heard`` gets every status update, including provisional ones."""

    def __init__(
        self,
        client: Client,
        stream: Settlements | ProgressStream,
        heard: Callable[[ProgressUpdate], None] = lambda news: None,
    ) -> None:
        self._client = client
        self._stream = stream
        self._heard = heard

    async def submit(self, transactions: Sequence[bytes]) -> tuple[Sequence[int], int]:
        submission = await self._client.submit(transactions)
        return submission.codes, submission.retry_after_ms

    async def next_outcomes(self) -> Sequence[Outcome]:
        if isinstance(self._stream, Settlements):
            as_told = await self._stream.next_raw_message()
            if isinstance(as_told, Settled):
                return Outcomes(as_told.height, as_told.ids, as_told.codes)
            final = as_told
        else:
            reported = await anext(self._stream)
            for news in reported:
                self._heard(news)
            final = tuple(news.outcome for news in reported if news.status is None)
        return [Outcome(outcome.id, outcome.height, outcome.code) for outcome in final]
