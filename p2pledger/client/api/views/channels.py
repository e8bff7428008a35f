"""The view of channels."""

from __future__ import annotations

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.schema.field_types import Account
lazy from p2pledger.primitives.responses.channels import Channels


class ChannelViews(Views):
    @checks_arguments
    async def channels(self, owner: Account) -> Viewed[Channels]:
        """Return the channels of a party, with their members and the number of their entries."""
        return await self.view(Channels, "channels", owner)
