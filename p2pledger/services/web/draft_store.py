"""Stores drafts that await signatures, until they are included in a block, expire or are declined.

Each is a file ``PROPOSER/ID.draft``. Each proposer has a quota, so one member cannot fill the store.
"""

from __future__ import annotations

import logging
import os
import re
import threading
from collections.abc import Mapping
from copy import copy
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from p2pledger.client.api.drafting.drafts import MAX_DRAFT_BYTES, Draft
from p2pledger.engine.storage.files import write_durably
from p2pledger.primitives.chain.validity import has_expired
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.notation.values import Names
from p2pledger.services.web.problems import Problematic
from p2pledger.services.web.read_context import ReadContext

MAX_DRAFTS: Final = 1_000
MAX_DRAFTS_EACH: Final = 50
_ACCOUNT: Final = re.compile("[0-9a-f]{64}")
_SUFFIX: Final = ".draft"
_MAX_DECODED_BYTES: Final = 4_096


@dataclass(frozen=True, slots=True)
class Waiting:
    proposer: bytes
    draft: Draft


class Tray:
    """A thread-safe store of drafts. ``folder`` is created with the first draft."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.changing = threading.RLock()
        self._decoded: dict[bytes, Draft] = {}
        """Small drafts by the contents of their files, which are still read each time. They are never modified."""

    def put(self, context: ReadContext, proposer: bytes, draft: Draft) -> Waiting:
        """Store a draft, merging the signatures of a stored copy. InvalidInput ``wrong_network`` or ``expired``;
        Problematic ``too_many_drafts`` or ``not_stored``."""
        draft.check(context.past.genesis.network_id, context.height, context.time_ms)
        with self.changing:
            if known := self.waiting(context, draft.id):
                return self.sign(known[0], draft.signatures)
            divisor = 4 if context.scope.is_guest else 1
            each, total = MAX_DRAFTS_EACH // divisor, MAX_DRAFTS // divisor
            is_full = partial(self._is_full, proposer, each, total)
            if is_full() and self.waiting(context) and is_full():  # Reading clears it up.
                hint = f"Send or decline some. There is room for {each} of a party, {total:,} in all"
                raise Problematic("too many drafts are stored", hint=hint, code="too_many_drafts")
            return self._store(Waiting(proposer, draft))

    def sign(self, waiting: Waiting, signatures: Mapping[bytes, bytes]) -> Waiting:
        """Add signatures to a stored draft. Hold ``changing`` since it was read. Errors are those of ``Draft.sign``."""
        old = waiting.draft
        signed = Draft(old.transaction, old.asked, {**old.signatures, **signatures}, old.names, posted=old.posted)
        return self._store(Waiting(waiting.proposer, signed))

    def _store(self, waiting: Waiting) -> Waiting:
        folder, draft = self._folder / waiting.proposer.hex(), waiting.draft
        try:
            data = draft.encode()
            if not folder.is_dir():
                self._folder.mkdir(mode=0o700, exist_ok=True)
                folder.mkdir(exist_ok=True)
            write_durably(folder / f"{draft.id.hex()}{_SUFFIX}", data)
        except (OSError, InvalidInput) as error:
            logging.getLogger("p2pledger.web").error("a draft was not stored: %s", error)
            hint = "Ask the operator to look at the disk, and send it again"
            raise Problematic("the draft cannot be stored", hint=hint, code="not_stored") from None
        self._remember(data, draft)
        return waiting

    def waiting(self, context: ReadContext, identifier: bytes = b"") -> list[Waiting]:
        """Return the drafts that can still settle, or the one with this identifier. Delete the files of ended ones."""
        found = []
        with self.changing:
            for proposer, path in self._files(identifier):
                try:
                    found.append(Waiting(bytes.fromhex(proposer), self._load(path, context)))
                except (OSError, InvalidInput) as error:
                    logging.getLogger("p2pledger.web").error("the draft %s is left out: %s", path, error)
            outcomes = context.past.index.outcomes([one.draft.id for one in found]) if found else []
            for one, outcome in zip(list(found), outcomes, strict=True):
                # Anybody can send a copy with too few signatures: a refusal ends only a draft that is complete.
                is_done = outcome is not None and not (outcome.code and one.draft.missing)
                if is_done or has_expired(one.draft.transaction.valid_until, context.height, context.time_ms):
                    found.remove(one)
                    self.remove(one.draft.id)
        return found

    def _load(self, path: str, context: ReadContext) -> Draft:
        with open(path, "rb") as file:
            data = file.read(MAX_DRAFT_BYTES + 1)
        if data not in self._decoded:
            self._remember(data, draft := Draft.decode(data))
        else:
            draft = copy(self._decoded[data])
        draft.names = context.names
        return draft

    def _remember(self, data: bytes, draft: Draft) -> None:
        if len(data) <= _MAX_DECODED_BYTES:
            self._decoded[data] = copy(draft)
            self._decoded[data].names = Names()  # Those of a request would keep its state alive.
            if len(self._decoded) > MAX_DRAFTS:
                del self._decoded[next(iter(self._decoded))]

    def remove(self, identifier: bytes) -> None:
        with self.changing:
            for _, path in self._files(identifier):
                Path(path).unlink(missing_ok=True)

    def _files(self, identifier: bytes = b"") -> list[tuple[str, str]]:
        """Return the proposer and the path of each file, in order."""
        found = []
        for proposer in filter(_ACCOUNT.fullmatch, _names_in(str(self._folder))):
            folder = f"{self._folder}/{proposer}"
            if not identifier:
                found += [(proposer, f"{folder}/{name}") for name in _names_in(folder) if name.endswith(_SUFFIX)]
            elif os.access(path := f"{folder}/{identifier.hex()}{_SUFFIX}", os.F_OK):
                found.append((proposer, path))
        return sorted(found)

    def _is_full(self, proposer: bytes, each: int, total: int) -> bool:
        owners = [owner for owner, _ in self._files()]
        return len(owners) >= total or owners.count(proposer.hex()) >= each


def _names_in(folder: str) -> list[str]:
    try:
        return os.listdir(folder)
    except OSError:
        return []
