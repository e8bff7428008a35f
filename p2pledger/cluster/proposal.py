"""A proposal for a new validator set, as a file that is passed between validators until a quorum has signed it.

{"schema": "p2pledger.validators.proposal/1", "network": hex, "epoch": number,
 "seats": [[key hex, weight, name], ...], "approvals": [[key hex, signature hex], ...]}
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from p2pledger.engine.directory.signed_files import (
    SignedProposal,
    parse_approvals,
    parse_hex,
    parse_rows,
    read_proposal,
    require_number_within,
)
from p2pledger.primitives.chain.transactions import SetValidators, approval_message
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.saved_text import require_text

_MAX_WEIGHT: Final = 2**32 - 1
_SCHEMA: Final = "p2pledger.validators.proposal/1"


@dataclass(frozen=True, slots=True)
class Proposal(SignedProposal):
    """A proposed validator set, its first epoch, and its approvals as (key, signature)."""

    network_id: bytes
    epoch: int
    seats: tuple[Validator, ...]
    approvals: tuple[tuple[bytes, bytes], ...] = ()

    _schema = _SCHEMA

    def _message(self) -> bytes:
        return approval_message(self.network_id, self.epoch, self.seats)

    def _terms(self) -> dict[str, Any]:
        return {"epoch": self.epoch, "seats": [[seat.key.hex(), seat.weight, seat.name] for seat in self.seats]}

    def operation(self) -> SetValidators:
        """Return the operation that sets the validators. Raises InvalidInput if the proposal has no approvals."""
        self._require_approvals(hint="p2pledger network validators approve")
        return SetValidators(self.epoch, self.seats, self.approvals)

    @staticmethod
    def load(path: Path) -> Proposal:
        """Read a proposal. Raises BadConfiguration if the file is not one."""

        def make(values: Any) -> Proposal:
            seats = tuple(
                Validator(
                    parse_hex(key, 32),
                    require_number_within(weight, f"the weight of {name}", 1, _MAX_WEIGHT),
                    require_text(name, "a name"),
                )
                for key, weight, name in parse_rows(values["seats"], "its seats", 3)
            )
            epoch = require_number_within(values["epoch"], "the epoch", 0, 2**64 - 1)
            return Proposal(parse_hex(values["network"], 8), epoch, seats, parse_approvals(values["approvals"]))

        return read_proposal(path, _SCHEMA, make)


def changed(
    seats: Iterable[Validator], add: Sequence[str], remove: Sequence[str], weights: Sequence[str]
) -> tuple[Validator, ...]:
    """Return the seats, sorted by key, after changes given in command-line syntax. InvalidInput for an invalid one.

    ``add``: NAME=KEY or NAME=KEY:WEIGHT; ``remove``: NAME; ``weights``: NAME=WEIGHT.
    """
    by_name = {seat.name: seat for seat in seats}
    for name in remove:
        if by_name.pop(name, None) is None:
            raise InvalidInput(f"there is no validator {name!r}", hint=f"One of {', '.join(by_name)}", code="usage")
    for text in weights:
        match = re.fullmatch(r"(.+)=(\d{1,9})", text)
        if match is None or match[1] not in by_name or not int(match[2]):
            raise InvalidInput(
                f"{text!r} is not a validator's name with a weight above 0",
                hint="For example CCDC=2. To give a validator no weight, remove it",
                code="usage",
            )
        by_name[match[1]] = replace(by_name[match[1]], weight=int(match[2]))
    for text in add:
        match = re.fullmatch(r"(.+)=([0-9a-fA-F]{64})(?::(\d{1,9}))?", text)
        if match is None or match[1] in by_name:
            raise InvalidInput(
                f"{text!r} does not describe a new validator",
                hint="Write NAME=KEY or NAME=KEY:WEIGHT, where KEY has 64 hexadecimal digits",
                code="usage",
            )
        by_name[match[1]] = Validator(bytes.fromhex(match[2]), int(match[3] or 1), match[1])
    ordered = tuple(sorted(by_name.values(), key=lambda seat: seat.key))
    if not ordered or len({seat.key for seat in ordered}) != len(ordered):
        raise InvalidInput("there must be at least one validator, and each must have its own key", code="usage")
    return ordered
