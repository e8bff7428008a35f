"""The view that completes the first digits of an identifier, by a range read in the table of its kind.

In a closed network it leaves out the records that the reader may not read, so they cannot make a prefix ambiguous.
Accounts, offers and transactions are open to whoever can name them, and so to whoever knows 16 digits.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any, Final, NamedTuple

from p2pledger.engine.ledger import queries
from p2pledger.engine.ledger.tables import Account, PartRow, ReplayRow, Stake, Table
from p2pledger.market.conditions.corporate_actions import ActionRow
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.conditions.postings import PostingRow
from p2pledger.market.conditions.retired import day_key
from p2pledger.market.features.ballots.rows import VoteRow
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.market.features.drafts.rules import DraftRow
from p2pledger.market.features.escrow.rules import EscrowRow
from p2pledger.market.features.exchange.rows import BookRow, FinishedOrder, OpenOrder
from p2pledger.market.features.exchange.views import may_read_trading_order
from p2pledger.market.features.governance.rows import NumberRow
from p2pledger.market.features.links.rules import Crossing
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.offerings.rows import CampaignRow, OfferingRow
from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.market.features.orders.views import may_read_order
from p2pledger.market.features.payments.rules import Payment
from p2pledger.market.features.repo.rows import RepoRow
from p2pledger.market.features.restrictions.rows import SaleRow
from p2pledger.market.features.restrictions.views import may_read_sale
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.features.settlement.views import concerns
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.identifiers import (
    MAX_MATCHES,
    MAX_REFERENCE_BYTES,
    MIN_DIGITS,
    UNGUESSABLE_DIGITS,
    IdentifierLine,
    Identifiers,
)


class Kind(NamedTuple):
    """A kind of record whose key is its identifier.

    ``sides`` returns the accounts that describe a record. Unless ``may_read`` decides, their readers may find it.
    """

    row: Any
    sides: Callable[[Any], tuple[bytes, ...]]
    may_read: Callable[[Reading, bytes, Any], object] | None = None
    is_open_by_name: bool = False

    @property
    def prefix(self) -> bytes:
        return bytes(self.row.prefix()) if issubclass(self.row, PartRow) else b""


def _is_public(read: Reading, identifier: bytes, row: Any) -> bool:
    return True


def _may_read_account(read: Reading, account: bytes, row: Account) -> object:
    return read.name(account) or read.scope.may_read(account)


def _may_read_escrow(read: Reading, identifier: bytes, row: EscrowRow) -> bool:
    return read.scope.may_read_any((row.account, row.beneficiary, *row.signers), row.asset)


def _may_read_payment(read: Reading, identifier: bytes, row: Payment) -> object:
    return read.scope.may_read(row.payer, row.source_asset) or read.scope.may_read(row.payee, row.target_asset)


def _may_read_posting(read: Reading, identifier: bytes, row: PostingRow) -> bool:
    return not row.addressees or read.scope.may_read_any((row.by, *row.addressees))


KINDS: Final = {
    "account": Kind(Account, lambda row: (), _may_read_account, is_open_by_name=True),
    "action": Kind(ActionRow, lambda row: (), _is_public),
    "book": Kind(BookRow, lambda row: (row.venue,), _is_public),
    "campaign": Kind(CampaignRow, lambda row: (row.terms.by,), _is_public),
    "contract": Kind(ContractRow, lambda row: (row.terms.by, row.terms.other)),
    "crossing": Kind(Crossing, lambda row: (row.account,)),
    "draft": Kind(DraftRow, lambda row: (row.by,), lambda read, _, row: read.scope.may_read_any(row.concerned)),
    "escrow": Kind(EscrowRow, lambda row: (row.account, row.beneficiary), _may_read_escrow),
    "instruction": Kind(InstructionRow, lambda row: (row.by,), concerns),
    "obligation": Kind(Obligation, lambda row: (row.debtor, row.creditor)),
    "offer": Kind(OfferRow, lambda row: (row.by, row.taker), is_open_by_name=True),
    "offering": Kind(OfferingRow, lambda row: (row.terms.by,), _is_public),
    "order": Kind(OrderRow, lambda row: (row.authority,), lambda read, _, row: may_read_order(read, row)),
    "payment": Kind(Payment, lambda row: (row.payer, row.payee), _may_read_payment),
    "posting": Kind(PostingRow, lambda row: (row.by,), _may_read_posting),
    "proposal": Kind(NumberRow, lambda row: (), _is_public),
    "repo": Kind(RepoRow, lambda row: (row.seller, row.buyer)),
    "sale": Kind(SaleRow, lambda row: (row.seller, row.buyer), lambda read, _, row: may_read_sale(read, row)),
    "stake": Kind(Stake, lambda row: (row.account,), _is_public),
    "trading_order": Kind(
        OpenOrder, lambda row: (row.order.account,), lambda read, _, row: may_read_trading_order(read, row.order)
    ),
    "vote": Kind(VoteRow, lambda row: (row.terms.by,), _is_public),
}


def identifiers(read: Reading, fields: Fields) -> Identifiers:
    """Up to 10 records of a kind whose identifiers begin with 4 to 64 hexadecimal digits."""
    kind, digits = arguments_of(fields)
    if kind == "transaction":
        lines = _transactions(read, digits)
    elif kind in KINDS:
        lines = _records(read, kind, digits)
    else:
        raise NoView("bad_arguments", f"there is no kind {kind!r}; known are: {', '.join(KINDS)}, transaction")
    return Identifiers(tuple(islice(lines, MAX_MATCHES)))


def contracts_named(read: Reading, fields: Fields) -> Identifiers:
    """Up to 10 contracts that have this ``contractID``."""
    reference, prefix = fields.text("reference", most=MAX_REFERENCE_BYTES), ContractRow.prefix()
    lines = (
        line_of(read, "contract", key[len(prefix) :][:32], row, "")
        for key, data in queries.rows(read.version, ContractRow.table, prefix)
        if reference and reference.encode() in data  # Decoding the terms is far slower.
        if (row := ContractRow.decode(data)).decoded_terms().contractID == reference
    )
    return Identifiers(tuple(islice(filter(None, lines), MAX_MATCHES)))


def arguments_of(fields: Fields) -> tuple[str, str]:
    """Return the kind, and the digits in lower case."""
    kind, digits = fields.text("kind", most=16), fields.text("digits", most=64).lower()
    if not re.fullmatch(f"[0-9a-f]{{{MIN_DIGITS},}}", digits):
        raise NoView("bad_arguments", f"an identifier is named by at least {MIN_DIGITS} hexadecimal digits")
    return kind, digits


def whole_bytes(digits: str) -> bytes:
    return bytes.fromhex(digits[: len(digits) // 2 * 2])


def may_find_transactions(read: Reading, digits: str) -> bool:
    return read.scope.reads_all or len(digits) >= UNGUESSABLE_DIGITS


def line_of(read: Reading, name: str, identifier: bytes, row: Any, digits: str) -> IdentifierLine | None:
    """Describe a record; None if the reader may not find it by these digits."""
    if name == "action" and row.is_for_vote:
        return None
    kind = KINDS[name]
    sides = tuple(filter(any, kind.sides(row)))
    if read.scope.reads_all or (
        kind.may_read(read, identifier, row) if kind.may_read else read.scope.may_read_any(sides)
    ):
        if name == "proposal":
            return IdentifierLine(identifier, name, f"number {row.number}", row.number) if any(identifier) else None
        about = {"account": lambda: read.owner_name(identifier), "action": lambda: asset_text(row.terms.asset)}
        detail = about[name]() if name in about else " and ".join(map(read.called, sides))
        return IdentifierLine(identifier, name, detail)
    return IdentifierLine(identifier, name, "") if kind.is_open_by_name and len(digits) >= UNGUESSABLE_DIGITS else None


def _records(read: Reading, name: str, digits: str) -> Iterator[IdentifierLine]:
    ranges = {KINDS[name].prefix: KINDS[name].row}
    if name == "trading_order":
        ranges |= {FinishedOrder.prefix(day_key(read.place.time_ms, days)): FinishedOrder for days in (0, 1)}
    for prefix, row in ranges.items():
        for key, data in queries.rows(read.version, row.table, prefix + whole_bytes(digits)):
            identifier = key[len(prefix) :][:32]
            if identifier.hex().startswith(digits):
                if line := line_of(read, name, identifier, row.decode(data), digits):
                    yield line


def _transactions(read: Reading, digits: str) -> Iterator[IdentifierLine]:
    """Receipts sort by their last valid height, so this takes two reads for each height of the replay window."""
    after = None
    while may_find_transactions(read, digits) and (page := read.version.scan(Table.REPLAY, b"", after, 1)):
        valid_until = page[0][0][:8]
        for key, data in queries.rows(read.version, Table.REPLAY, valid_until + whole_bytes(digits)):
            if key[8:].hex().startswith(digits):
                detail = f"height {ReplayRow.decode(data).height}"
                yield IdentifierLine(key[8:], "transaction", detail, int.from_bytes(valid_until, "big"))
        after = valid_until + b"\xff" * 32
