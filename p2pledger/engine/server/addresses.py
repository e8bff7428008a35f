"""The address book of a node on disk: read at the start, written now and then and at the end.

The file only speeds up a start, so it is not synced. A damaged one is set aside, and the node starts from its seeds.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

import trio

from p2pledger.engine.directory.config import ServerConfig
from p2pledger.engine.network.addressbook import AddressBook
from p2pledger.engine.network.discovery import Discovery
from p2pledger.engine.server.observability.journal import Journal
from p2pledger.primitives.errors import PeerFault

ADDRESSES_FILE: Final = "addresses.bin"
_SAVE_INTERVAL_S: Final = 60.0
"""The time between two checks for changes of the address book."""


class AddressBookFile:
    """A node's peer discovery, and the file of its address book. A new book gets a random secret."""

    def __init__(self, config: ServerConfig, journal: Journal, *, bans: bool) -> None:
        self._path = config.directory / ADDRESSES_FILE
        self._journal = journal
        self.discovery = Discovery(self._read(), seeds=config.seeds or (), degree=config.degree, bans=bans)
        self._saved_changes = 0

    def _read(self) -> AddressBook:
        try:
            return AddressBook.decode(self._path.read_bytes())
        except FileNotFoundError:
            pass
        except PeerFault as fault:
            self._journal.write("warning", "addresses_damaged", (("sentence", str(fault)),))
            self._path.replace(self._path.with_suffix(".damaged"))
        except OSError as error:
            self._journal.write("warning", "addresses_unreadable", (("sentence", error.strerror or str(error)),))
        return AddressBook(os.urandom(32))

    async def run(self) -> None:
        """Save the address book once a minute if it has changed, until cancelled."""
        while True:
            await trio.sleep(_SAVE_INTERVAL_S)
            if self.discovery.changes != self._saved_changes:
                self._saved_changes = self.discovery.changes
                await trio.to_thread.run_sync(self._write, self.discovery.book.encode())

    def close(self) -> None:
        self._write(self.discovery.book.encode())

    def _write(self, data: bytes) -> None:
        partial = Path(f"{self._path}.partial")
        try:
            partial.write_bytes(data)
            partial.replace(self._path)
        except OSError as error:  # The node goes on: at its next start it asks its seeds.
            self._journal.write("error", "addresses_not_written", (("sentence", error.strerror or str(error)),))
