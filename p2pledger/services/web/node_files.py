"""Read-only access to a node's index and block log from another process."""

from __future__ import annotations

import re
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from p2pledger.engine.directory.applications import allow_installed
from p2pledger.engine.directory.config import load_config, load_genesis, load_keypair
from p2pledger.engine.ledger.books import validators_in_force
from p2pledger.engine.network.admission import Admission
from p2pledger.engine.network.events import CLIENT, Identity
from p2pledger.engine.storage.errors import DamagedStore, StorageFailed
from p2pledger.engine.storage.tables import CHAIN_FILE
from p2pledger.market.index.node_access import NO_LIMIT, AccessLimit
from p2pledger.market.index.past import NotKept, Past
from p2pledger.market.reading.readers import OutdatedRights
from p2pledger.oversight.reports.period import read_height
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.text.typed_times import read_day, read_time
from p2pledger.services.web.read_context import ANSWER_S, NO_KEY, ReadContext
from p2pledger.services.web.tokens import Token

_INDEX_WITHIN_S: Final = 3.0


class Shelf:
    """A node's files, opened once for each reading thread.

    ``members_only``: a reader needs the token of a key that the node itself admits.
    """

    def __init__(self, directory: Path, *, members_only: bool = False) -> None:
        """Open a node's files. Raises StorageFailed ``no_index`` if the node has not created its index."""
        self.config, self._genesis = load_config(directory), load_genesis(directory)
        allow_installed(directory, self._genesis)
        self.network_id, self.has_application = self._genesis.network_id, self._genesis.application is not None
        self._node_key = load_keypair(directory).public_key
        self.members_only = members_only
        self._restoring, self._chain_file = self.config.directory / "restoring", self.config.directory / CHAIN_FILE
        self._free: list[tuple[int, Past]] = []
        self._taking = threading.Lock()
        with self.past():
            pass

    @contextmanager
    def past(self) -> Iterator[Past]:
        """Lend an open view of the node's files from a pool, for a ``with`` block.

        The files are reopened after a failure, or if a snapshot has replaced the block log.
        """
        if self._restoring.exists():  # SQLite must not pair an old log with a new file.
            raise StorageFailed("a snapshot is being restored", code="no_index")
        file = 0
        with suppress(OSError):
            file = self._chain_file.stat().st_ino
        with self._taking:
            while self._free and self._free[-1][0] != file:
                self._free.pop()[1].close()
            past = self._free.pop()[1] if self._free else None
        past = past or Past.beside(self.config.directory)
        try:
            if past.index.height < 0:
                raise StorageFailed("the index is being built", hint="Ask again in a second", code="no_index")
            yield past
        except StorageFailed, DamagedStore:
            file = 0
            raise
        finally:
            if file:
                with self._taking:
                    self._free.append((file, past))
            else:
                past.close()

    def catch_up(self, within_s: float) -> None:
        """Wait until the index has every block that is final now, or until the time is over."""
        with suppress(StorageFailed), self.past() as past:
            past.catch_up(within_s)

    def height(self) -> int:
        """Return the height of the index; -1 while it is being made anew."""
        with suppress(P2PLedgerError), self.past() as past:
            return past.index.height
        return -1

    def final_height(self) -> int:
        """Return the node's final height, from its files; 0 while they cannot be read."""
        with suppress(P2PLedgerError), self.past() as past:
            return past.finals.newest_durable_height()
        return 0

    def context_for(
        self, past: Past, height: int, token: Token | None, *, is_for_all: bool = False, limit: AccessLimit = NO_LIMIT
    ) -> ReadContext:
        """Return the read context of a token or an anonymous reader. InvalidInput ``late_token`` or ``no_member``."""
        hint = "Create a token on a machine with a member's key: p2pledger node web token --as NAME"
        if token is not None and token.until_ms <= time.time_ns() // 1_000_000:
            raise InvalidInput("the token has expired", hint=hint, code="late_token")
        key, name = (NO_KEY, "") if token is None else (token.key, token.name)
        if self.members_only and not is_for_all and not (limit.is_admitted and self._admits(past, key, name)):
            raise InvalidInput("only members of the network may read here", hint=hint, code="no_member")
        past.needed_height = limit.needed_height
        if limit is not NO_LIMIT and not is_for_all:
            lags, rights = past.index.height < limit.needed_height, past.reader(key, name)
            is_unconfirmed = lags and not limit.confirms(rights, needs_admission=self.members_only)
            if is_unconfirmed or (rights.reads_all and not limit.reads_all):
                raise OutdatedRights
        return ReadContext(past, height, until_s=time.monotonic() + ANSWER_S, config=self.config, key=key, session=name)

    def _admits(self, past: Past, key: bytes, name: str) -> bool:
        def is_validator(key: bytes) -> bool:
            return validators_in_force(past.index.at(past.index.height), U64_MAX).signer_index(key) is not None

        admission = Admission(
            self._genesis,
            self._node_key,
            is_validator,
            lambda: past.index.at(past.index.height),
            serves_parties=self.config.serves_parties,
        )
        return admission.check_identity(Identity(key, CLIENT, name)) is None

    def close(self) -> None:
        with self._taking:
            while self._free:
                self._free.pop()[1].close()


def height_of(past: Past, at: str, register: bytes = b"") -> int:
    """Return the nearest kept height for a height, a time or the end of a date.

    The calendar of ``register`` ends the date. InvalidInput ``bad_at``; P2PLedgerError ``index_behind``.
    """
    if not at:
        return past.index.height
    try:
        if re.fullmatch(r"[0-9]{1,20}", at):
            meant = "height", read_height(at, past.finals.newest_durable_height())
        elif ":" in at:
            # A blank in an address is a plus that somebody forgot to write as %2B.
            meant = "time", read_time(re.sub(r"(:[\d.]+) (\d\d:?\d\d)$", r"\1+\2", at))
        else:
            meant = "day", read_day(at)
    except ValueError as error:
        hint = "Give a height, a date such as 2026-03-02, or a time such as 2026-03-02T10:00:00Z"
        raise InvalidInput(
            f"{at[:80]!r} is not a height, time or date", why=str(error)[:200], hint=hint, code="bad_at"
        ) from None
    final, until_s = past.finals.newest_durable_height(), time.monotonic() + _INDEX_WITHIN_S
    while True:
        try:
            return past.moment(*meant, register, final=final).height
        except NotKept as error:
            if time.monotonic() > until_s:
                raise P2PLedgerError(str(error), hint="Ask again in a moment", code="index_behind") from None
            time.sleep(0.05)
