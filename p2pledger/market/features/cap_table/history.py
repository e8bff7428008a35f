"""Applies any event of a journal, and imports the history that a company had before it came onto the ledger.

Imported events write certificates and grants, but move no units, so the issuer can take nothing from anybody with them.
Once the company is live they are refused. The ledger checks that certificates and options add up; it does not validate
past limits and vesting.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, assert_never

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.certificates import Journal, apply_certificates, class_of, make_room, serial_of
from p2pledger.market.conditions.instruments import circulating
from p2pledger.market.features.cap_table import classes, grants, leavers, records
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, require_account, require_asset
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market import cap_table as operations
from p2pledger.primitives.market import cap_table_events as events
from p2pledger.primitives.market.cap_table import ImportHistory, IssueImported
from p2pledger.primitives.market.cap_table_events import MAX_CERTIFICATES, Event, decode_event, extend_history_hash
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

MAX_SERIAL: Final = 10**15
"""The highest serial number of an imported label. The ledger's own labels continue from the highest imported one."""


def apply_event(journal: Journal, event: Event, *, is_unissued: bool = False) -> Event:
    """Write an event to the rows, or refuse. Return it as the journal keeps it."""
    match event:
        case events.Company():
            journal.put(replace(journal.row, name=event.name, has_uncounted_rights=event.has_uncounted_rights))
        case events.Certificates():
            apply_certificates(journal, event, is_unissued=is_unissued)
        case events.Split():
            classes.apply_split(journal, event)
            records.follow_split(journal.books, event)
        case events.GrantSplit():
            grants.apply_grant_split(journal, event)
        case operations.SetShareClass():
            classes.apply_class(journal, event)
        case operations.SetOptionPool():
            classes.apply_pool(journal, event)
        case operations.GrantOptions():
            return grants.apply_grant(journal, event)
        case operations.RecordVesting():
            grants.apply_vesting(journal, event)
        case operations.ExerciseOptions():
            grants.apply_exercise(journal, event)
        case operations.CancelOptions():
            grants.apply_cancellation(journal, event)
        case operations.RecordLeaver():
            leavers.apply_leaver(journal, event)
        case operations.AddRecord():
            return records.apply_record(journal, event)
        case operations.VestRecord():
            records.apply_vesting(journal, event)
        case operations.EndRecord():
            records.apply_ending(journal, event)
        case _:
            assert_never(event)
    return event


def _require_importable(journal: Journal, event: Event) -> None:
    books = journal.books
    if isinstance(event, events.Certificates):
        for each in event.issued:
            require_account(books, each.holder)
            if serial_of(each.label) >= MAX_SERIAL:
                raise Refused(Reason.BAD_HISTORY, "the number in a label is too large")
        if not all(map(records.MONEY.fullmatch, (event.price, *(each.price for each in event.issued)))):
            raise Refused(Reason.BAD_HISTORY, "a price is no amount and currency")
    elif isinstance(event, operations.GrantOptions):
        grants.require_new_grant(journal, event)
    elif isinstance(event, operations.AddRecord):
        require_account(books, event.holder)
    elif isinstance(event, operations.SetShareClass) and class_of(books, event.asset) is None:
        if circulating(books, event.asset):
            raise Refused(Reason.BAD_HISTORY, f"{asset_text(event.asset)} has holders already")
    elif isinstance(event, events.Company):
        if not re.fullmatch("[0-9]{4}-[01][0-9]-[0-3][0-9] [A-Z]{2}", f"{event.formed} {event.country}"):
            raise Refused(Reason.BAD_HISTORY, "the date or country of formation")


class ImportHistoryRule:
    """Appends past entries to a company's journal.

    who may     the company, until it is live
    signed by   company
    needs       the next entry number; dates in order and not after today; classes without holders on the ledger;
                existing accounts; events that add up
    changes     the journal, and the classes, pools, grants and certificates of its events
    refuses     not_permitted, bad_history, unknown_account, unknown_asset, and the refusals of each event
    """

    def must_sign(self, books: Books, operation: ImportHistory) -> Iterator[bytes]:
        yield operation.company

    def execute(self, books: Books, operation: ImportHistory, block: BlockContext) -> None:
        permissions.require(books, block, operation.company, operation.code)
        row = Journal.today(books, block, operation.company).row
        if row.is_live:
            raise Refused(Reason.BAD_HISTORY, "the company is live")
        if operation.first != row.entries + 1:
            raise Refused(Reason.BAD_HISTORY, f"the next entry is {row.entries + 1}")
        for asset in row.classes:
            require_asset(books, asset)  # No history changes a class during a reorganisation.
        for entry in operation.entries:
            journal = Journal(books, operation.company, entry.day, block.time_ms)
            if not max(journal.row.last_day, 1) <= entry.day <= block.time_ms // DAY_MS:
                raise Refused(Reason.BAD_HISTORY, "a date is out of order, or in the future")
            try:
                event = decode_event(entry.event)
            except PeerFault:
                raise Refused(Reason.BAD_HISTORY, "an event is malformed") from None
            if event.min_rules_version() > block.rules_version:
                raise Refused(Reason.BAD_HISTORY, "an event is malformed")
            _require_importable(journal, event)
            if isinstance(event, operations.SetShareClass):
                permissions.require(books, block, operation.company, event.code, asset=event.asset)
            journal.append(apply_event(journal, event, is_unissued=True), is_imported=True)
            row = journal.row
            journal.put(replace(row, imported=row.entries, digest=extend_history_hash(row.digest, entry)))


class IssueImportedRule:
    """Makes a company live, and issues imported shares.

    who may     the company
    signed by   company
    needs       an imported history; for each holding, unissued shares and permission to issue them; a holding of more
                than 64 certificates comes alone
    changes     the company is live; the shares are created in the holders' accounts; certificates beyond 64 are
                consolidated
    refuses     not_permitted, bad_history, no_share_class, overflow, the guards
    """

    def must_sign(self, books: Books, operation: IssueImported) -> Iterator[bytes]:
        yield operation.company

    def execute(self, books: Books, operation: IssueImported, block: BlockContext) -> None:
        permissions.require(books, block, operation.company, operation.code)
        journal = Journal.today(books, block, operation.company)
        if not journal.row.imported:
            raise Refused(Reason.BAD_HISTORY, "nothing has been imported")
        journal.put(replace(journal.row, is_live=True))
        for each in operation.holdings:
            journal.share_class(each.asset)
            row = journal.holder(each.asset, each.holder)
            if not row.unissued:
                raise Refused(Reason.BAD_HISTORY, "a holding has no unissued shares")
            if len(row.certificates) > MAX_CERTIFICATES and operation.holdings[1:]:
                raise Refused(Reason.BAD_HISTORY, f"a holding of over {MAX_CERTIFICATES} certificates comes alone")
            permissions.require(books, block, journal.company, Issue.code, asset=each.asset, amount=row.unissued)
            journal.put_holder(each.asset, each.holder, replace(row, unissued=0))
            make_room(journal, each.asset, each.holder, 0)
            route = None, FREE_SPOT, each.holder, FREE_SPOT
            move(books, block, Movement(each.asset, *route, row.unissued, Cause.CREATION, operation.code))
