"""Compares two stores of one network: where their final chains diverge, who signed twice, and what is affected.

Either store may come from the other party to a dispute. So both chains are checked and executed again (``walk.py``),
and a signer is named only by evidence that the ledger would accept. Signing on both branches is no evidence by itself:
an honest validator may do that in different views, when others lie to it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain, product
from operator import attrgetter
from pathlib import Path

from p2pledger.engine.ledger import queries
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.elections.pos import stake_of
from p2pledger.engine.ledger.tables import Holding, Native, Table
from p2pledger.engine.node.epochs import Epochs
from p2pledger.engine.server.store.store_copies import readable_store_directory
from p2pledger.engine.storage.store import Store
from p2pledger.market.conditions.parties import party_named
from p2pledger.market.features.settlement.rows import InstructionRow, Settlement
from p2pledger.oversight.verification.walk import Step, closing_of, walk
from p2pledger.primitives.chain.evidence import Equivocator, check_evidence, confirmed_heights, sealed_header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.votes import Certificate, Vote
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.amounts import amount_text


@dataclass(frozen=True, slots=True)
class Branch:
    """One store's final blocks after the fork. ``first_block`` identifies the branch."""

    store: str
    first_block: bytes
    height: int
    is_certified: bool
    """Whether a quorum has certified the branch's last block as final. Only Simplex has such certificates."""
    goes_on: bool = False
    """Whether the network should continue on this branch by the fork rule. It is always false under pow."""
    stake: int = 0
    """Under proof of stake, the stake that the branch's block producers had at the fork.

    Producers that later moved to the other branch are not counted.
    """


@dataclass(frozen=True, slots=True)
class DoubleSigner:
    """A node that signed two conflicting messages.

    ``first`` and ``second`` are those messages, encoded as evidence for the operation ``report``.
    """

    key: bytes
    name: str
    kind: str
    epoch: int
    view: int
    first: bytes
    second: bytes


@dataclass(frozen=True, slots=True)
class TradeLine:
    """A transaction or an instruction that took effect on one branch only, and what became of it on each."""

    what: str
    id: bytes
    reference: str
    outcomes: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class HoldingLine:
    """An account's holding of an asset at the end of each branch, free and locked together."""

    account: bytes
    name: str
    asset: str
    amounts: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Divergence:
    """The comparison of two stores, which share their blocks up to ``common_height``.

    Without a fork, the other fields are empty.
    """

    common_height: int
    branches: tuple[Branch, ...] = ()
    double_signers: tuple[DoubleSigner, ...] = ()
    trades: tuple[TradeLine, ...] = ()
    holdings: tuple[HoldingLine, ...] = ()


@dataclass(slots=True)
class _Side:
    """The data collected about one branch."""

    branch: Branch
    last: Step
    codes: dict[bytes, int]
    statements: dict[tuple[object, ...], list[bytes]]
    """The signed messages, grouped by signer and view, slot or height. Only those in one group can conflict."""
    slots: dict[bytes, tuple[int, int]]
    """The first and last slot in which each stake made a block."""
    books: Books = field(init=False)

    def __post_init__(self) -> None:
        self.books = Books(self.last.after.version)


def compare_stores(genesis: Genesis, one: Path, other: Path) -> Divergence:
    """Compare two stores. Raises PeerFault naming an invalid one, or InvalidInput ``pruned`` if the fork is pruned."""
    paths = one, other
    with ExitStack() as stack:
        stores = []
        for path in paths:
            folder = stack.enter_context(readable_store_directory(path, "p2pledger network fork"))
            store = Store.open_read_only(
                folder, network_id=genesis.network_id, node_key=None, name="p2pledger network fork"
            )
            stores.append(stack.enter_context(store))
        walks = [_steps(genesis, store, path) for store, path in zip(stores, paths, strict=True)]
        lower_height = min(store.load().height for store in stores)
        common_height, rivals = _first_rivals(*walks)
        if not rivals and common_height == lower_height:
            return Divergence(common_height)
        if len({step.block.header.parent for step in rivals}) != 1:
            hint = "Use the store of an archive node from each side"
            raise InvalidInput("a store is pruned too far to find where the chains diverge", hint=hint, code="pruned")
        sides = [_side(genesis, *parts) for parts in zip(paths, stores, rivals, walks, strict=True)]
    for side, other_side in sides, sides[::-1]:
        side.branch = replace(side.branch, stake=_stake(side, other_side, rivals[0]))
    chosen = _chosen(genesis.engine, sides)
    return Divergence(
        rivals[0].block.height - 1,
        tuple(replace(side.branch, goes_on=side is chosen) for side in sides),
        _double_signers(genesis, *sides),
        (*_transactions(sides), *_instructions(sides)),
        (*_holdings(sides), *_native_money(sides)),
    )


def _steps(genesis: Genesis, store: Store, path: Path) -> Iterator[Step]:
    try:
        yield from walk(genesis, store)
    except PeerFault as fault:
        raise PeerFault(f"{path}: {fault}", code=fault.code) from None


def _first_rivals(ours: Iterator[Step], theirs: Iterator[Step]) -> tuple[int, tuple[Step, ...]]:
    """Return the last height at which two chains have the same block, and their first two differing blocks, if any."""
    common_height = 0
    one, other = next(ours, None), next(theirs, None)
    while one is not None and other is not None:
        if one.block.height < other.block.height:  # A pruned store begins higher up.
            one = next(ours, None)
        elif other.block.height < one.block.height:
            other = next(theirs, None)
        elif one.block.id != other.block.id:
            return common_height, (one, other)
        else:
            common_height = one.block.height
            one, other = next(ours, None), next(theirs, None)
    return common_height, ()


def _side(genesis: Genesis, path: Path, store: Store, first: Step, rest: Iterable[Step]) -> _Side:
    codes: dict[bytes, int] = {}
    statements: dict[tuple[object, ...], list[bytes]] = {}
    slots: dict[bytes, tuple[int, int]] = {}
    certificates = [Certificate.decode(record.data) for record in store.load().certificates]
    for step in chain([first], rest):
        outcome, header = step.after, step.block.header
        for index in range(len(outcome)):
            identifier = outcome.ids[32 * index : 32 * index + 32]
            code = int.from_bytes(outcome.codes[4 * index : 4 * index + 2], "big")
            if identifier not in codes or not code:  # A later copy says only that it is a duplicate.
                codes[identifier] = code
        if step.certificate is not None:
            certificates.append(step.certificate)
        if genesis.engine == "pos":
            slots[header.proof] = slots.get(header.proof, (header.view,))[0], header.view
        if genesis.engine in ("dpos", "poa"):
            statement = sealed_header(step.block)
            heights = [("height", height) for height in confirmed_heights(header)]
            for occasion in ("slot", header.view), *heights:
                statements.setdefault((header.proposer, *occasion), []).append(statement)
    for one in sorted(set(certificates), key=lambda one: (one.epoch, one.view, one.kind)):
        for signer, signature in one.signatures:
            vote = Vote(one.epoch, one.view, one.kind, one.block, signer, signature)
            statements.setdefault((signer, one.epoch, one.view), []).append(vote.encode())
    is_certified = step.certificate is not None or closing_of(genesis, store, step) is not None
    branch = Branch(str(path), first.block.id, step.block.height, is_certified)
    return _Side(branch, step, codes, statements, slots)


def _stake(side: _Side, other: _Side, first: Step) -> int:
    """Return the stake behind a branch, read at the fork so that money staked again does not count twice."""
    return sum(
        row.amount
        for name, (_, last_slot) in side.slots.items()
        if name not in other.slots or other.slots[name][0] <= last_slot
        if (row := stake_of(first.before.version, name))
    )


def _chosen(engine: str, sides: list[_Side]) -> _Side | None:
    """Return the branch that continues, by the fork rule of docs/operating/forks.md; None if that is undecided."""
    by_id = sorted(sides, key=lambda side: side.branch.first_block)
    if engine == "simplex":
        # Anybody can write blocks without a certificate into a store.
        certified = [side for side in by_id if side.branch.is_certified]
        return max(certified, key=attrgetter("last.block.header.epoch", "last.block.header.view"), default=None)
    return (
        None if engine == "pow" else max(by_id, key=attrgetter("branch.stake" if engine == "pos" else "branch.height"))
    )


def _double_signers(genesis: Genesis, one: _Side, other: _Side) -> tuple[DoubleSigner, ...]:
    validators_of = partial(Epochs(genesis).validators, one.last.after.version)
    found: dict[bytes, DoubleSigner] = {}
    for occasion, statements in one.statements.items():
        for first, second in product(statements, other.statements.get(occasion, ())):
            culprit = check_evidence(first, second, genesis.network_id, validators_of)
            if isinstance(culprit, Equivocator) and culprit.key not in found:
                key, kind = culprit.key, culprit.kind.name.lower()
                name = next((seat.name for seat in validators_of(culprit.epoch).members if seat.key == key), "")
                found[key] = DoubleSigner(key, name, kind, culprit.epoch, culprit.view, first, second)
    return tuple(sorted(found.values(), key=lambda signer: (signer.name, signer.key)))


def _transactions(sides: list[_Side]) -> Iterator[TradeLine]:
    for identifier in sides[0].codes | sides[1].codes:
        codes = [side.codes.get(identifier) for side in sides]
        if codes.count(0) == 1:
            outcomes = tuple("absent" if code is None else Reason(code).title for code in codes)
            yield TradeLine("transaction", identifier, "", outcomes)


def _instructions(sides: list[_Side]) -> Iterator[TradeLine]:
    """Yield the instructions that settled on one branch only. Scheduled tasks settle them without a transaction."""
    for key in _differing(sides, Table.INSTRUCTIONS):
        rows = [side.books.row(InstructionRow, key) for side in sides]
        settled = [row for row in rows if row is not None and row.settlement is Settlement.SETTLED]
        if len(settled) == 1 and settled[0].is_principal:
            outcomes = tuple(
                "absent" if row is None else "settled" if row in settled else "not settled" for row in rows
            )
            yield TradeLine("instruction", key, settled[0].reference, outcomes)


def _holdings(sides: list[_Side]) -> Iterator[HoldingLine]:
    for key in _differing(sides, Table.HOLDINGS):
        asset, account = key[:16], key[16:]
        totals = [(side.books.row(Holding, key) or Holding()).total for side in sides]
        if totals[0] != totals[1]:
            holding_side = sides[0 if totals[0] else 1].books
            defined, party = holding_side.asset(asset), party_named(holding_side, account)
            assert defined is not None, "whatever is held is defined"
            amounts = tuple(amount_text(total, defined.decimals) for total in totals)
            yield HoldingLine(account, "" if party is None else party.name, asset_text(asset), amounts)


def _native_money(sides: list[_Side]) -> Iterator[HoldingLine]:
    for account in _differing(sides, Table.NATIVE):
        free = [(side.books.row(Native, account) or Native()).free for side in sides]
        if free[0] != free[1]:
            party = party_named(sides[0 if free[0] else 1].books, account)
            amounts = tuple(amount_text(each, 0) for each in free)
            yield HoldingLine(account, "" if party is None else party.name, "free native money", amounts)


def _differing(sides: list[_Side], table: Table) -> list[bytes]:
    """Return the keys of a table whose rows differ between the ends of the two branches."""
    ends = [side.last.after.version for side in sides]
    return sorted(
        {
            key
            for end, other in (ends, ends[::-1])
            for key, row in queries.rows(end, table)
            if other.get(table, key) != row
        }
    )
