"""Proposal files: a JSON object that is passed between validators, each of which adds its signature."""

from __future__ import annotations

import json
import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from typing import Any, ClassVar, Final, Self

from p2pledger.engine.storage.files import write_durably
from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.keys import Keypair, verify
from p2pledger.primitives.text.saved_text import parse_json_file, require_integer

_MAX_BYTES: Final = 1_048_576


class SignedProposal(ABC):
    """The base of a dataclass that validators approve by signing its message."""

    __slots__ = ()
    __dataclass_fields__: ClassVar[dict[str, Any]]
    _schema: ClassVar[str]
    network_id: bytes
    approvals: tuple[tuple[bytes, bytes], ...]

    @abstractmethod
    def _message(self) -> bytes:
        """Return the bytes that an approval signs."""

    @abstractmethod
    def _terms(self) -> dict[str, Any]:
        """Return the file's fields, other than its schema, network and approvals."""

    def _require_approvals(self, hint: str) -> None:
        if not self.approvals:
            raise InvalidInput("nobody has approved this proposal", hint=hint, code="usage")

    def approved_by(self, keypair: Keypair) -> Self:
        """Return the proposal with this key's approval added. Approvals of an earlier version of it are dropped."""
        return replace(self, approvals=add_approval(keypair, self._message(), self.approvals))

    def save(self, path: Path, *, fresh: bool = False) -> None:
        """Write the file. With ``fresh``, raise InvalidInput if it exists."""
        head = {"schema": self._schema, "network": self.network_id.hex()}
        write_proposal(path, {**head, **self._terms(), "approvals": approvals_text(self.approvals)}, fresh=fresh)


def write_proposal(path: Path, values: Mapping[str, Any], *, fresh: bool = False) -> None:
    """Write the file atomically. With ``fresh``, raise InvalidInput if it exists."""
    try:
        write_durably(path, (json.dumps(values, indent=2) + "\n").encode(), fresh=fresh)
    except FileExistsError:
        raise InvalidInput(f"{path} exists already", hint="Choose another file", code="exists") from None
    except OSError as error:
        why = error.strerror or str(error)
        raise InvalidInput("the proposal cannot be written", where=str(path), why=why, code="not_written") from None


def read_proposal[ProposalT](path: Path, schema: str, make: Callable[[Any], ProposalT]) -> ProposalT:
    """Read a proposal file, and convert its JSON object with ``make``. Raises BadConfiguration if it is invalid."""
    try:
        with path.open("rb") as file:
            data = file.read(_MAX_BYTES)
        values = parse_json_file(data, str(path), "proposal", error=BadConfiguration, code="bad_proposal")
        if not isinstance(values, dict):
            raise ValueError("it is not a JSON object")
        if values["schema"] != schema:
            raise ValueError(f"its schema is {values['schema']!r}, not {schema!r}")
        return make(values)
    except OSError as error:
        why = error.strerror or str(error)
        raise BadConfiguration("the proposal cannot be read", where=str(path), why=why, code="unreadable") from None
    except (KeyError, ValueError) as error:
        why = f"{error} is missing" if isinstance(error, KeyError) else str(error)
        hint = "Get the file again from whoever wrote it: editing it invalidates its approvals"
        raise BadConfiguration(
            "this is not a proposal", where=str(path), why=why, hint=hint, code="bad_proposal"
        ) from None


def require_number_within(value: Any, what: str, least: int, most: int) -> int:
    """Return an integer within the bounds, or raise ValueError. Signed values are never rounded."""
    number = require_integer(value, what)
    if not least <= number <= most:
        raise ValueError(f"{what} is {number}, but must be {least} to {most}")
    return number


def parse_rows(values: Any, what: str, width: int) -> list[list[Any]]:
    """Return a list of rows of the given length, or raise ValueError."""
    if not isinstance(values, list) or not all(isinstance(row, list) and len(row) == width for row in values):
        raise ValueError(f"{what} must be a list of lists with {width} items each")
    return values


def add_approval(
    keypair: Keypair, message: bytes, approvals: Iterable[tuple[bytes, bytes]]
) -> tuple[tuple[bytes, bytes], ...]:
    """Return a message's approvals with this keypair's added. Approvals of a different message are dropped."""
    others = [(key, text) for key, text in approvals if key != keypair.public_key and verify(key, text, message)]
    return tuple(sorted([*others, (keypair.public_key, keypair.sign(message))]))


def approvals_text(approvals: Iterable[tuple[bytes, bytes]]) -> list[list[str]]:
    """Return (key, signature) pairs in their file format."""
    return [[key.hex(), signature.hex()] for key, signature in approvals]


def parse_approvals(values: Any) -> tuple[tuple[bytes, bytes], ...]:
    """Parse the output of ``approvals_text``, sorted by key. Raises ValueError for other input."""
    rows = parse_rows(values, "its approvals", 2)
    approvals = sorted((parse_hex(key, 32), parse_hex(signature, 64)) for key, signature in rows)
    for (key, _), (other, _) in pairwise(approvals):
        if key == other:
            raise ValueError(f"the file lists the approval of key {key.hex()} twice")
    return tuple(approvals)


def parse_hex(text: Any, width: int) -> bytes:
    """Parse ``width`` bytes from hexadecimal, or raise ValueError."""
    if not isinstance(text, str) or not re.fullmatch(f"[0-9a-fA-F]{{{2 * width}}}", text):
        raise ValueError(f"{str(text)[:80]!r} is not {width} bytes in hexadecimal")
    return bytes.fromhex(text)
