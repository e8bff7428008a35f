"""Links: moving an instrument's units between registers while conserving their total.

Each depository writes only to its own register. A *standing link*, signed by both depositories, allows movements of one
instrument in one direction, with a limit and an expiry. Under it an owner *crosses* units without further depository
signatures: they leave its holding in one register and arrive in the other, optionally in the same transaction as their
sale. Without a link neither depository can write to the other's register.

    LINKS      (from, to, instrument)  the terms, and the cumulative units crossed
    FLOWS      asset                   a register's inflow and outflow over all links (written by ``market/move.py``)
    CROSSINGS  id                      one crossing: out of one register and into exactly one other

A link's *limit* caps the net position in the other register: units crossed less units returned over the opposite link.
It never applies to units returning home.

``check_registers`` verifies from the rows alone that each register balances (opening + issued - redeemed + in - out),
and that each outflow has exactly one inflow.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from fractions import Fraction
from itertools import chain
from types import MappingProxyType
from typing import Annotated, Any, ClassVar, Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.queries import rows
from p2pledger.engine.ledger.tables import Flow, Holding, PartRow, Table, TableRow, asset_of, register_of
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.instruments import holds_until, is_mirror
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.reorganisations import changes_since
from p2pledger.market.conditions.retired import require_not_retired
from p2pledger.market.conditions.shared_payments import require_may_cross
from p2pledger.market.features.accounts.conservation import Finding
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.holdings.queries import assets
from p2pledger.market.move import move
from p2pledger.market.reading.indexes import request_indexing
from p2pledger.market.rule import BlockContext, Refused, Rule, require_amount, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.links import AgreeLink, Cross, EndLink
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.names import is_valid_isin
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation, since


@dataclass(frozen=True, slots=True)
class Link(TableRow):
    """The terms on which one instrument may move from one register to another, in one direction.

    ``crossed`` counts all units that have ever crossed, also under earlier terms. ``until_ms`` is the expiry, or 0 for
    none. An ended link is kept, because its units may still be in the other register.
    """

    table: ClassVar[Table] = Table.LINKS

    limit: int
    until_ms: int
    is_open: bool
    crossed: int = 0
    crossed_before: Annotated[int, since(5)] = 0
    restated: Annotated[int, since(5)] = 0
    """The total that had crossed by the source's last split (``crossed_before``), in today's units."""

    @property
    def used(self) -> int:
        """The total that has crossed, in today's units."""
        return self.restated + self.crossed - self.crossed_before


@dataclass(frozen=True, slots=True)
class Crossing(TableRow):
    """One transfer of an account's units from one register to another."""

    table: ClassVar[Table] = Table.CROSSINGS

    account: bytes
    source: bytes
    target: bytes
    amount: int
    height: int
    time_ms: int


@dataclass(frozen=True, slots=True)
class RetiredCrossings(PartRow):
    """The sum of the retired crossings between two registers, keyed by source and target asset."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 73

    amount: int


def link_key(source: bytes, target: bytes, instrument: bytes) -> bytes:
    """Return a link's key. The links from one register sort together."""
    return source + target + instrument


def _text(register: bytes) -> str:
    return register.rstrip(b"\0").decode("ascii", "replace")


def _depository(books: Books, register: bytes) -> bytes:
    row = books.register(register)
    if row is None:
        raise Refused(Reason.UNKNOWN_REGISTER)
    return row.depository


class AgreeLinkRule:
    """Lets units of an instrument move from one register to another, or changes the terms.

    who may     the depositories of the two registers, together
    signed by   the depository of source, then that of target
    needs       two registers; an ISIN; a limit; a future expiry, or none
    changes     the link has these terms; earlier transfers still count against its limit
    refuses     (unknown_register), zero_amount, no_link (if both registers are the same), bad_isin, wrong_time,
                not_permitted
    """

    def must_sign(self, books: Books, operation: AgreeLink) -> Iterator[bytes]:
        yield _depository(books, operation.source)
        yield _depository(books, operation.target)

    def execute(self, books: Books, operation: AgreeLink, block: BlockContext) -> None:
        source, target, instrument = operation.source, operation.target, operation.instrument
        require_amount(operation.limit)
        if source == target:
            raise Refused(Reason.NO_LINK, "a link joins two registers")
        # Money has no ISIN: it reaches other banks by payments, through reserves.
        if not is_valid_isin(instrument.decode("ascii", "replace")):
            raise Refused(Reason.BAD_ISIN)
        if not holds_until(operation.until_ms, block.time_ms):
            raise Refused(Reason.WRONG_TIME, "a link ends at a moment to come")
        for register in (source, target):
            actor = _depository(books, register)
            permissions.require(books, block, actor, operation.code, register=register, amount=operation.limit)
        key = link_key(source, target, instrument)
        books.asset(instrument + source)  # The limit is in its units, so its register must be open.
        present = books.row(Link, key) or Link(0, 0, False)
        books.put(Link, key, replace(present, limit=operation.limit, until_ms=operation.until_ms, is_open=True))
        request_indexing(books, block, Link.table)


class EndLinkRule:
    """Closes a link to new transfers. Units in the other register stay there, and can return by a link in the opposite
    direction.

    who may     the depository of either register, alone
    signed by   depository
    needs       an active link
    changes     the link accepts no more transfers
    refuses     (unknown_register), not_permitted, expelled, no_link
    """

    def must_sign(self, books: Books, operation: EndLink) -> Iterator[bytes]:
        yield operation.depository

    def execute(self, books: Books, operation: EndLink, block: BlockContext) -> None:
        source, target, depository = operation.source, operation.target, operation.depository
        own = target if _depository(books, target) == depository else source
        _depository(books, source)
        permissions.require(books, block, depository, operation.code, register=own)
        if block.has(Gate.EXPELLED_KEEPERS_YIELD):  # The link may be its holders' only way to another register.
            require_unexpelled(books, [depository])
        key = link_key(source, target, operation.instrument)
        present = books.row(Link, key)
        if present is None or not present.is_open:
            raise Refused(Reason.NO_LINK, _link_text(source, target))
        books.put(Link, key, replace(present, is_open=False))


class CrossRule:
    """Moves free units of an account to the same account in another register.

    who may     the owner, under a standing link for this instrument and direction
    signed by   account
    needs       the asset in both registers, with the same precision, issuer, splits and spin-offs, and a mirror in
                neither; an active link with room under its limit; enough free units
    changes     the free units move between the registers; the outgoing total of one and the incoming total of the other
                increase; the transfer is recorded
    refuses     zero_amount, unknown_asset, no_link, is_mirror, above_link_limit, identifier_used, not_permitted,
                insufficient_free, overflow, the guards of both assets
    """

    def must_sign(self, books: Books, operation: Cross) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: Cross, block: BlockContext) -> None:
        account, asset, target, amount = operation.account, operation.asset, operation.target, operation.amount
        require_amount(amount)
        here, there = require_asset(books, asset), require_asset(books, target)
        source_register, target_register, instrument = register_of(asset), operation.register, asset[:12]
        key = link_key(source_register, target_register, instrument)
        link = books.row(Link, key)
        if link is None or not link.is_open or not holds_until(link.until_ms, block.time_ms):
            raise Refused(Reason.NO_LINK, _link_text(source_register, target_register))
        if (here.kind, here.decimals) != (there.kind, there.decimals):
            raise Refused(Reason.NO_LINK, "the registers count in different units")
        if _unit_of(books, asset) != _unit_of(books, target):
            raise Refused(Reason.NO_LINK, "a reorganisation has reached only one of the registers")
        if holder_of(books, here.issuer) != holder_of(books, there.issuer):
            # Otherwise the issuer in one register could create units of another issuer's instrument in the other.
            raise Refused(Reason.NO_LINK, "the registers name different issuers")
        if is_mirror(books, asset) or is_mirror(books, target):
            raise Refused(Reason.IS_MIRROR, f"a mirror of {asset[:12].decode('ascii', 'replace')}")
        require_may_cross(books, block, asset)
        back = books.row(Link, link_key(target_register, source_register, instrument))
        came_back = 0 if back is None else back.used
        if link.crossed + amount > U64_MAX or link.used + amount > link.limit + came_back:
            raise Refused(Reason.ABOVE_LINK_LIMIT, _link_text(source_register, target_register))
        if books.row(Crossing, operation.id) is not None:
            raise Refused(Reason.IDENTIFIER_USED)
        require_not_retired(books, operation.id)
        for kept in (asset, target):
            permissions.require(books, block, account, operation.code, asset=kept, amount=amount)
        code = operation.code
        move(books, block, Movement(asset, account, FREE_SPOT, None, FREE_SPOT, amount, Cause.DEPARTURE, code))
        move(books, block, Movement(target, None, FREE_SPOT, account, FREE_SPOT, amount, Cause.ARRIVAL, code))
        books.put(Link, key, replace(link, crossed=link.crossed + amount))
        crossing = Crossing(account, asset, target, amount, block.height, block.time_ms)
        books.put(Crossing, operation.id, crossing)


def _unit_of(books: Books, asset: bytes) -> tuple[Fraction, Counter[bytes]]:
    """Return the cumulative split ratio of an asset in its register, and the instruments spun off from it."""
    size, spun_off = Fraction(1), Counter[bytes]()
    for change in changes_since(books, asset):
        if change.is_rescaling:
            size *= change.kept
        elif change.terms.kind is ReorganisationKind.SPIN_OFF:
            spun_off.update(part.asset[:12] for part in change.parts)
    return size, spun_off


def _link_text(source: bytes, target: bytes) -> str:
    return f"link {_text(source)} to {_text(target)}"


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {AgreeLink: AgreeLinkRule(), EndLink: EndLinkRule(), Cross: CrossRule()}
)
"""The rules of links and crossings."""


def links_of(version: Readable, source: bytes = b"") -> Iterator[tuple[bytes, Link]]:
    """Yield (key, link) for all links, or for those from one register, in key order."""
    return ((key, Link.decode(row)) for key, row in rows(version, Table.LINKS, source))


@dataclass(frozen=True, slots=True)
class RegisterLine:
    """The reconciliation of one asset in its register: opening balance, changes and closing balance.

    It adds up if ``closing`` is ``expected``.
    """

    asset: bytes
    opening: int
    issued: int
    redeemed: int
    arrived: int
    departed: int
    closing: int

    @property
    def expected(self) -> int:
        return self.opening + self.issued - self.redeemed + self.arrived - self.departed


def register_lines(version: Readable, since: Readable | None = None) -> list[RegisterLine]:
    """Return each asset's reconciliation line: since the ledger began, or between two of its versions."""
    before = {} if since is None else {line.asset: line for line in register_lines(since)}
    held: defaultdict[bytes, int] = defaultdict(int)
    for key, row in rows(version, Table.HOLDINGS):
        held[asset_of(key)] += Holding.decode(row).total
    flows = {asset: Flow.decode(row) for asset, row in rows(version, Table.FLOWS)}
    lines = []
    for asset, entry in assets(version):
        flow, old = flows.get(asset, Flow()), before.get(asset)
        line = RegisterLine(asset, 0, entry.issued, entry.redeemed, flow.arrived, flow.departed, held.pop(asset, 0))
        if old is not None:
            line = RegisterLine(
                asset,
                old.closing,
                line.issued - old.issued,
                line.redeemed - old.redeemed,
                line.arrived - old.arrived,
                line.departed - old.departed,
                line.closing,
            )
        lines.append(line)
    lines += [RegisterLine(asset, 0, 0, 0, 0, 0, total) for asset, total in held.items()]
    return lines


def check_registers(version: Readable, since: Readable | None = None) -> list[Finding]:
    """Return the discrepancies in the registers. It reads every row, so it is for tests and audits.

    For each asset, opening + issued - redeemed + in - out must equal the units held. In and out must equal the sums of
    the crossings, each of which left one register and arrived in another of the same instrument. Each link's count must
    equal the sum of its crossings.
    """
    findings = [
        Finding(line.asset, None, "opening + issued - redeemed + in - out is not held", line.expected, line.closing)
        for line in register_lines(version, since)
        if line.expected != line.closing
    ]
    arrived: defaultdict[bytes, int] = defaultdict(int)
    departed: defaultdict[bytes, int] = defaultdict(int)
    crossed: defaultdict[bytes, int] = defaultdict(int)
    books = Books(version)
    retired = [Crossing(b"", key[1:17], key[17:33], row.amount, 0, 0) for key, row in books.rows(RetiredCrossings)]
    for crossing in chain(retired, (row for _, row in books.rows(Crossing))):
        source, target, amount = crossing.source, crossing.target, crossing.amount
        if source[:12] != target[:12] or source == target:
            what = "a crossing does not join two registers of one instrument"
            findings.append(Finding(source, crossing.account, what, amount, 0))
        departed[source] += amount
        arrived[target] += amount
        crossed[link_key(register_of(source), register_of(target), source[:12])] += amount
    flows = {asset: Flow.decode(row) for asset, row in rows(version, Table.FLOWS)}
    for asset in sorted(flows.keys() | arrived.keys() | departed.keys()):
        flow = flows.get(asset, Flow())
        if flow.arrived != arrived[asset]:
            findings.append(Finding(asset, None, "in is not the sum of its crossings", arrived[asset], flow.arrived))
        if flow.departed != departed[asset]:
            findings.append(Finding(asset, None, "out is not the sum of its crossings", departed[asset], flow.departed))
    links = dict(links_of(version))
    for key in sorted(links.keys() | crossed.keys()):
        link = links.get(key)
        if link is None or link.crossed != crossed[key]:
            asset = key[8:] + key[:4]
            what = f"what crossed by the {_link_text(key[:4], key[4:8])} is not the sum of its crossings"
            findings.append(Finding(asset, None, what, crossed[key], 0 if link is None else link.crossed))
    return findings
