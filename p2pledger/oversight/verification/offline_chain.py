"""Builds, checks and executes blocks in memory, with a node's own functions and without consensus, disk or clock.

    stage        function                                                    a node calls it in
    build        check_transactions, Mempool.take_batch, cut, make_batch     ``node/intake.py``
    header       is_proposer_admitted; check_header, as ``walk.py`` does     ``node/proposals.py`` and its engine
    scan         scan_batches, find_batches_fault                            ``node/intake.py``, ``node/proposals.py``
    signatures   verify_batches                                              ``node/intake.py``
    execution    execute_block                                               ``node/node.py``

A chain is its newest block, that block's outcome, and the digests of the batches that it has ordered. These change only
after the last stage has passed, and versions of the state are immutable, so a refusal leaves nothing to undo.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from time import perf_counter
from typing import Self

from p2pledger import core
from p2pledger.engine.directory.applications import Applications, allow_applications
from p2pledger.engine.ledger.capacity import block_limits
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.parameters_in_force import parameters_in_force
from p2pledger.engine.ledger.receipts import Receipt
from p2pledger.engine.ledger.rules_in_force import rules_version_after
from p2pledger.engine.node.batch_makers import BatchMakers
from p2pledger.engine.node.batch_packing import split_into_batches
from p2pledger.engine.node.batches import BadBatch, HeldBatch, make_batch, scan_batches, verify_batches
from p2pledger.engine.node.epochs import Epochs
from p2pledger.engine.node.mempool import CheckedTransactions, Mempool, check_transactions
from p2pledger.engine.node.proposals import find_batches_fault, is_proposer_admitted
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block
from p2pledger.market.holdings import queries
from p2pledger.oversight.verification.headers import check_header
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.chain.versions import RULES_VERSIONS
from p2pledger.primitives.chain.work import cost_tables
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.conversions import convert_buffer, convert_integer
from p2pledger.primitives.errors import InvalidInput, PeerFault, require_type
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import asset_id, genesis_account_id
from p2pledger.primitives.reasons import Reason

_BATCH_FAULTS = {
    "rules_not_in_force": "a batch has an operation that the block's rules version does not know",
    "too_many_batches": "it has more batches than the parameter max_block_batches allows",
    "too_large": "it has more bytes than the parameter block_bytes allows",
    "too_much_work": "it needs more work than the parameter block_work allows",
}


class BadBlock(PeerFault):
    """Raised if a block is not valid on this chain. ``code`` names the rule that it breaks."""

    code = "bad_block"


class BadTransactions(InvalidInput):
    """Raised if some transactions cannot be included in any block.

    ``reasons`` maps each one's index to its reason, and ``code`` is the first reason.
    """

    def __init__(self, reasons: Mapping[int, Reason]) -> None:
        self.reasons = dict(sorted(reasons.items()))
        index, reason = next(iter(self.reasons.items()))
        others = f", and {len(reasons) - 1:,} more" if len(reasons) > 1 else ""
        why = reason.sentence.rstrip(".")
        super().__init__(f"transaction {index} is refused{others}", why=why, code=reason.title)


@dataclass(frozen=True, slots=True)
class FullBlock:
    """A block's canonical bytes and its signed batches in order, as ``Client.block`` and ``Client.batch`` return them.

    ``build_s`` is the time in seconds that ``Chain.build`` took for it.
    """

    block: bytes = field(repr=False)
    batches: Sequence[bytes] = field(default=(), repr=False)
    build_s: float = field(default=0.0, compare=False)


@dataclass(frozen=True, slots=True)
class Timings:
    """The elapsed seconds of each stage.

    ``header_s``: decoding the block and checking its header. ``scan_s``: parsing and hashing the batches, and checking
    their limits. ``signatures_s``: verifying all signatures. ``execution_s``: executing the scheduled tasks and the
    transactions, and computing the state root and the receipts root.
    """

    header_s: float
    scan_s: float
    signatures_s: float
    execution_s: float = 0.0

    @property
    def total_s(self) -> float:
        """The sum of all stages."""
        return self.header_s + self.scan_s + self.signatures_s + self.execution_s


@dataclass(frozen=True, slots=True)
class BlockResult:
    """The result of an executed block. The next header carries its ``state_root`` and ``receipts_root``.

    ``ids`` has 32 bytes for each transaction, and ``codes`` has 4, as in ``Client.block``. ``rules`` names, by a
    transaction's index, the permission, regulatory order or calendar that refused it.
    """

    height: int
    state_root: bytes
    receipts_root: bytes
    ids: bytes = field(repr=False)
    codes: bytes = field(repr=False)
    rules: Mapping[int, str] = field(repr=False)
    timings: Timings = field(compare=False)

    @property
    def count(self) -> int:
        """The number of transactions."""
        return len(self.ids) // 32

    def receipts(self) -> list[Receipt]:
        """Return a receipt for each transaction, in order."""
        return [Receipt.decode(data) for data in core.receipts(self.ids, self.codes)]

    def refused(self) -> dict[int, Reason]:
        """Return why transactions failed, by index. It is empty if all succeeded."""
        if self.codes.count(0) == len(self.codes):
            return {}
        return {index: each.reason for index, each in enumerate(self.receipts()) if not each.succeeded}


class Chain:
    """An in-memory ledger that starts from a genesis, at height 0.

    It validates and executes blocks as a node does, under any engine. It does not check that a block is final, nor
    compare its time with a clock. ``proposer`` is the node key of a Simplex validator, which only ``build`` needs.
    ``application`` is "FILE:CLASS" for a genesis that names one, or a list of its versions.

    One thread at a time may call ``execute``. Give each thread a ``copy``. Raises BadConfiguration for a bad genesis.
    """

    def __init__(self, genesis: Genesis, proposer: Keypair | None = None, *, application: Applications = None) -> None:
        require_type("genesis", genesis, Genesis, "For a genesis.bin, use Genesis.decode(path.read_bytes())")
        allow_applications(genesis, application)
        self.genesis = genesis
        self._proposer = proposer
        self._spec = Chainspec.of(genesis)
        self._epochs = Epochs(genesis)
        self._makers = BatchMakers(genesis, self._epochs)
        self._block, self._outcome = genesis.block, Outcome.of_genesis(genesis_state(genesis))
        self._ordered: set[bytes] = set()

    @property
    def height(self) -> int:
        """The height of the newest block."""
        return self._block.height

    @property
    def time_ms(self) -> int:
        """The time of the newest block, in Unix milliseconds."""
        return self._block.header.time_ms

    @property
    def state_root(self) -> bytes:
        """The hash of the state after the newest block."""
        return self._outcome.state_root

    @property
    def state(self) -> core.Version:
        """The state after the newest block, with its rows and their proofs.

        The object is immutable. The chain still uses it, so do not call its ``release``.
        """
        return self._outcome.version

    def account(self, name: str) -> bytes:
        """Return the account of a member of the genesis. Raises InvalidInput ``unknown_account``."""
        if queries.account_of(self.state, account := genesis_account_id(name)) is None:
            raise InvalidInput(f"there is no account {name!r}", code="unknown_account")
        return account

    def balance(self, account: str | bytes, asset: str) -> int:
        """Return the free holding of a member or an account in an asset such as ``EUR@BANK``, in smallest units.

        Raises InvalidInput ``unknown_account`` or ``unknown_asset``.
        """
        if isinstance(account, str):
            account = self.account(account)
        elif len(account) != 32 or queries.account_of(self.state, account) is None:
            raise InvalidInput(f"there is no account {account.hex()}", code="unknown_account")
        if queries.asset_row(self.state, asset_id(asset)) is None:
            raise InvalidInput(f"there is no asset {asset}", code="unknown_asset")
        return queries.holding_of(self.state, asset_id(asset), account).free

    def copy(self) -> Self:
        """Return an independent chain at the same block. The two share the memory of their unchanged rows."""
        other = copy.copy(self)
        other._ordered = set(self._ordered)
        return other

    def screen(self, transactions: Iterable[bytes]) -> dict[int, Reason]:
        """Return why signed transactions cannot enter a block, by index: their encoding, size, network or signatures.

        All other faults, such as a missing balance, show in the receipts of the block.
        """
        return dict(sorted(self._screened(transactions).reasons.items()))

    def build(self, transactions: Iterable[bytes] = (), *, time_ms: int | None = None) -> FullBlock:
        """Return the next block, with these signed transactions in their order. The chain does not change.

        ``time_ms`` is the block's Unix time; by default ``block_interval_ms`` after the newest block's.

        Raises BadTransactions if ``screen`` refuses any, BadBlock if they exceed a block's capacity, and InvalidInput
        ``no_proposer`` or ``bad_time``.
        """
        transactions = tuple(transactions)  # A generator may sign them, which is not part of the building.
        began_s, parent, proposer = perf_counter(), self._block.header, self._proposer
        validators = self._epochs.validators(self.state, self._epochs.epoch_after(parent.height))
        seat = None if proposer is None else validators.signer_index(proposer.public_key)
        if proposer is None or seat is None or self.genesis.engine != "simplex":
            why = "building needs the simplex engine, and a current validator's node key as the chain's proposer"
            raise InvalidInput("this chain cannot build blocks", why=why, code="no_proposer")
        time_ms = convert_integer(time_ms)
        if time_ms is None:
            time_ms = parent.time_ms + parameters_in_force(self.state).block_interval_ms
        if type(time_ms) is not int or not parent.time_ms < time_ms <= U64_MAX:
            raise InvalidInput(f"time_ms must be an integer above {parent.time_ms}, not {time_ms!r}", code="bad_time")
        batches = self._batches_of(self._screened(transactions), proposer, validators.epoch)
        digests = tuple(batch.digest for batch in batches)
        views = range(parent.view + 1, parent.view + 1 + len(validators))
        header = Header(
            network_id=self.genesis.network_id,
            epoch=validators.epoch,
            view=next(view for view in views if validators.leader(view) == seat),
            height=parent.height + 1,
            parent=parent.id,
            time_ms=time_ms,
            proposer=proposer.public_key,
            batches_root=core.merkle_root(digests),
            parent_state_root=self._outcome.state_root,
            parent_receipts_root=self._outcome.receipts_root,
            validators_hash=validators.hash,
            protocol_version=self._next_rules,
        )
        block = Block(header, digests)
        self._require_fit(block, batches)
        return FullBlock(block.encode(), tuple(batch.data for batch in batches), perf_counter() - began_s)

    def check(self, block: FullBlock) -> Timings:
        """Validate the next block as a validator does before it votes, without executing it. Raises BadBlock."""
        return self._checked(block)[2]

    def execute(self, block: FullBlock) -> BlockResult:
        """Validate and execute the next block, and make it the newest. Raises BadBlock, and then changes nothing.

        A transaction that fails does not make its block invalid: see ``BlockResult.refused``.
        """
        decoded, batches, timings = self._checked(block)
        began_s = perf_counter()
        try:
            outcome = execute_block(self.state, batches, header=decoded.header, spec=self._spec)
        except PeerFault as fault:
            raise self._bad_block(fault.code, str(fault)) from None
        timings = replace(timings, execution_s=perf_counter() - began_s)
        self._block, self._outcome = decoded, outcome
        self._ordered.update(decoded.digests)
        return BlockResult(decoded.height, *outcome.roots, outcome.ids, outcome.codes, dict(outcome.rules), timings)

    @property
    def _next_rules(self) -> int:
        return rules_version_after(self._block.header, self.state, self._spec)

    def _screened(self, transactions: Iterable[bytes]) -> CheckedTransactions:
        genesis, max_work = self.genesis, block_limits(self.state).batch_work
        signed = tuple(transactions)
        first: object = convert_buffer(signed[0]) if signed else b""
        if not isinstance(first, bytes | bytearray | memoryview):  # The core checks the others.
            hint = "Sign the operations, and pass even one transaction in a list"
            raise InvalidInput("transactions must be a list of bytes", hint=hint, code="usage")
        signed = tuple(core.as_rows(signed, "transactions"))
        return check_transactions(signed, genesis.network_id, genesis.parameters, self._next_rules, max_work)

    def _batches_of(self, checked: CheckedTransactions, maker: Keypair, epoch: int) -> list[core.Columns]:
        """Cut the transactions into batches as a node cuts its mempool."""
        if checked.reasons:
            raise BadTransactions(checked.reasons)
        network_id, parameters, limits = self.genesis.network_id, self.genesis.parameters, block_limits(self.state)
        mempool = Mempool(parameters)
        mempool.add_all(0, checked.transactions, checked.signature_counts(), 0)
        pieces: list[list[bytes]] = []
        while len(mempool):
            piece, _ = mempool.take_batch(0)
            if limits.work:
                columns, _ = core.scan_transactions(piece, network_id, limits_of(parameters))
                pieces += [
                    part
                    for part, _ in split_into_batches(piece, (), columns.work(cost_tables(self._next_rules)), limits)
                ]
            else:
                pieces.append(piece)
        numbered = enumerate(pieces, start=len(self._ordered) + 1)
        return [make_batch(piece, network_id, parameters, maker, epoch, sequence) for sequence, piece in numbered]

    def _checked(self, full: FullBlock) -> tuple[Block, list[core.Columns], Timings]:
        require_type("block", full, FullBlock, "Make one with build(transactions)")
        genesis, began_s = self.genesis, perf_counter()
        try:
            block = Block.decode(full.block)
            validators = check_header(genesis, self._spec, self._block, self._outcome, block)
        except PeerFault as fault:
            raise self._bad_block(fault.code, str(fault)) from None
        if (rules := block.header.protocol_version) not in RULES_VERSIONS:
            raise self._bad_block("unknown_rules", f"this release does not support rules version {rules}")
        if not is_proposer_admitted(genesis, block.header.proposer):
            raise self._bad_block("not_admitted", "its miner is not a validator of this network")
        if not self._ordered.isdisjoint(block.digests):
            raise self._bad_block("batch_already_ordered", "one of its batches is already in an earlier block")
        if len(full.batches) != len(block.digests):
            why = f"it names {len(block.digests)} batches, and comes with {len(full.batches)}"
            raise self._bad_block("wrong_batches", why)
        header_s = perf_counter()
        may_make = self._makers.make_authoriser(self.state, validators)
        batches = self._valid(scan_batches(full.batches, genesis.network_id, genesis.parameters, may_make))
        if tuple(batch.digest for batch in batches) != block.digests:
            raise self._bad_block(
                "wrong_batches", "it lists different batches, or the same batches in a different order"
            )
        self._require_fit(block, batches)
        scan_s = perf_counter()
        self._valid(verify_batches(batches))
        return block, batches, Timings(header_s - began_s, scan_s - header_s, perf_counter() - scan_s)

    def _valid(self, results: Sequence[core.Columns | BadBatch]) -> list[core.Columns]:
        for index, result in enumerate(results):
            if isinstance(result, BadBatch):
                raise self._bad_block(result.code, f"batch {index}: {result.sentence}")
        return [result for result in results if not isinstance(result, BadBatch)]

    def _require_fit(self, block: Block, batches: Sequence[core.Columns]) -> None:
        if code := find_batches_fault(block, self.state, [HeldBatch(each.data, each, 0, 0) for each in batches]):
            raise self._bad_block(code, _BATCH_FAULTS[code])

    def _bad_block(self, code: str, why: str) -> BadBlock:
        return BadBlock(f"the block is not valid at height {self.height + 1}", why=why, code=code)
