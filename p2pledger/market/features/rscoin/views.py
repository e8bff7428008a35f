"""The views of RSCoin, and its part of tasks and account statements."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.market.feature import Receivable
from p2pledger.market.features.rscoin.rows import MintetteRow, NoteEntry, Scheme, entry_key, reserve_spot
from p2pledger.market.features.rscoin.rules import redemption_of
from p2pledger.market.holdings.buckets import amount_in
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.move import require_movable
from p2pledger.market.reading.access import PAGE, NoView, Reading
from p2pledger.market.reading.causes import ExecutedBlock, Explanation
from p2pledger.market.rule import Refused
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.market.rscoin import scheme_id
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.rscoin import (
    MintetteLine,
    RscoinEntries,
    RscoinEntry,
    RscoinMoney,
    RscoinMonies,
    RscoinRedemption,
    RscoinScheme,
)
from p2pledger.primitives.responses.views import TaskLine


def _scheme(read: Reading, fields: Fields) -> tuple[bytes, Scheme]:
    scheme = scheme_id(read.block.spec.network_id, fields.binary("asset", 16))
    row = read.books.row(Scheme, Scheme.key(scheme))
    if row is None:
        raise NoView("no_rscoin", "the central bank has opened no RSCoin period for this money")
    return scheme, row


def rscoin(read: Reading, fields: Fields) -> RscoinScheme:
    """The current period of a money's notes, its mintettes and the reserve."""
    scheme, row = _scheme(read, fields)
    keys = dict.fromkeys([*(each.key for each in row.mintettes), *row.expelled])
    rows = {key: read.books.row(MintetteRow, MintetteRow.key(scheme, key)) or MintetteRow() for key in keys}
    named = tuple([MintetteLine(key, each.offence) for key, each in rows.items()])
    reserve = amount_in(read.books, row.asset, row.central_bank, reserve_spot(scheme))
    period = row.period, row.opened_ms, row.mintettes, row.roots, row.entries, row.included
    amounts = read.decimals(row.asset), row.total, reserve
    return RscoinScheme(row.asset, row.central_bank, *period, named, *amounts, row.ends_ms)


def rscoin_monies(read: Reading, fields: Fields) -> RscoinMonies:
    """The base monies that have notes. There is at most one for each currency."""
    return RscoinMonies(tuple([RscoinMoney(row.asset) for _, row in read.books.rows(Scheme) if row.mintettes]))


def rscoin_entries(read: Reading, fields: Fields) -> RscoinEntries:
    """The issues and redemptions that no period includes yet, from number ``first`` on."""
    scheme, row = _scheme(read, fields)
    read.scope.require("the issues and redemptions of", [row.central_bank])
    first, decimals, lines = max(fields.integer("first"), row.included), read.decimals(row.asset), []
    for number in range(first, min(first + PAGE, row.entries)):
        entry = read.books.row(NoteEntry, entry_key(scheme, number))
        assert entry is not None, "an entry retired before a period included it"
        lines.append(RscoinEntry(number, entry.is_issue, entry.note, entry.owner, decimals, entry.amount))
    return RscoinEntries(tuple(lines))


def rscoin_redemption(read: Reading, fields: Fields) -> RscoinRedemption:
    """Whether an account could be paid for redeemed notes now.

    Ask before setting a note aside for redemption, because such a note can never be spent again.
    """
    scheme, row = _scheme(read, fields)
    account, amount = fields.binary("account", 32), fields.integer("amount")
    read.scope.require("the redemptions of", [account])
    if account != row.central_bank:
        try:
            require_movable(read.books, read.block, redemption_of(scheme, row, account, amount), has_prior_right=True)
        except Refused as refusal:
            return RscoinRedemption(refusal.reason.title, refusal.rule)
    return RscoinRedemption("", "")


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the periods to close and the schemes to end. There is at most one scheme for each base money."""
    for key, row in read.books.rows(Scheme):
        has_cheat = any(each.key in row.expelled for each in row.mintettes)
        if row.central_bank in accounts and (has_cheat or row.entries > row.included):
            why = "a mintette is expelled" if has_cheat else "issues or redemptions wait for it"
            sentence = f"close RSCoin period {row.period} of {asset_text(row.asset)}: {why}"
            yield TaskLine("open_rscoin_period", key[1:33], row.central_bank, 0, sentence)
        if row.central_bank in accounts and row.ends_ms:
            sentence = f"end RSCoin of {asset_text(row.asset)} once its notes are redeemed, or its notice has run out"
            yield TaskLine("end_rscoin", key[1:33], row.central_bank, row.ends_ms, sentence)


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    is_issue = movement.target_spot.bucket is Bucket.PAID_IN
    cause = BusinessCause.RSCOIN_ISSUE if is_issue else BusinessCause.RSCOIN_REDEMPTION
    return Explanation(cause, subject=movement.spot.reference)


def exposure(read: Reading) -> Iterator[Receivable]:
    """Yield each reserve, which the holders of notes can claim. The ledger does not know who they are."""
    for key, row in read.books.rows(Scheme):
        if read.scope.may_read(row.central_bank, row.asset):
            notes = row.notes_at(row.flow)
            yield Receivable(key[1:33], row.central_bank, row.asset, "conditional", notes, "holders of RSCoin notes")
