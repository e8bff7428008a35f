"""The validators in force, as a node of a local cluster last knew them.

The node rewrites the file when the set changes. The cluster reads it, since it must know its quorum also when no node
answers. Consensus never reads it.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

from p2pledger.engine.storage.files import read_bounded, write_durably
from p2pledger.primitives.chain.validators import Validator, Validators
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.text.parsers import parse_json

VALIDATORS_FILE: Final = "validators.json"


def load_validators(directory: Path) -> Validators | None:
    """Return the recorded set; None if the file is missing or damaged, which the node's next start repairs."""
    try:
        values = parse_json(read_bounded(directory / VALIDATORS_FILE))
        seats = [Validator(bytes.fromhex(key), int(weight), str(name)) for key, weight, name in values["validators"]]
        return Validators.of(int(values["epoch"]), seats)
    except OSError, KeyError, TypeError, ValueError, P2PLedgerError:
        return None


def record_validators(directory: Path, validators: Validators) -> None:
    """Write the validator set to the node's directory, unless the same set is already recorded. Raises OSError."""
    known = load_validators(directory)
    if known is None or known.members != validators.members:
        seats = [(seat.key.hex(), seat.weight, seat.name) for seat in validators.members]
        text = json.dumps({"epoch": validators.epoch, "validators": seats})
        write_durably(directory / VALIDATORS_FILE, f"{text}\n".encode())
