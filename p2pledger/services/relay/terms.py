"""The terms of a trade across ledgers: legs as people write them, the file that the parties exchange, and a readable
text.

The file holds only the encoded terms. The text is derived from them, with the names of the reader's own ledgers.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from p2pledger.engine.storage.files import read_input, write_durably
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.market.cross_ledger import CrossLeg, CrossTerms
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.dates import time_text
from p2pledger.primitives.text.display import escape_invisible

_HEAD: Final = b"p2pledger terms\n"
_MAX_FILE_BYTES: Final = 262_144
_MAX_LEG_CHARACTERS: Final = 512
_LEG: Final = re.compile(r"([^:]+):(.+?)\s->\s(.+)\s(\S+)\s(\S+@\S+)")


@dataclass(frozen=True, slots=True)
class WrittenLeg:
    """A leg by names, with its amount in whole units."""

    ledger: str
    deliverer: str
    receiver: str
    amount: str
    asset: str

    @classmethod
    def parse(cls, text: str) -> WrittenLeg:
        """Read ``LEDGER: DELIVERER -> RECEIVER AMOUNT ASSET``. Raises InvalidInput ``bad_leg``."""
        found = _LEG.fullmatch(re.sub(r"\s+", " ", text).strip()) if len(text) <= _MAX_LEG_CHARACTERS else None
        if found is None:
            hint = "Write it like 'cash: broker-2 -> broker-1 5012.50 CNY@ICBC'"
            raise InvalidInput(f"{text[:_MAX_LEG_CHARACTERS]!r} is not a leg", hint=hint, code="bad_leg")
        return cls(*(part.strip() for part in found.groups()))


def save_terms(terms: CrossTerms, path: str | Path) -> None:
    """Write the file. It must not exist, since older terms may still be needed to refuse their trade."""
    try:
        write_durably(Path(path), _HEAD + terms.encode(), mode=0o600, fresh=True)
    except OSError as error:
        raise InvalidInput(f"{path} cannot be written", why=error.strerror or str(error), code="no_file") from None


def load_terms(path: str | Path) -> CrossTerms:
    """Read a terms file. Raises InvalidInput ``no_file`` or ``bad_terms``."""
    try:
        data = read_input(Path(path), _MAX_FILE_BYTES)
        if not data.startswith(_HEAD):
            raise PeerFault("it is another kind of file")
        terms = CrossTerms.decode(data.removeprefix(_HEAD))
        if len({part.ledger for part in terms.parts}) < len(terms.parts):
            raise PeerFault("it lists the same ledger twice")
        return terms
    except PeerFault as fault:
        what, hint = (
            "this file does not contain the terms of a trade",
            "The file is binary: send it as an attachment, and do not edit it",
        )
        raise InvalidInput(what, where=str(path), why=str(fault), hint=hint, code="bad_terms") from None


def accounts_text(accounts: Iterable[bytes], names: Names) -> str:
    return ", ".join(escape_invisible(names.name_of(account) or account.hex()) for account in dict.fromkeys(accounts))


def leg_text(leg: CrossLeg, names: Names) -> str:
    known = leg.asset in names.decimals
    amount = amount_text(leg.amount, names.decimals[leg.asset]) if known else f"{leg.amount:,} smallest units of"
    deliverer, receiver = (accounts_text([account], names) for account in (leg.deliverer, leg.receiver))
    return f"{deliverer} delivers {amount} {asset_text(leg.asset)} to {receiver}"


def terms_text(terms: CrossTerms, labels: Mapping[bytes, str], names: Mapping[bytes, Names]) -> str:
    """Return the terms in words. ``labels`` and ``names`` are by ledger hash, and may lack ledgers."""
    lines = [f"Trade {terms.id.hex()}", f"Every ledger must earmark by {time_text(terms.deadline_ms)}."]
    for part in terms.parts:
        known = names.get(part.ledger, Names())
        lines.append(f"On {escape_invisible(labels.get(part.ledger, 'an unknown ledger'))} ({part.ledger.hex()[:16]}):")
        lines += [f"  {leg_text(leg, known)}" for leg in part.legs]
        if part.as_of_ms:
            lines.append(
                f"  in the units of {time_text(part.as_of_ms)}; a later split, merger or ex-date bars the earmark"
            )
        if part.calendar:
            lines.append(f"  only while calendar {escape_invisible(part.calendar)} is open")
        refusers = [*(account for leg in part.legs for account in (leg.deliverer, leg.receiver)), *part.refusers]
        lines.append(f"  may refuse before the earmark: {accounts_text(refusers, known)}")
        if part.ledger not in names:
            lines.append("  You are not connected to this ledger, so its accounts and assets are not checked.")
    return "\n".join(lines)
