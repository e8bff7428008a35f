"""Views of instructions: details, lists, settlement forecasts and a venue's report."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import chain, islice, product
from typing import Final

from p2pledger.engine.ledger import queries
from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.orders import orders_over
from p2pledger.market.conditions.parties import signer_of
from p2pledger.market.conditions.venues import Venue
from p2pledger.market.features.settlement.credit.usage import committed_to
from p2pledger.market.features.settlement.indexes import (
    OPEN_INSTRUCTIONS,
    OUTCOME_COUNTS,
    OUTCOMES,
    PARTICIPATIONS,
    REFERENCES,
    has_outcome_counts,
    outcome_of,
    reference_subject,
)
from p2pledger.market.features.settlement.legs.charges import charges_of
from p2pledger.market.features.settlement.legs.fees import digest_for, visible_added_charges, visible_legs
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    LegRow,
    Matched,
    Moment,
    Processing,
    affirmation_key,
    legs_of,
    participants_of,
    principal_of,
    require_instruction,
)
from p2pledger.market.features.settlement.settling.forecast import simulate_settlement
from p2pledger.market.features.settlement.timing.closures import foreseen
from p2pledger.market.features.settlement.views.break_pairing import MAX_PAIRED, MAX_PAIRED_IN_LOOKUP, Counterparts
from p2pledger.market.features.settlement.views.reasons import Standing
from p2pledger.market.features.settlement.views.shortfalls import short_of_legs
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.access import PAGE, NoView, Reading, optional
from p2pledger.market.reading.budget import Pager
from p2pledger.market.reading.indexes import count_of
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import Fields, encode
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.responses.charges import InstructionCharges
from p2pledger.primitives.responses.views import (
    Forecast,
    InstructionLine,
    InstructionList,
    InstructionReasons,
    InstructionStatement,
    LegLine,
    MomentLine,
    ParticipantLine,
    ReasonLine,
    ReasonList,
    VenueAsset,
    VenueReport,
)

_MAX_SEARCHED_TRADES: Final = 2_000
"""The limit on a sub-account's open trades that are searched for a side that reveals its broker."""
_MAX_SEARCHED: Final = 10_000
"""The limit on instructions that are scanned for one page in a closed network, unless the reader names its own
party.
"""


def instruction_line(identifier: bytes, row: InstructionRow, code: str) -> InstructionLine:
    return InstructionLine(
        identifier,
        row.by,
        row.counterparty,
        row.reference,
        row.processing.name.lower(),
        row.matched.name.lower(),
        row.settlement.name.lower(),
        code,
        row.rule,
        row.settle_day,
        row.due_ms,
    )


def signers_of_sides(books: Books, row: InstructionRow) -> dict[bytes, bytes]:
    """Map the senders of an instruction and of its pair to their signers.

    A broker that signs a side for a customer's sub-account is known to the other firm. The customer is not.
    """
    pair = books.row(InstructionRow, row.pair) if row.pair else None
    return {side.by: signer_of(books, side.by) for side in (row, pair) if side}


def with_brokers(read: Reading, line: InstructionLine) -> InstructionLine:
    """Return a line with the signing broker in place of a sub-account whose owner a closed network hides."""
    if read.scope.reads_all:
        return line
    signers = signers_of_sides(read.books, require_instruction(read.books, line.id))
    hidden = {sender: firm for sender, firm in signers.items() if firm != sender and not read.owner_name(sender)}
    by, counterparty = (hidden.get(each, each) for each in (line.by, line.counterparty))
    return replace(line, by=by, counterparty=counterparty)


def sending_broker(read: Reading, account: bytes) -> bytes:
    """Return the broker that ``with_brokers`` puts in an account's place in some open trade; empty if there is none."""
    broker = signer_of(read.books, account)
    if broker == account or read.owner_name(account):
        return b""
    trades = islice(read.indexed(OPEN_INSTRUCTIONS, {account}), _MAX_SEARCHED_TRADES)
    is_known = any(account in signers_of_sides(read.books, row) and concerns(read, key, row) for key, row in trades)
    return broker if is_known else b""


def instruction(read: Reading, fields: Fields) -> InstructionStatement:
    """The details of one instruction, with the reason code as its sender sees it."""
    identifier = fields.binary("instruction", 32)
    row = require_visible(read, identifier)
    return _reported(read, identifier, row, Standing(read, identifier, row, Counterparts(read, MAX_PAIRED_IN_LOOKUP)))


def instruction_reasons(read: Reading, fields: Fields) -> InstructionReasons:
    """The details of one instruction, with an explanation of its status and each side's reason code."""
    identifier = fields.binary("instruction", 32)
    row = require_visible(read, identifier)
    standing = Standing(read, identifier, row)
    is_due = row.is_open and not row.is_locked and row.matched is Matched.MATCHED
    trade = principal_of(read.books, identifier)
    short = short_of_legs(read, standing.legs, committed_to(read.books, *trade)) if is_due else ()
    return InstructionReasons(_reported(read, identifier, row, standing), standing.sentence, standing.sides(), short)


def instruction_charges(read: Reading, fields: Fields) -> InstructionCharges:
    """Which legs of an instruction are charges, and all charges of its trade."""
    scope, books, identifier = read.scope, read.books, fields.binary("instruction", 32)
    legs = visible_legs(scope, books, identifier, require_visible(read, identifier))
    trade = principal_of(books, identifier)
    return InstructionCharges(
        tuple(position for position, leg in enumerate(legs) if leg.is_charge),
        leg_lines(read, charges_of(visible_legs(scope, books, *trade))),
        leg_lines(read, visible_added_charges(scope, books, *trade)),
    )


def leg_lines(read: Reading, legs: Iterable[LegRow]) -> tuple[LegLine, ...]:
    return tuple(LegLine(leg.giver, leg.taker, leg.asset, read.decimals(leg.asset), leg.amount) for leg in legs)


def _reported(read: Reading, identifier: bytes, row: InstructionRow, standing: Standing) -> InstructionStatement:
    legs = visible_legs(read.scope, read.books, identifier, row)
    principal = identifier if row.is_principal else row.pair
    participants = list(participants_of(read.books, principal))
    moments: tuple[tuple[str, Moment], ...] = (
        ("entry", row.entry), ("irrevocable", row.irrevocable), ("final", row.final),
    )  # fmt: skip
    orders = {
        order: None for leg in legs for account in (leg.giver, leg.taker)
        for order in orders_over(read.books, leg.asset, account) if not read.scope.hides_customer(account, leg.asset)
    }  # fmt: skip
    return InstructionStatement(
        instruction_line(identifier, row, standing.code(row.by)),
        row.origin.name.lower(),
        row.calendar,
        row.trade_day,
        row.pair,
        row.deadline_ms,
        row.rules_version,
        tuple(MomentLine(name, moment.height, moment.time_ms) for name, moment in moments),
        tuple(
            ParticipantLine(
                account, read.owner_name(account), affirmation.affirmed, affirmation.held, affirmation.cancels
            )
            for account, affirmation in participants
        ),
        tuple(orders),
        row.leg_count,
        row.legs_digest if len(legs) == row.legs_there else _digest_to_affirm(read, principal),
        leg_lines(read, legs),
    )


def _digest_to_affirm(read: Reading, principal: bytes) -> bytes:
    """Return the digest of legs to show a reader from whom fees are hidden. It is all zeros unless the reader can
    affirm.
    """
    row = require_instruction(read.books, principal)
    if row.is_open and row.processing is Processing.ACCEPTED:
        for account, affirmation in participants_of(read.books, principal):
            if (row.conflict or not affirmation.affirmed) and read.scope.may_read(account):
                is_hidden = read.block.has(Gate.AFFIRM_WITHOUT_FEES)
                return digest_for(read.books, principal, row, account) if is_hidden else row.legs_digest
    return bytes(32)


def forecast(read: Reading, fields: Fields) -> Forecast:
    """The result that an instruction would have at its next settlement attempt, not before its date and not in the
    past.
    """
    identifier = fields.binary("instruction", 32)
    row = require_visible(read, identifier)
    principal = row if row.is_principal else require_visible(read, row.pair)
    is_tried = principal.due_kind in (DueKind.SETTLE, DueKind.RECYCLE)
    time_ms = max(read.block.time_ms + 1, principal.due_ms if is_tried else 0)
    found = simulate_settlement(
        read.version,
        identifier,
        read.block.spec,
        height=read.block.height + 1,
        time_ms=time_ms,
        rules_version=read.block.rules_version,
    )
    return Forecast(identifier, row.is_locked, found.time_ms, int(found.reason), found.rule)


def require_visible(read: Reading, identifier: bytes) -> InstructionRow:
    """Return an instruction's row, or refuse with ``unknown_instruction`` or ``not_entitled``."""
    row = read.books.row(InstructionRow, identifier)
    if row is None:
        raise NoView("unknown_instruction", f"there is no instruction {identifier.hex()}")
    if not concerns(read, identifier, row):
        raise read.scope.refusal(f"instruction {identifier.hex()[:8]}")
    return foreseen(read.books, row)


def concerns(read: Reading, identifier: bytes, row: InstructionRow) -> bool:
    """Return whether the reader may see a trade: as a participant, or as a reader of a holding that it moves."""
    scope, books = read.scope, read.books
    if scope.may_read_any(filter(None, (row.by, row.counterparty))):
        return True
    if scope.may_read_any(account for account, _ in participants_of(books, identifier)):
        return True
    return any(scope.may_read_any((leg.giver, leg.taker), leg.asset) for leg in legs_of(books, identifier))


def instructions(read: Reading, fields: Fields) -> InstructionList:
    """A page of instructions by identifier, after ``after``: all, or those in which a party takes part."""
    party, after = optional(fields, "party"), optional(fields, "after")
    found = _listed(read, party, b"", "", after, fields.integer("limit", most=PAGE))
    return InstructionList(tuple(each.line for each in found.lines), found.next)


def instruction_list(read: Reading, fields: Fields) -> ReasonList:
    """A page of instructions with explanations of their status, optionally filtered by party, sender and reference."""
    party, by, reference = optional(fields, "party"), optional(fields, "by"), fields.text("reference", most=35)
    after, limit = optional(fields, "after"), fields.integer("limit", most=PAGE)
    return _listed(read, party, by, reference, after, limit)


def _listed(read: Reading, party: bytes, by: bytes, reference: str, after: bytes, limit: int) -> ReasonList:
    """Return a page of instructions, with reason codes as the party sees them, or else as their senders do."""
    accounts, makers = read.with_managed(read.accounts(party) if party else ()), set(read.accounts(by) if by else ())
    lines: list[ReasonLine] = []
    counterparts = Counterparts(read, MAX_PAIRED_IN_LOOKUP if reference else MAX_PAIRED)
    pager, rows = _candidates(read, accounts or makers, reference, after)
    for key, row in rows:
        if (reference and reference not in (row.reference, row.own_reference)) or (by and row.by not in makers):
            continue
        if (party and not _takes_part(read.books, key, row, accounts)) or not concerns(read, key, row):
            continue
        if len(lines) == limit:
            return ReasonList(tuple(lines), lines[-1].line.id if lines else b"")
        row = foreseen(read.books, row)
        standing = Standing(read, key, row, counterparts)
        side = _side_of(read.books, key, row, accounts) if len(accounts) > 1 else party
        lines.append(ReasonLine(instruction_line(key, row, standing.code(side or row.by)), standing.sentence))
    return ReasonList(tuple(lines), pager.next)


def _candidates(
    read: Reading, accounts: set[bytes], reference: str, after: bytes
) -> tuple[Pager, Iterable[tuple[bytes, InstructionRow]]]:
    """Return a pager and candidate instructions, in identifier order, for the caller to filter.

    They include every instruction that has this reference and a participant among the accounts.
    """
    pager, books = Pager(read), read.books
    if reference and read.has_indexes:
        return pager, pager.rows(read.indexed(REFERENCES, {reference_subject(reference)}, after))
    if reference:
        stored, wanted = queries.rows(read.version, InstructionRow.table, after=after or None), encode(reference)
        return pager, ((key, InstructionRow.decode(data)) for key, data in pager.rows(stored) if wanted in data)
    is_entitled = all(map(read.scope.may_read, accounts)) if accounts else read.scope.reads_all
    if is_entitled and accounts and read.has_indexes:
        return pager, pager.rows(read.candidates(PARTICIPATIONS, InstructionRow, accounts, after))
    if not is_entitled:  # The end of a page must not depend on how many trades another party has.
        pager = Pager(read, max_rows=_MAX_SEARCHED)
    return pager, pager.rows(books.rows(InstructionRow, after=after or None))


def _side_of(books: Books, identifier: bytes, row: InstructionRow, accounts: set[bytes]) -> bytes:
    """Return the first of these accounts that takes part. A sub-account has its own side, apart from its parties."""
    sides = chain((row.by, row.counterparty), (account for account, _ in participants_of(books, identifier)))
    return next((account for account in sides if account in accounts), b"")


def _takes_part(books: Books, identifier: bytes, row: InstructionRow, accounts: set[bytes]) -> bool:
    if row.by in accounts or row.counterparty in accounts:
        return True
    if len(accounts) > row.participants:
        return any(account in accounts for account, _ in participants_of(books, identifier))
    return any(books.row(AffirmationRow, affirmation_key(identifier, account)) is not None for account in accounts)


def venue_report(read: Reading, fields: Fields) -> VenueReport:
    """The outcomes of a venue's instructions. ``after`` and ``limit`` page the lines; the counts cover all."""
    venue, after = fields.binary("venue", 32), optional(fields, "after")
    limit = fields.integer("limit", most=PAGE)
    accounts, counts = set(read.accounts_for("the trades of", venue)), dict.fromkeys(OUTCOMES, 0)
    page: list[tuple[bytes, InstructionRow]] = []
    if read.has_indexes:
        uncounted = {account for account in accounts if not has_outcome_counts(read.books, account)}
        for account, (number, outcome) in product(accounts - uncounted, enumerate(OUTCOMES)):
            counts[outcome] += count_of(read.books, OUTCOME_COUNTS, account + bytes((number,)))
        for _, row in read.candidates(PARTICIPATIONS, InstructionRow, uncounted):
            counts[OUTCOMES[outcome_of(row)]] += row.by in uncounted
        rows = read.candidates(PARTICIPATIONS, InstructionRow, accounts, after)
        page += islice((each for each in rows if each[1].by in accounts), limit)
    else:
        for key, row in read.books.rows(InstructionRow):
            if row.by in accounts:
                counts[OUTCOMES[outcome_of(row)]] += 1
                if key > after and len(page) < limit:
                    page.append((key, row))
    counterparts = Counterparts(read)
    lines = [
        instruction_line(key, foreseen(read.books, row), Standing(read, key, row, counterparts).code(venue))
        for key, row in page
    ]
    assets = tuple(VenueAsset(key[:16], row.on) for key, row in read.books.rows(Venue) if key[16:] in accounts)
    return VenueReport(venue, read.name(venue), assets, **counts, lines=tuple(lines))
