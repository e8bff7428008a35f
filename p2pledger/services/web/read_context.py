"""The read context of one request (``ReadContext``): its height, its reader and its deadline.

Handlers read all state through it. The state at a height never changes, so a response is consistent however long it
takes. Access follows ``market/reading/readers.py`` at the newest state: a reader who has lost a right has also
lost it for earlier heights.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from copy import copy
from difflib import get_close_matches
from functools import partial
from math import inf
from typing import Any, Final

from p2pledger.engine.application import NotEntitled
from p2pledger.engine.directory.config import ServerConfig
from p2pledger.engine.ledger.books import Readable
from p2pledger.engine.ledger.tables import Asset, Party
from p2pledger.market.conditions.markets import MarketRow
from p2pledger.market.conditions.parties import Owner
from p2pledger.market.features.retention.views import explained
from p2pledger.market.index.past import Past
from p2pledger.market.index.unsettled import hindered_tasks
from p2pledger.market.overview.directory import label_lines
from p2pledger.market.overview.views import response_of
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.rule import BlockContext
from p2pledger.oversight.reports.bulk_state import BulkState
from p2pledger.oversight.reports.known_names import names_of
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.codec import Value
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.notation.parser import parse_field
from p2pledger.primitives.responses.pages import merge_pages
from p2pledger.primitives.schema.fields import Account, AssetName, Field

ANSWER_S: Final = 10.0
"""The time limit of a request."""
MAX_OWNERS: Final = 100_000
NO_KEY: Final = bytes(32)
"""The key of an anonymous reader."""


class TooLong(P2PLedgerError):
    """The request exceeds its time limit or row budget."""

    code = "too_long"


class _Limited:
    """A state that can be read until a deadline, and for at most ``max_rows`` rows. Then it raises ``TooLong``."""

    is_metered = True

    def __init__(self, state: BulkState, until_s: float, max_rows: float = inf) -> None:
        self._state, self._until_s, self._rows_left = state, until_s, max_rows

    def _look(self) -> BulkState:
        if self._rows_left <= 0 or time.monotonic() > self._until_s:
            hint = "Ask for less: a smaller page, one account instead of all"
            raise TooLong("the request exceeds its time limit", hint=hint)
        return self._state

    def read_ahead(self, table: int, prefixes: Sequence[bytes]) -> None:
        self._look().read_ahead(table, prefixes)

    def get(self, table: int, key: bytes) -> bytes | None:
        value = self._look().get(table, key)
        self._rows_left -= 1
        return value

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1_000
    ) -> list[tuple[bytes, bytes]]:
        page = self._look().scan(table, prefix, after, limit)
        self._rows_left -= len(page) or 1
        return page


class ReadContext:
    """A request's read context. ``config`` is the node's. ``key`` and ``session``: the reader's public key and name."""

    def __init__(
        self, past: Past, height: int, *, until_s: float, config: ServerConfig, key: bytes = NO_KEY, session: str = ""
    ) -> None:
        self.past, self.height, self._until_s = past, height, until_s
        self.node, self.directory = config.name, config.directory
        self.block_id = past.index.block_at(height) or b""
        self.scope = past.reader(key, session)
        self.read = self.reading(height)
        self.time_ms = self.read.block.time_ms
        self.names = names_of(self.read.books, self.past.genesis.engine)
        self._called: dict[bytes, str] = {}
        self._owners: dict[bytes, str] = {}
        self._labels: dict[bytes, str] = {}

    @property
    def is_late(self) -> bool:
        """Whether half of the time limit has passed. A search should then end its page."""
        return time.monotonic() > self._until_s - ANSWER_S / 2

    def reading(self, height: int) -> Reading:
        """Return a ``Reading`` of the state at another height, for the same reader and deadline."""
        return self._reading(self.past.block_context(height), self._until_s)

    def _reading(self, block: BlockContext, until_s: float, max_rows: float = inf) -> Reading:
        state = _Limited(BulkState(self.past.index, block.height), until_s, max_rows)
        read = Reading(state, block, self.scope.key, self.scope)
        read.hindered_tasks = partial(hindered_tasks, self.past.index, block.height)
        return read

    def at(self, height: int) -> ReadContext:
        """Return this context at another height. Names stay those of the request's height."""
        other = copy(self)
        other.read = self.reading(height)
        other.height, other.time_ms = height, other.read.block.time_ms
        return other

    def limited(self, max_rows: int) -> ReadContext:
        """Return this context with a row budget. Reading raises ``TooLong`` once that is spent, or ``is_late``."""
        other = copy(self)
        other.read = self._reading(self.read.block, self._until_s - ANSWER_S / 2, max_rows)
        return other

    def own_accounts(self) -> tuple[set[bytes] | None, bool]:
        """Return the accounts of the token's party and those in its custody, and whether that set is complete.

        The set is None if the reader may read everything. No index lists accounts by custodian, so only the first
        ``MAX_OWNERS`` registered accounts are searched.
        """
        if self.scope.reads_all:
            return None, True
        found, is_complete = set[bytes](), True
        for party in self.scope.parties():
            with suppress(NoView):  # It did not exist yet at this height.
                found.update(self.read.accounts(party))
            try:
                for account, _ in self.limited(MAX_OWNERS).read.rows_with(Owner, party):
                    found.add(account)
            except TooLong:
                is_complete = False
        return set(filter(self.scope.may_read, found)), is_complete

    def block(self, height: int) -> Block:
        return Block.decode(self.past.finals.block(height)) if height else self.past.genesis.block

    # --- names and decimals ------------------------------------------------------------------------------------------

    def called(self, account: bytes) -> str:
        if account not in self._called:
            books = self.read.books
            row = books.asset(account) if len(account) == 16 else books.row(Party, account)
            self._called[account] = self._market_of(account) if row is None else row.name
        return self._called[account]

    def _market_of(self, reference: bytes) -> str:
        """Return the name of the market whose cover or paid-in units a reference denotes, or "".

        Such a reference begins with the market's zero-padded name.
        """
        row = self.read.books.row(MarketRow, MarketRow.key(reference[:16]))
        return row.name if row and reference in (row.cover_spot.reference, row.pay_in_spot.reference) else ""

    def owner_name(self, account: bytes) -> str:
        if account not in self._owners:
            self._owners[account] = self.read.owner_name(account)
        return self._owners[account]

    def sub_account_label(self, account: bytes) -> str:
        if account not in self._labels:
            self._labels[account] = self.read.labels.sub_account(account)
        return self._labels[account]

    def labels(self, identifiers: Iterable[bytes]) -> dict[bytes, str]:
        """Return the labels of these accounts and assets, where they say more than a party's name or a code."""
        return {line.id: line.label for line in label_lines(self.read, set(identifiers))}

    def decimals(self, asset: bytes) -> int:
        return self.read.decimals(asset)

    # --- parameters --------------------------------------------------------------------------------------------------

    def value(self, field: Field, text: str) -> Any:
        """Parse the text of a field. InvalidInput suggests a correction."""
        if isinstance(field, Account) and (found := self.sub_accounts_named(text)):
            if len(found) > 1:
                hint = f"Give one of {', '.join(each.hex() for each in found)}"
                raise InvalidInput(f"{text[:80]!r} names several sub-accounts", hint=hint, code="ambiguous")
            return found[0]
        try:
            return parse_field(field, text, self.names)
        except InvalidInput as error:
            if isinstance(field, AssetName):  # A wrong check digit, or an ISIN without its register.
                error.hint = self._near_asset(text) or error.hint
            elif isinstance(field, Account) and text.count("/") == 1 and "?" not in error.hint:
                error.hint = "BROKER/CUSTOMER names a sub-account only to readers who may know its customer"
            raise

    def sub_accounts_named(self, text: str) -> list[bytes]:
        """Return the sub-accounts that are called ``BROKER/CUSTOMER``, if the reader may know their customer."""
        if text.count("/") != 1 or self.names.find_account(text):
            return []
        broker, customer = map(self.names.find_account, text.split("/"))
        return [line.id for line in self.view("sub_accounts", broker, customer).lines] if broker and customer else []

    def require(self, what: str, account: bytes, asset: bytes = b"") -> None:
        """Raise InvalidInput ``not_entitled`` unless the account is readable.

        ``what`` is a phrase such as ``the events of``.
        """
        with refusals():
            self.scope.require(what, [account], asset or None)

    def has(self, view: str, identifier: bytes) -> bool:
        """Return whether a view has a response for this identifier."""
        try:
            self.view(view, identifier)
        except InvalidInput:
            return False
        return True

    def validator(self, key: bytes) -> str:
        """Return the name of a node, or the start of its key if it has none."""
        return self.names.nodes.get(key) or key.hex()[:16]

    def asset(self, asset: bytes) -> Asset:
        """Return an asset. Raises InvalidInput ``unknown_asset`` if it does not exist at this height."""
        row = self.read.books.asset(asset)
        if row is None:
            near = self._near_asset(asset_text(asset))
            raise InvalidInput(f"there is no asset {asset_text(asset)}", hint=near, code="unknown_asset")
        return row

    def _near_asset(self, text: str) -> str:
        return self.near(text[:80], (asset_text(key) for key, _ in self.read.books.rows(Asset)))

    def near(self, name: str, known: Iterator[str]) -> str:
        """Return a suggestion of the nearest known names; empty if none is near."""
        folded = {one.casefold(): one for one in known}
        found = get_close_matches(name.casefold(), folded, n=3, cutoff=0.6)
        return f"Did you mean {' or '.join(folded[one] for one in found)}?" if found else ""

    # --- views -------------------------------------------------------------------------------------------------------

    def view(self, name: str, *arguments: Value) -> Any:
        """Return the response of a view. InvalidInput with the view's code if it refuses."""
        return self.view_at(name, *arguments)[1]

    def visible(self, name: str, *arguments: Value) -> Any:
        """Like ``view``, but return None if the reader is not entitled to the response."""
        try:
            return self.view(name, *arguments)
        except InvalidInput as error:
            if error.code != "not_entitled":
                raise
        return None

    def view_at(self, name: str, *arguments: Value) -> tuple[int, Any]:
        """Like ``view``, but also return the height of the state that was read.

        For a retired record, that is the last height at which the record was in the state.
        """

        def respond(read: Reading) -> Any:
            return response_of(read, name, arguments)

        def watched(state: Readable) -> Any:
            return respond(Reading(state, self.read.block, self.scope.key, self.scope))

        with refusals():
            try:
                return self.height, respond(self.read)
            except NoView as refusal:
                last = self.past.last_height(explained(refusal, self.read.books, ()), self.height, watched)
            return last, respond(self.reading(last))

    def whole[T](self, kind: type[T], name: str, *arguments: Value) -> T:
        """Read all pages of a view, and join them into one response of type ``kind``."""
        pages = [self.view(name, *arguments, b"")]
        while pages[-1].next:
            pages.append(self.view(name, *arguments, pages[-1].next))
        return merge_pages(kind, pages)


@contextmanager
def refusals() -> Iterator[None]:
    """Turn the refusals of views and readers into InvalidInput."""
    try:
        yield
    except NoView as refusal:
        raise InvalidInput(str(refusal), code=refusal.code) from None
    except NotEntitled as refusal:
        raise InvalidInput(str(refusal), code="not_entitled") from None
    except PeerFault as fault:
        raise InvalidInput(str(fault), code="bad_arguments") from None
