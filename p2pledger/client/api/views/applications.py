"""The views of the network's application."""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.schema.field_types import Digest
lazy from p2pledger.primitives.responses.application_reads import (
    SIMULATION_VIEW,
    CallValues,
    EventSelection,
    SimulatedCalls,
    query_view,
)
lazy from p2pledger.primitives.responses.applications import (
    ApplicationInfo,
    ApplicationStatus,
    CallValue,
    EventPage,
    QueryValue,
    WaitingCallPage,
)


class ApplicationViews(Views):
    async def application(self) -> Viewed[ApplicationInfo]:
        """Return the application's versions and methods. Raises RequestFailed ``no_application``."""
        return await self.view(ApplicationInfo, "application")

    async def application_status(self) -> Viewed[ApplicationStatus]:
        """Return the application's newest upgrade, its versions of Python, its modules and its libraries."""
        return await self.view(ApplicationStatus, "application_status")

    @checks_arguments
    async def application_query(self, method: str, arguments: bytes = b"", *, by: bytes = b"") -> Viewed[QueryValue]:
        """Return the encoded value of one of the application's queries, or its refusal. ``by`` is its caller."""
        return await self.view(QueryValue, *query_view(method, arguments, by))

    @checks_arguments
    async def application_simulation(
        self, operations: Sequence[bytes], *, time_ms: int = 0, key: bytes = b""
    ) -> Viewed[SimulatedCalls]:
        """Return the result that calls (canonical arrays) would have as one transaction in the next block.

        ``time_ms`` is that block's time; a member of a closed network always gets the earliest. ``key`` is the public
        key of a caller that may have no account yet.
        """
        return await self.view(SimulatedCalls, SIMULATION_VIEW, tuple(operations), time_ms, key)

    @checks_arguments
    async def application_results(
        self, height: int, transaction: Digest, *, is_keyed: bool = False, proof: bytes = b""
    ) -> Viewed[CallValues]:
        """Like ``application_result``, for all calls of a transaction.

        A session that may not read a caller needs ``proof``: a caller's key, and its signature of ``result_claim``.
        """
        return await self.view(CallValues, "application_results", height, transaction, int(is_keyed), proof)

    @checks_arguments
    async def application_event_selection(self, *, after: int = 0, names: Sequence[str] = ()) -> Viewed[EventSelection]:
        """Return up to 500 events with these names, or with any, among the 10,000 after a number."""
        return await self.view(EventSelection, "application_event_selection", after, tuple(names))

    @checks_arguments
    async def application_result(
        self, height: int, transaction: Digest, *, is_keyed: bool = False
    ) -> Viewed[CallValue]:
        """Return the encoded value of a recent call. ``is_keyed`` says that it had an idempotency key."""
        return await self.view(CallValue, "application_result", height, transaction, int(is_keyed))

    @checks_arguments
    async def application_events(self, *, after: int = 0) -> Viewed[EventPage]:
        """Return up to 500 of the application's events after this number."""
        return await self.view(EventPage, "application_events", after)

    @checks_arguments
    async def application_wake_ups(self, *, after: bytes = b"") -> Viewed[WaitingCallPage]:
        """Return a page of the application's waiting wake-ups. ``after`` is ``next`` of the previous page."""
        return await self.view(WaitingCallPage, "application_wake_ups", after)
