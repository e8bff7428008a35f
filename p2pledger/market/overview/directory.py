"""Views for client software: the directory of parties, an operation's required signers, and read access."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Party, Table
from p2pledger.market.catalogue import RULES
from p2pledger.market.conditions.parties import Owner, signer_of
from p2pledger.market.holdings.due import Parked
from p2pledger.market.reading.access import PAGE, Reading, operations_of, optional
from p2pledger.market.reading.budget import Pager
from p2pledger.market.reading.readers import is_closed, keepers_of, wants_closed
from p2pledger.market.reading.redaction import Redacted
from p2pledger.market.reading.similar_names import candidate_parties
from p2pledger.market.rule import Refused
from p2pledger.primitives.codec import Fields, encode
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import MAX_PARTY_NAME_BYTES, asset_text, nearest_name
from p2pledger.primitives.responses.directory import Directory, DirectoryLine, KeeperLine, Readers, Signers
from p2pledger.primitives.responses.labels import MAX_LABELS, LabelLine, Labels
from p2pledger.primitives.schema.fields import Blob
from p2pledger.primitives.schema.schemas import ListOf, Operation

IDENTIFIERS: Final = ListOf("identifiers", Blob("identifier", 16, 32), 1, MAX_LABELS)
_MAX_SCANNED_PARTIES: Final = 5_000
_PRIVATE: Final[Mapping[int, Callable[[bytes], bool]]] = {
    **dict.fromkeys((Table.CONTRACTS, Table.REPOS, Table.CREDIT), lambda key: False),
    Parked.table: lambda key: key[0] != Parked.kind,
}


def directory(read: Reading, fields: Fields) -> Directory:
    """Return a page of the parties with their names, and of their registered accounts, sorted by account.

    Only readers with full access see the owners of these accounts; others find their own among their positions.
    """
    after = optional(fields, "after")
    parties, cursor = page_of_parties(read, after, PAGE)
    lines = {key: _party_line(key, party) for key, party in parties}
    if not read.scope.reads_all:
        return Directory(tuple(lines.values()), cursor)
    last = cursor or b"\xff" * 32
    for key, row in read.books.rows(Owner, after=after or None):
        if key > last or len(lines) == 2 * PAGE:
            break
        lines.setdefault(key, DirectoryLine(key, "", (), "", "", row.owner))
    ordered = [lines[key] for key in sorted(lines)][:PAGE]
    return Directory(tuple(ordered), ordered[-1].account if len(ordered) == PAGE else b"")


def page_of_parties(read: Reading, after: bytes, limit: int) -> tuple[list[tuple[bytes, Party]], bytes]:
    """Return up to ``limit`` parties that the reader may list, and the next page's cursor; empty after the last page.

    A page can be short or empty, since it ends after a fixed number of hidden investors.
    """
    pager = Pager(read, max_rows=max(_MAX_SCANNED_PARTIES, limit + 1))
    scanned = pager.rows(unfiltered(read).rows(Party, after=after or None))
    found = list(islice(((key, party) for key, party in scanned if read.scope.lists(key)), limit + 1))
    return found[:limit], found[limit - 1][0] if len(found) > limit else pager.next


def unfiltered(read: Reading) -> Books:
    """Return the state for a caller that bounds its scan of the parties, and then applies ``Reader.lists``."""
    return read.books if read.scope.is_guest else Books(read.version)


def nearest_party(read: Reading, fields: Fields) -> Directory:
    """Return the party that a mistyped name most probably means, if one is found."""
    text = fields.text("name", most=MAX_PARTY_NAME_BYTES)
    candidates = {party.name: (account, party) for account, party in similar_parties(read, text)}
    name = nearest_name(text, candidates)
    return Directory(() if name is None else (_party_line(*candidates[name]),), b"")


def similar_parties(read: Reading, text: str) -> Iterator[tuple[bytes, Party]]:
    """Yield the parties with which to compare an unknown name, as far as the reader may list them."""
    for account in candidate_parties(unfiltered(read), text).values():
        if read.scope.lists(account) and (party := read.books.row(Party, account)):
            yield account, party


def _party_line(account: bytes, party: Party) -> DirectoryLine:
    return DirectoryLine(account, party.name, party.roles, party.lei, party.country, account)


def labels(read: Reading, fields: Fields) -> Labels:
    """Return the names of accounts and securities as people read them, such as a sub-account's broker and customer."""
    return Labels(tuple(label_lines(read, IDENTIFIERS.read(fields))))


def label_lines(read: Reading, identifiers: Iterable[bytes]) -> Iterator[LabelLine]:
    for each in identifiers:
        label = plain = ""
        if len(each) == 32:
            label, plain = read.labels.account(each), read.name(each)
        elif len(each) == 16 and read.books.asset(each):
            label, plain = read.labels.asset(each), asset_text(each)
        if label != plain:
            yield LabelLine(each, label)


def signers(read: Reading, fields: Fields) -> Signers:
    """Return the accounts that must sign the given operations, omitting those that cannot be determined yet.

    In a closed network, the sides of a contract, repo, limit or parked task are named only to one of them.
    """
    accounts: dict[bytes, None] = {}
    for operation in operations_of(fields):
        found = _must_sign(read.known, operation)
        if not read.scope.reads_all:
            public = _must_sign(Books(Redacted(read.scope.known(read.version), _PRIVATE)), operation)
            given = encode(operation.values())  # Anybody can name itself in an operation.
            if not read.scope.may_read_any([each for each in found if each not in given] or (*found, *public)):
                found = public
        accounts.update(dict.fromkeys(found))
    return Signers(tuple(accounts))


def _must_sign(books: Books, operation: Operation) -> tuple[bytes, ...]:
    try:
        return tuple(signer_of(books, each) for each in RULES[type(operation)].must_sign(books, operation))
    except Refused:
        return ()
    except InvalidInput as error:  # It would stop the node; other errors only fail the query.
        raise RuntimeError("a ledger rule failed unexpectedly") from error


def readers(read: Reading, fields: Fields) -> Readers:
    """Return whether the network is open or closed, the register keepers' votes on that, and the reader's access."""
    keepers = [KeeperLine(each, read.name(each), wants_closed(read.books, each)) for each in keepers_of(read.books)]
    return Readers(is_closed(read.books), tuple(keepers), read.scope.all_because)
