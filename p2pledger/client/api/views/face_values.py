"""The view of face values."""

from __future__ import annotations

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.schema.field_types import AssetName
lazy from p2pledger.primitives.responses.face_values import FaceValueList


class FaceValueViews(Views):
    @checks_arguments
    async def face_values(self, asset: AssetName = b"", *, after: bytes = b"") -> Viewed[FaceValueList]:
        """Return the face value of one security, or of all that have one, in pages of up to 1,000."""
        return await self.view(FaceValueList, "face_values", asset, after)
