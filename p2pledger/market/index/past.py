"""Answers the market's views for any past block, from a node's index.

The index process uses it to answer clients. Any other local process may use it to read the same index.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Final

from p2pledger import core
from p2pledger.engine.application import NotEntitled
from p2pledger.engine.directory.applications import allow_installed
from p2pledger.engine.directory.config import INDEX_FOLDER, SNAPSHOTS_FOLDER, load_genesis, load_keypair
from p2pledger.engine.ledger.books import Readable
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.finality import ValidatorSetProof
from p2pledger.engine.ledger.rules_in_force import rules_version_after
from p2pledger.engine.server.state_store import StateStore
from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.market.conditions.parties import SubAccount, accounts_of
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.features.retention.views import MAY_HAVE_RETIRED
from p2pledger.market.features.settlement.rows import participants_of, require_instruction
from p2pledger.market.features.settlement.views.instruction_views import concerns, instruction
from p2pledger.market.index import programs
from p2pledger.market.index.application_events import find_event_height
from p2pledger.market.index.executions import settled_fills
from p2pledger.market.index.identifiers import past_identifiers
from p2pledger.market.index.reader import IndexReader
from p2pledger.market.index.retired import instructions_named, last_height_of_view, repos_beginning, trade_day_at
from p2pledger.market.index.shares import frozen_shares, share_history
from p2pledger.market.index.tape import book_bars, book_trades
from p2pledger.market.overview import views
from p2pledger.market.overview.identifiers import arguments_of
from p2pledger.market.reading.access import NoView, Reading, optional
from p2pledger.market.reading.days import calendar_of, close_of
from p2pledger.market.reading.readers import Reader
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.codec import Fields, Value, decode_trusted
from p2pledger.primitives.responses.application_reads import EVENT_HEIGHT_VIEW
from p2pledger.primitives.responses.executions import BookBars, BookTrades
from p2pledger.primitives.responses.history import INDEX_FALLBACK_CODES, UNKNOWN_TRADING_ORDER, Moment
from p2pledger.primitives.responses.identifiers import MAX_MATCHES, Identifiers
from p2pledger.primitives.responses.packing import pack
from p2pledger.primitives.responses.storage import Pruned
from p2pledger.primitives.responses.views import InstructionLine, InstructionList, Settled
from p2pledger.primitives.text.dates import day_of_text

_NO_KEY: Final = bytes(32)
"""The placeholder key of a reader that has none."""
_MAX_LINES: Final = 100
_MAX_CANDIDATES: Final = 2_000
"""The maximum number of instructions examined for one reference, the newest first."""
_LAST_DAY: Final = day_of_text("9999-12-31")


class NotKept(Exception):
    """Raised for a height that the index does not have. ``height`` is the nearest one that it has."""

    def __init__(self, height: int, sentence: str) -> None:
        super().__init__(sentence)
        self.height = height


class Past:
    """Reads a node's past states through its index.

    ``newest`` returns the newest state if the caller has it in memory; otherwise the index supplies it.

    The newest state decides access, whatever height is asked for.
    """

    def __init__(
        self,
        genesis: Genesis,
        node_key: bytes,
        finals: FinalBlockReader,
        index: IndexReader,
        newest: Callable[[], Readable] | None = None,
    ) -> None:
        self.genesis, self.finals, self.index = genesis, finals, index
        self.node_key = node_key
        self.needed_height = 0
        """The height below which the index may lack a withdrawal that must be in effect by now."""
        self._spec = Chainspec.of(genesis)
        self._newest = newest or (lambda: index.at(index.height))

    @classmethod
    def beside(cls, directory: Path) -> Past:
        """Open a node's index from another process. Raises StorageFailed ``no_index`` if the directory has none."""
        genesis, key = load_genesis(directory), load_keypair(directory).public_key
        allow_installed(directory, genesis)
        index = IndexReader(directory / INDEX_FOLDER, genesis.network_id)
        try:
            return cls(genesis, key, FinalBlockReader(directory, genesis.network_id, key), index)
        except BaseException:
            index.close()
            raise

    @classmethod
    def wait_beside(cls, directory: Path, within_s: float) -> Past:
        """Open a node's index from another process, waiting up to ``within_s`` for a new node to create it."""
        until_s = time.monotonic() + within_s
        while True:
            try:
                return cls.beside(directory)
            except StorageFailed as error:
                if error.code != "no_index" or time.monotonic() > until_s:
                    raise
            time.sleep(0.1)

    def catch_up(self, within_s: float) -> int:
        """Wait up to ``within_s`` for the index to reach the node's current final height, and return that height."""
        final, until_s = self.finals.newest_durable_height(), time.monotonic() + within_s
        while self.index.height < final and time.monotonic() < until_s:
            time.sleep(0.02)
        return final

    def close(self) -> None:
        self.index.close()
        self.finals.close()

    @property
    def directory(self) -> Path:
        """The node's directory."""
        return self.index.path.parent.parent

    @property
    def first_height(self) -> int:
        """The height of the oldest block whose transactions can be read. The state before it is available too."""
        return max(self.finals.first_height(), self.index.base + 1)

    def require_state(self, height: int) -> None:
        """Raise Pruned unless the index has the state after this height, and all later history."""
        # Blocks of a migrated index have their headers in the block store only.
        first = max(self.index.base + 1, min(self.finals.first_height(), self.index.marked_from + 1))
        if height + 1 < first:
            raise Pruned(f"the history up to height {first - 1}", first)

    def header(self, height: int) -> Header:
        """Return a final block's header, even if the node has pruned it. Raises Pruned if the index lacks it too."""
        if stored := self.index.header(height):
            return Header.of(decode_trusted(stored[0], what="header"))
        return (Block.decode(self.finals.block(height)) if height else self.genesis.block).header

    def replay_base(self, height: int) -> tuple[int, bytes, core.Version]:
        """Return the height, block and state from which re-execution can reach a height.

        Raises Pruned if there is none.
        """
        anchor = self.finals.anchor_height()
        if not anchor:
            return 0, self.genesis.block.id, StateStore.temporary(self.directory).adopt(genesis_state(self.genesis))
        if height < anchor:
            raise Pruned("the state needed to replay these blocks", anchor + 1)
        snapshots = Snapshots(self.directory / SNAPSHOTS_FOLDER, network_id=self.genesis.network_id)
        snapshot = snapshots.check(snapshots.path_of(anchor))
        return anchor, snapshot.block_id, StateStore.temporary(self.directory).load_snapshot(snapshot)

    def turns(self) -> list[ValidatorSetProof]:
        """Return the validator-set proofs that the node has recorded, from epoch 2 on."""
        return [ValidatorSetProof.decode(data) for data in self.finals.validator_proofs()]

    def height_at(self, time_ms: int) -> int:
        """Return the height of the last block at or before this time. Raises NotKept if all blocks are later."""
        height = self.index.height_at(time_ms)
        if height < 0:
            raise NotKept(0, "that time is before the network's first block (height 0)")
        return height

    def moment(self, kind: str, number: int, register: bytes = b"", *, final: int) -> Moment:
        """Return the block for ``number``, whose ``kind`` is ``height``, ``time`` (in ms) or ``day`` (of a register).

        A day stands for its end. A moment after the newest block gives that block, and a moment before the first block
        gives the first. Raises NotKept if the right block is final but not indexed yet, since an earlier block would be
        a wrong answer. ``final`` is the node's final height when the query arrived.
        """
        index, newest = self.index, self.index.height
        asked_ms, calendar = 0 if kind == "height" else number, ""
        if kind == "day":
            row = calendar_of(self._newest(), register)
            asked_ms, calendar = close_of(row, min(number, _LAST_DAY)), row.name
        height = min(newest, number if kind == "height" else max(0, index.height_at(asked_ms)))
        self.require_state(max(height, 0))
        if height == newest < final:
            if kind == "height":
                is_above = number > newest
            elif self.finals.newest_height() > newest:
                is_above = asked_ms >= self.header(newest + 1).time_ms
            else:  # The next block is still in the record log.
                is_above = asked_ms >= (index.time_at(newest) or 0)
            if is_above:
                raise NotKept(
                    newest, f"that block is not indexed yet: the index has reached height {newest} of {final}"
                )
        return Moment(height, index.block_at(height) or b"", index.time_at(height) or 0, asked_ms, calendar)

    def reader(self, key: bytes = _NO_KEY, session: str = "") -> Reader:
        """Return the read permissions of a client, given its key and the name of its session."""
        is_outdated = self.needed_height > 0 and self.index.height < self.needed_height
        return Reader(self._newest(), key, session, self.node_key, is_outdated=is_outdated, genesis=self.genesis)

    def block_context(self, height: int) -> BlockContext:
        """Return the context of a view at a height. Raises NotKept if the index has not reached that height."""
        newest = self.index.height
        if not 0 <= height <= newest:
            raise NotKept(max(0, newest), f"height {height} is not in the index, whose newest height is {newest}")
        self.require_state(height)
        if height < newest:  # Views use the rules of the next block.
            rules = self.header(height + 1).protocol_version
            time_ms = self.index.time_at(height) or 0
        else:
            header = self.header(height)
            rules, time_ms = rules_version_after(header, self.index.at(height), self._spec), header.time_ms
        return BlockContext(height, time_ms, self._spec, rules)

    def view(
        self, name: str, arguments: tuple[Value, ...], *, height: int, key: bytes = _NO_KEY, session: str = ""
    ) -> bytes:
        """Return the encoded response of a view (``overview/views.py``) for the state after the block at a height.

        A record that has retired by then is read from the last state that had it. Raises NotKept, or a view's NoView or
        PeerFault.
        """
        return self.view_at(name, arguments, height, self.reader(key, session))[1]

    def view_at(self, name: str, arguments: tuple[Value, ...], height: int, scope: Reader) -> tuple[int, bytes]:
        """Return the height of the state that answered a view, and the encoded response.

        That height is below ``height`` if the record had been retired by then.
        """
        if name == "retired_instructions":
            fields = Fields(arguments, what=f"view {name}", count=3)
            text, party, by = fields.text("text", most=63), optional(fields, "party"), optional(fields, "by")
            return height, pack(InstructionList(self.retired_instructions(text, height, scope, party, by), b""))
        if name == "past_identifiers":
            kind, digits = arguments_of(Fields(arguments, what=f"view {name}", count=2))

            def read_at(at: int) -> Reading:
                return Reading(self.index.at(at), self.block_context(at), scope.key, scope)

            matches = past_identifiers(
                self.index, self.finals, read_at, kind, digits, self.block_context(height).height
            )
            return height, pack(Identifiers(tuple(islice(matches, MAX_MATCHES))))

        if name in ("book_trades", "book_bars", "settled_fills"):
            return height, pack(self._of_executions(name, arguments, height, scope))

        if name == "share_history":
            read = Reading(self.index.at(newest := self.index.height), self.block_context(newest), scope.key, scope)
            return height, pack(share_history(self.index, read, Fields(arguments, what=f"view {name}", count=4)))

        if name == "frozen_shares":
            read = Reading(self.index.at(height), self.block_context(height), scope.key, scope)
            return height, pack(frozen_shares(read, Fields(arguments, what=f"view {name}", count=2)))

        if name == EVENT_HEIGHT_VIEW:
            read = Reading(self.index.at(height), self.block_context(height), scope.key, scope)
            number = Fields(arguments, what=f"view {name}", count=1).integer("number", least=1)
            return height, pack(find_event_height(self.index, read, number))

        if name in programs.VIEWS:
            count, of_runs = programs.VIEWS[name]
            read = Reading(self.index.at(height), self.block_context(height), scope.key, scope)
            try:
                return height, pack(of_runs(self.index, read, Fields(arguments, what=f"view {name}", count=count)))
            except NotEntitled as refusal:
                raise NoView("not_entitled", str(refusal)) from None

        def respond(state: Readable, at: int = height) -> bytes:
            return views.view(state, self.block_context(at), scope.key, name, arguments, scope)

        try:
            return height, respond(self.index.at(height))
        except NoView as refusal:
            start = arguments[0] if refusal.code == "unknown_repo" else None
            if isinstance(start, bytes) and len(start) < 32 and (found := self._retired_repo(start, height, scope)):
                return found
            last = self.last_height(refusal, height, respond)
        return last, respond(self.index.at(last), last)

    def _of_executions(
        self, name: str, arguments: tuple[Value, ...], height: int, scope: Reader
    ) -> BookTrades | BookBars | Settled:
        read, what = Reading(self.index.at(height), self.block_context(height), scope.key, scope), f"view {name}"
        if name == "book_trades":
            return book_trades(self.index, read, Fields(arguments, what=what, count=3))
        if name == "book_bars":
            return book_bars(self.index, read, Fields(arguments, what=what, count=4))
        fields = Fields(arguments, what=what, count=2)
        return settled_fills(self.index, read, fields.integer("height"), fields.integer("skip"))

    def _retired_repo(self, start: bytes, height: int, scope: Reader) -> tuple[int, bytes] | None:
        """Return (height, encoded ``repo`` view) of the readable retired repo with this identifier prefix, or None."""
        found = []
        for identifier in repos_beginning(self.index, start, height):
            with suppress(NoView, NotEntitled):
                found.append(self.view_at("repo", (identifier,), height, scope))
        if found[1:]:
            raise NoView("ambiguous", f"the identifiers of several repos begin with {start.hex()}: give more digits")
        return found[0] if found else None

    def last_height(self, refusal: NoView, height: int, respond: Callable[[Readable], object]) -> int:
        """Return the last height at which a retired record existed, after a view has failed to find it.

        If no such record was retired, raise the view's ``refusal``.
        """
        if refusal.code not in INDEX_FALLBACK_CODES:
            raise refusal
        if (last := last_height_of_view(self.index, height, respond)) is not None:
            return last
        sentence, base = refusal.sentence.removesuffix(MAY_HAVE_RETIRED), self.index.base
        if refusal.code == UNKNOWN_TRADING_ORDER:
            sentence = "there is no such trading order"
            sentence += f", or it ended at or before height {base}, where this index begins" if base else ""
        elif base and sentence != refusal.sentence:
            sentence += f". It may have been retired at or before height {base}, where this index begins"
        raise NoView(refusal.code, sentence)

    def retired_instructions(
        self, text: str, height: int, scope: Reader, party: bytes = b"", by: bytes = b""
    ) -> tuple[InstructionLine, ...]:
        """Return up to 100 instructions that have retired by a height, with this reference or these first digits.

        ``party`` and ``by`` select as in the view ``instruction_list``.
        """
        return tuple(line for line, _ in self.retired_with_heights(text, height, scope, party, by))

    def retired_with_heights(
        self, text: str, height: int, scope: Reader, party: bytes = b"", by: bytes = b""
    ) -> list[tuple[InstructionLine, int]]:
        """Return the lines of ``retired_instructions``, each paired with a height.

        The height is the instruction's last one if a later instruction reuses its identifier, and otherwise 0.
        """
        self.block_context(height)
        lines: list[tuple[InstructionLine, int]] = []
        for key, last in islice(instructions_named(self.index, text, height), _MAX_CANDIDATES):
            read = Reading(self.index.at(last), self.block_context(last), scope.key, scope)
            row = require_instruction(read.books, key)
            if last == height or not concerns(read, key, row):
                continue
            sides = {row.by, row.counterparty, *(account for account, _ in participants_of(read.books, key))}
            sub_accounts = [read.books.row(SubAccount, SubAccount.key(x)) for x in sides if party and x]
            for each in filter(None, sub_accounts):
                if scope.looks_through(each.omnibus):
                    sides.add(each.omnibus)
                if scope.looks_through(each.omnibus, customer=each.customer):
                    sides.add(each.customer)
            if (not by or row.by in (by, *accounts_of(read.known, by))) and (
                not party or sides & {party, *accounts_of(read.known, party)}
            ):
                line = instruction(read, Fields((key,), what="instruction", count=1)).line
                lines.append((line, 0 if trade_day_at(self.index, key, height) == row.trade_day else last))
                if len(lines) == _MAX_LINES:
                    break
        return lines
