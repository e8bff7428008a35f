"""The view of published prices and rates."""

from __future__ import annotations

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.schema.field_types import Account
lazy from p2pledger.primitives.responses.values import PublishedValues


class ValueViews(Views):
    @checks_arguments
    async def published_values(
        self, publisher: Account, name: str = "", *, after: bytes = b""
    ) -> Viewed[PublishedValues]:
        """Return a page of up to 1,000 of a publisher's values with their corrections, optionally of one name."""
        return await self.view(PublishedValues, "published_values", publisher, name, after)
