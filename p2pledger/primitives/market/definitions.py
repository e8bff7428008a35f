"""The message definitions that the members have voted for (docs/integrating/message-definitions.md).

Each standard has one bylaw, whose text lists entries ``VERSION=SHA256``. The ledger stores it, and gateways enforce it.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Final, NamedTuple

ISO20022_BYLAW: Final = "iso20022_definitions"
FIX_BYLAW: Final = "fix_definitions"
_VERSIONS: Final = {
    ISO20022_BYLAW: r"[a-z]{4}\.[0-9]{3}\.[0-9]{3}\.[0-9]{2}",
    FIX_BYLAW: r"FIXT?\.[0-9]\.[0-9](?:SP[0-9])?",
}


class Definition(NamedTuple):
    """A version such as ``sese.023.001.11`` or ``FIX.4.4``, and the SHA-256 of its file in hexadecimal."""

    version: str
    sha256: str

    def __str__(self) -> str:
        return f"{self.version}={self.sha256}"


def read_definitions(bylaw: str, text: str) -> tuple[Definition, ...]:
    """Return the well-formed entries of a bylaw; none if it is about something else."""
    if bylaw not in _VERSIONS:
        return ()
    matches = (re.fullmatch(f"({_VERSIONS[bylaw]})=([0-9a-f]{{64}})", entry) for entry in _entries(text))
    return tuple(Definition(*match.groups()) for match in matches if match)


def is_well_formed(bylaw: str, text: str) -> bool:
    """Return whether a bylaw is about something else, is being removed, or has only well-formed entries."""
    return bylaw not in _VERSIONS or not text or 0 < len(read_definitions(bylaw, text)) == len(_entries(text))


def find_malformed_entry(bylaw: str, text: str) -> int:
    """Return the position, from 1, of the first entry that is not well-formed; 1 if there is no entry at all."""
    return next((at for at, entry in enumerate(_entries(text), 1) if not read_definitions(bylaw, entry)), 1)


def _entries(text: str) -> list[str]:
    return re.findall(r"[^ \t\r\n]+", text)


def find_objection(voted: Collection[Definition], used: Definition, setting: str) -> str:
    """Return why a vote excludes a definition, or an empty text.

    ``used`` has no hash if the gateway has no file, which ``setting`` would name.
    """
    if not voted or used in voted:
        return ""
    hashes = " or ".join(each.sha256[:16] for each in voted if each.version == used.version)
    if not hashes:
        return f"{used.version} is not among the rulebook's message definitions"
    missing = f"the gateway has no such file (see its setting '{setting}')"
    own = f"the gateway's has {used.sha256[:16]}" if used.sha256 else missing
    return f"the rulebook defines {used.version} by the file with SHA-256 {hashes}, but {own}"
