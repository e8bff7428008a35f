"""Requests a view of the market: one consistent read of the final state."""

from __future__ import annotations

from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.engine.rpc.queries import NodeQueries
from p2pledger.primitives.codec import Value
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.queries import ViewAnswer
from p2pledger.primitives.text.display import html_of


@dataclass(frozen=True, slots=True)
class Viewed[T]:
    """A view's response for the state after the block of ``height``, with that state's root.

    ``time_ms`` is the block's time if an earlier state was requested.
    """

    height: int
    state_root: bytes
    statement: T
    time_ms: int = 0

    def _repr_html_(self) -> str:
        return f"{html_of(self.statement)}<p>at height {self.height:,}</p>"


def to_viewed[T](kind: type[T], answer: ViewAnswer) -> Viewed[T]:
    """Decode the answer to a view as ``kind``. Raises PeerFault."""
    return Viewed(answer.height, answer.state_root, unpack(kind, answer.statement))


class Views(NodeQueries):
    """The base of each subject's views. ``make generate`` adds the methods of its subclasses to ``Queries``."""

    @checks_arguments
    async def view[T](self, kind: type[T], name: str, *arguments: Value) -> Viewed[T]:
        """Return the response of the view ``name``, decoded as ``kind``. Raises RequestFailed with the node's code.

        A node computes one view at a time for each client, so concurrent calls wait for each other.
        """
        self.check_loop()
        return await self._read_view(kind, name, arguments)

    async def _read_view[T](self, kind: type[T], name: str, arguments: tuple[Value, ...]) -> Viewed[T]:
        return to_viewed(kind, await self._view_answer(name, arguments))

    async def _view_answer(self, name: str, arguments: tuple[Value, ...]) -> ViewAnswer:
        async with self._view_lock:
            return await self._query_and_decode(ViewAnswer, "view", name, arguments)
