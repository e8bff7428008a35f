"""The validators that a client has learnt of since it got its network file or its first address.

A client trusts its node's list of validators. Each address is signed by its validator.
"""

from __future__ import annotations

from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Final

import trio

from p2pledger.engine.directory.contacts import Contact, Contacts
from p2pledger.engine.rpc.connection import Endpoint
from p2pledger.engine.rpc.failover import Failover
from p2pledger.primitives.keys import Keypair

_MAX_NODES: Final = 256


class KnownNodes:
    """The discovered validators. ``directory``, if given, stores them for later runs."""

    def __init__(self, network_id: bytes, directory: Path | None = None) -> None:
        self._network_id, self._directory = network_id, directory
        self._contacts = (Contacts.load_if_intact(directory) if directory else None) or Contacts()

    def endpoints(self, known: list[Endpoint], keypair: Keypair | None = None) -> list[Endpoint]:
        """Return the ``known`` node addresses, followed by the discovered ones."""
        learnt = [Endpoint(one.host, one.port, one.key, keypair) for one in self._contacts.by_key.values()]
        return list(dict.fromkeys(known + learnt))

    async def discover_from(self, node: Failover) -> None:
        """Ask a node for the validators' addresses, and remember them. Raises PeerFault if its answer is malformed."""
        answer = await node.query_connected_node("contacts")
        if answer.code:
            return
        contacts = self._contacts
        reported = [Contact.decode(values) for values in answer.result[:_MAX_NODES]]
        if not [one for one in reported if contacts.add_if_newer(one, self._network_id)]:
            return
        # Former validators stay at the end of the list, since this node may be the one that is out of date.
        listed = {one.key: contacts.by_key[one.key] for one in reported if one.key in contacts.by_key}
        contacts.by_key = dict(islice((listed | contacts.by_key).items(), _MAX_NODES))
        if self._directory is not None:
            with suppress(OSError):  # In a read-only directory each process learns them again.
                await trio.to_thread.run_sync(Contacts(dict(contacts.by_key)).save, self._directory)
