"""The postings by which a report finds the blocks of one security or party, without reading the others.

    key in POSTINGS        lists
    OF_SECURITY, an ISIN   its movements, and the status events of the instructions that deliver it
    TRANSFORMED            the status events of the instructions that a corporate action has transformed. Their trade
                           may have been agreed in a security that they no longer deliver
    NAMED, an account      no events, but the blocks in which a transaction names it although it has no event there,
                           such as a refused transaction or one for which it only pays the fee
    NAMED, an ISIN         likewise, also in a text such as a payment's reference
    OPAQUE                 no events, but the blocks with a call or a channel's entry, whose data may name anything in
                           an encoding of its own
    MENTIONED, an account  no events, but instructions; the index derives it (``market/index/mentions.py``)

The core writes the first kind for the events that it makes (``native/history/events.c``): keep both in sync.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Iterable, Sequence
from dataclasses import replace
from string import ascii_uppercase, digits
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.settlement.rows import legs_of, require_instruction
from p2pledger.market.history.marks import IDENTIFIER
from p2pledger.market.history.packed import NAMED, OF_SECURITY, POSTINGS, Packed
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.market.channels import AppendEntry
from p2pledger.primitives.market.programs import CallProgram, DeployProgram, PublishProgramFile
from p2pledger.primitives.names import is_valid_isin

ISIN_BYTES: Final = 12
TRANSFORMED: Final = OF_SECURITY
OPAQUE: Final = NAMED
_WITH_OPAQUE_DATA: Final = {
    each.code for each in (AppendEntry, CallApplication, CallProgram, DeployProgram, PublishProgramFile)
}
_OPAQUE_WEIGHTS: Final = b"".join(struct.pack(">II", code in _WITH_OPAQUE_DATA, 0) for code in range(256))
"""A table of costs with which the core finds the transactions that have these operations."""
_ACCOUNTS: Final = int(Table.ACCOUNTS)
_ISIN_CHARACTERS: Final = bytes(chr(code) in ascii_uppercase + digits for code in range(256))
_WORD: Final = re.compile(b"\1" * ISIN_BYTES + b"\1*")
"""Finds long words in data that ``_ISIN_CHARACTERS`` has translated. That is far faster than a class of characters."""
_ISIN: Final = re.compile(rb"(?=([A-Z]{2}[A-Z0-9]{9}[0-9]))")


def security_keys(assets: Iterable[bytes]) -> set[bytes]:
    """Return the keys of the securities among these assets or ISINs. A money's code is shorter."""
    return {OF_SECURITY + asset[:ISIN_BYTES] for asset in assets if any(asset[ISIN_BYTES - 1 : ISIN_BYTES])}


def instruction_keys(books: Books, identifier: bytes) -> set[bytes]:
    """Return the keys, besides those of accounts, under which an instruction's status event is posted."""
    keys = security_keys(leg.asset for leg in legs_of(books, identifier))
    return keys | {TRANSFORMED} if require_instruction(books, identifier).transformed_ms else keys


def _isins_in(data: bytes) -> set[bytes]:
    """Return all that has the form of an ISIN, in an asset's field or in a text such as a reference."""
    words = {data[found.start() : found.end()] for found in _WORD.finditer(data.translate(_ISIN_CHARACTERS))}
    return set(_ISIN.findall(b" ".join(words)))


def with_named(
    packed: Packed, outcome: Outcome, batches: Sequence[core.Columns], unusual: Iterable[tuple[int, bytes]]
) -> Packed:
    """Return a block's history with its ``NAMED`` postings. ``unusual`` are the block's ``unusual_transactions``."""
    postings, named = packed.parts.get(POSTINGS, b""), set[bytes]()
    if batches:
        posted = [key[1:] for key, _, _ in core.read_records(postings)]
        others = {each for batch in batches for each in IDENTIFIER.findall(batch.data)}.difference(posted)
        named.update([each for each in others if outcome.version.get(_ACCOUNTS, each)])
        isins = set[bytes]().union(*(_isins_in(batch.data) for batch in batches)).difference(posted)
        named.update([each for each in isins if is_valid_isin(each.decode())])  # It may be defined later.
        for index, data in unusual:
            if not outcome.receipt(index).succeeded:  # It may name an account that is opened later.
                named.update(IDENTIFIER.findall(data))
        named.difference_update(posted)
        if any(any(batch.work(_OPAQUE_WEIGHTS)) for batch in batches):
            named.add(OPAQUE.removeprefix(NAMED))
    postings += b"".join([core.pack_record(NAMED + each, packed.height, b"") for each in sorted(named)])
    return replace(packed, parts={**packed.parts, POSTINGS: postings} if postings else packed.parts, has_subjects=True)
