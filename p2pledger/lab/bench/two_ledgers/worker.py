"""A relayer or a party in a process of its own, which may be killed at any moment.

    python -m p2pledger.lab.bench.two_ledgers.worker DIRECTORY relay|securities|cash

A party acts on one ledger. It reads its orders from the files in ``DIRECTORY/orders``, and stores nothing: after a
restart it skips the trades on which its ledger has voted. The process ends when its standard input closes.
"""

from __future__ import annotations

import logging
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import msgpack
import trio

from p2pledger.engine.rpc.connection import ConnectionLost, TimedOut
from p2pledger.engine.rpc.staleness import StaleAnswer
from p2pledger.engine.server.hosting.children import end_child, end_with_parent, module_command, open_child
from p2pledger.engine.storage.files import write_durably
from p2pledger.primitives.market.cross_ledger import CrossTerms
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.services.relay.linked import LinkedLedgers, connect_linked
from p2pledger.services.relay.views import hash_of, votes_on

RELAY: Final = "relay"
EARMARK: Final = "earmark"
REFUSE: Final = "refuse"
NOTHING: Final = "nothing"
_POLL_S: Final = 0.05


@dataclass(frozen=True, slots=True)
class Order:
    """An order for the parties. ``actions`` says, for each ledger, what the deliverer does there."""

    terms: CrossTerms
    actions: dict[str, str]


def write_orders(directory: Path, number: int, orders: Sequence[Order]) -> None:
    (directory / "orders").mkdir(exist_ok=True)
    data = msgpack.packb([(order.terms.encode(), order.actions) for order in orders])
    write_durably(directory / "orders" / f"{number:06}.orders", data)


class Worker:
    """Starts and kills the process of one relayer or party."""

    def __init__(self, directory: Path, role: str) -> None:
        self._directory, self.role, self.log = directory, role, directory / f"{role}.log"

    async def start(self) -> None:
        """Start the process, and wait until it is connected or has ended."""
        command = module_command("p2pledger.lab.bench.two_ledgers.worker", str(self._directory), self.role)
        self.process = await open_child(command, self.log, stdout=subprocess.PIPE, start_new_session=False)
        assert self.process.stdout is not None
        await self.process.stdout.receive_some()

    def last_line(self) -> str:
        """Return the last line of the process's log."""
        return self.log.read_bytes().strip().rpartition(b"\n")[2].decode(errors="replace")

    async def kill(self) -> None:
        await end_child(self.process)


async def _act(linked: LinkedLedgers, on: str, orders: Sequence[Order]) -> bool:
    """Carry out the orders. Return False if a transaction has expired, as it does while its ledger is halted."""
    ledger, client = linked[on], linked[on].client
    own, votes = hash_of(client), await votes_on(client, [order.terms.id for order in orders])
    signed = []
    for order, vote in zip(orders, votes, strict=True):
        if not vote and order.actions[on] != NOTHING:
            [deliverer] = [part.legs[0].deliverer for part in order.terms.parts if part.ledger == own]
            terms, is_refused = order.terms, order.actions[on] == REFUSE
            operations: list[Operation] = [terms.refusal(own, deliverer) if is_refused else terms.earmark(own)]
            payer, keypairs = await ledger.signing((), payer=(await ledger.names()).name_of(deliverer) or "")
            signed.append((await client.draft(operations, payer)).sign(keypairs))
    return all(outcome.reason is not Reason.EXPIRED for outcome in await client.submit_and_wait(signed))


def _unread(directory: Path, done: set[Path]) -> list[Path]:
    return sorted(set(directory.glob("orders/*.orders")) - done)


async def _run(directory: Path, role: str) -> None:
    async with connect_linked(directory if role == RELAY else directory / role) as linked:
        print("connected", flush=True)
        if role == RELAY:
            await (await linked.relayer("broker-8")).run()
        done = set[Path]()
        while True:
            for path in _unread(directory, done):
                orders = [Order(CrossTerms.decode(data), acts) for data, acts in msgpack.unpackb(path.read_bytes())]
                with suppress(ConnectionLost, TimedOut, StaleAnswer):
                    await linked[role].client.reconnect()
                    if await _act(linked, role, orders):
                        done.add(path)
            await trio.sleep(_POLL_S)


if __name__ == "__main__":
    logging.basicConfig(format="%(asctime)s %(message)s")
    end_with_parent()
    trio.run(_run, Path(sys.argv[1]), sys.argv[2])
