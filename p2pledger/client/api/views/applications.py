"""The views of the network's application."""

from __future__ import annotations

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.responses.applications import (
    ApplicationInfo,
    ApplicationStatus,
    CallValue,
    EventPage,
    QueryValue,
    WaitingCallPage,
)
from p2pledger.primitives.schema.field_types import Digest


class ApplicationViews(Views):
    async def application(self) -> Viewed[ApplicationInfo]:
        """Return the application's versions and methods. Raises RequestFailed ``no_application``."""
        return await self.view(ApplicationInfo, "application")

    async def application_status(self) -> Viewed[ApplicationStatus]:
        """Return the application's newest upgrade, its versions of Python, its modules and its libraries."""
        return await self.view(ApplicationStatus, "application_status")

    @checks_arguments
    async def application_query(self, method: str, arguments: bytes = b"") -> Viewed[QueryValue]:
        """Return the encoded value of one of the application's queries, or its refusal."""
        return await self.view(QueryValue, "application_query", method, arguments)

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
