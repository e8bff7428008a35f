"""Stores drafts that await signatures, until they are included in a block, expire or are declined.

Each is a file ``PROPOSER/ID.draft``. Each proposer has a quota, so one member cannot fill the store.
"""

from __future__ import annotations

import logging
import threading
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from p2pledger.client.api.drafts import Draft
from p2pledger.primitives.errors import InvalidInput
from p2pledger.services.web.problems import Problematic
from p2pledger.services.web.read_context import Look

__all__ = ["MOST_DRAFTS", "MOST_DRAFTS_EACH", "Tray", "Waiting"]

MOST_DRAFTS: Final = 1_000
MOST_DRAFTS_EACH: Final = 50
_ACCOUNT: Final = "[0-9a-f]" * 64


@dataclass(frozen=True, slots=True)
class Waiting:
    proposer: bytes
    draft: Draft


class Tray:
    """``folder`` is created with the first draft. The store is thread-safe."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._changing = threading.RLock()

    def put(self, look: Look, proposer: bytes, draft: Draft) -> Waiting:
        """Store a draft, merging the signatures of a stored copy. InvalidInput ``wrong_network`` or ``expired``;
        Problematic ``too_many_drafts`` or ``not_stored``."""
        draft.check(look.past.genesis.network_id, look.height)
        with self._changing:
            if known := self.waiting(look, draft.id):
                proposer, draft = known[0].proposer, known[0].draft.merge(draft)
            elif self._is_full(proposer) and self.waiting(look) and self._is_full(proposer):  # Reading clears it up.
                hint = f"Send or decline some. There is room for {MOST_DRAFTS_EACH} of a party, {MOST_DRAFTS:,} in all"
                raise Problematic("too many drafts are stored", hint=hint, code="too_many_drafts")
            try:
                self._folder.mkdir(mode=0o700, exist_ok=True)
                (self._folder / proposer.hex()).mkdir(exist_ok=True)
                draft.save(self._folder / proposer.hex() / f"{draft.id.hex()}.draft")
            except (OSError, InvalidInput) as error:
                logging.getLogger("p2pledger.web").error("a draft was not stored: %s", error)
                hint = "Ask the operator to look at the disk, and send it again"
                raise Problematic("the draft cannot be stored", hint=hint, code="not_stored") from None
        return Waiting(proposer, draft)

    def waiting(self, look: Look, identifier: bytes = b"") -> list[Waiting]:
        """Return the drafts that can still settle, or the one with this identifier. Delete the files of ended ones."""
        found = []
        with self._changing:
            for path in self._files(identifier):
                try:
                    found.append(Waiting(bytes.fromhex(path.parent.name), Draft.load(path, look.names)))
                except InvalidInput as error:
                    logging.getLogger("p2pledger.web").error("a draft is left out: %s", error)
            outcomes = look.past.index.outcomes([one.draft.id for one in found]) if found else []
            for one, outcome in zip(list(found), outcomes, strict=True):
                # Anybody can send a copy with too few signatures: a refusal ends only a draft that is complete.
                is_done = outcome is not None and not (outcome.code and one.draft.missing)
                if is_done or one.draft.transaction.valid_until <= look.height:
                    found.remove(one)
                    self.remove(one.draft.id)
        return found

    def remove(self, identifier: bytes) -> None:
        with self._changing:
            for path in self._files(identifier):
                path.unlink(missing_ok=True)

    def _files(self, identifier: bytes = b"") -> list[Path]:
        return sorted(self._folder.glob(f"{_ACCOUNT}/{identifier.hex() or '*'}.draft"))

    def _is_full(self, proposer: bytes) -> bool:
        owners = [path.parent.name for path in self._files()]
        return len(owners) >= MOST_DRAFTS or owners.count(proposer.hex()) >= MOST_DRAFTS_EACH
