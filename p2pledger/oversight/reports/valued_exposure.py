"""Exposure in one money, between parties or between the groups of companies that they belong to."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from fractions import Fraction
from typing import Final

from p2pledger.engine.ledger.tables import Party
from p2pledger.market.conditions.claims import claim_of
from p2pledger.market.reading.access import Reading
from p2pledger.oversight.reports.exposure import Exposure
from p2pledger.oversight.reports.known_names import names_of
from p2pledger.oversight.reports.prices import MAX_AGE_DAYS, Price, Prices
from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.groups import DIRECT_PARENT, LEI_FLAGGED, ULTIMATE_PARENT, ultimate_parent
from p2pledger.primitives.text.amounts import amount_of

GROUPINGS: Final = ("party", "direct", "ultimate")
_FEW_PARTIES: Final = 1_000
"""Up to this many parties are looked up by name. For more, reading all parties is about as fast."""


@dataclass(frozen=True, slots=True)
class ValuedExposure:
    """A debtor's debts to a creditor in all assets together, valued in one money.

    ``unvalued`` lists the assets without a current price, which the sums leave out. A sum of which nothing could be
    valued is None, and so is ``net`` if a debt in either direction is unvalued.
    """

    creditor: str
    debtor: str
    gross: Decimal | None
    net: Decimal | None
    secured: Decimal | None
    conditional: Decimal | None
    unvalued: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class GroupMember:
    """A party that belongs to a group of companies, or whose LEI has a problem.

    ``flag`` names the problem. It is empty if the LEI is in good standing, or was not checked.
    """

    party: str
    group: str
    flag: str


@dataclass(frozen=True, slots=True)
class ValuedReport:
    """The valued exposures.

    ``lines`` are between groups, and ``inside`` between the parties of one group; both have the largest first.
    """

    money: bytes
    grouping: str
    lines: tuple[ValuedExposure, ...]
    inside: tuple[ValuedExposure, ...]
    members: tuple[GroupMember, ...]
    prices: tuple[Price, ...]

    @property
    def is_complete(self) -> bool:
        return all(each.price is not None for each in self.prices)


def valued_exposure(
    read: Reading,
    lines: Sequence[Exposure],
    money: bytes,
    *,
    publishers: Sequence[bytes] = (),
    max_age_days: int = MAX_AGE_DAYS,
    grouping: str = "party",
) -> ValuedReport:
    """Value the lines of ``exposures``, and add them up by party, or by "direct" or "ultimate" parent."""
    if grouping not in GROUPINGS:
        raise InvalidInput(f"there is no grouping {grouping!r}", hint="Use party, direct or ultimate", code="usage")
    prices = Prices(read, money, publishers, max_age_days)
    members = _members(read, {name for line in lines for name in (line.creditor, line.debtor)}, grouping)
    groups = {each.party: each.group for each in members}
    between, inside = [], []
    for line in lines:
        creditor, debtor = groups.get(line.creditor, line.creditor), groups.get(line.debtor, line.debtor)
        if creditor == debtor:
            inside.append((line.creditor, line.debtor, line))
        else:
            between.append((creditor, debtor, line))
    decimals = read.decimals(money)
    sums = _added(between, prices, decimals), _added(inside, prices, decimals)
    return ValuedReport(money, grouping, *sums, members, prices.used)


def _members(read: Reading, names: set[str], grouping: str) -> tuple[GroupMember, ...]:
    def claimed(party: bytes, topic: str) -> str:
        claim = claim_of(read.books, read.block, party, topic) if read.scope.may_read(party) else None
        return "" if claim is None else claim.value

    if grouping == "party" and len(names) <= _FEW_PARTIES:  # Only a flag is listed then, and flags are rare.
        accounts = map(names_of(read.books).accounts.get, names)
        if all(account and not claimed(account, LEI_FLAGGED) for account in accounts):
            return ()
    parties = [(account, row, row.lei or account.hex()) for account, row in read.books.rows(Party)]
    parents: dict[str, dict[str, str]] = {DIRECT_PARENT: {}, ULTIMATE_PARENT: {}}
    titles: dict[str, str] = {}
    for account, _, key in parties if grouping != "party" else ():
        for topic, known in parents.items():
            lei, _, name = claimed(account, topic).partition(" ")
            if lei:
                known[key] = lei
                titles[lei] = f"{name} ({lei})" if name else titles.get(lei, lei)
    titles.update((key, row.name) for _, row, key in parties)
    members = []
    for account, row, key in (each for each in parties if each[1].name in names):
        direct = parents[DIRECT_PARENT]
        top = direct.get(key, key) if grouping == "direct" else ultimate_parent(key, direct, parents[ULTIMATE_PARENT])
        if (flag := claimed(account, LEI_FLAGGED)) or top != key:
            members.append(GroupMember(row.name, titles[top], flag))
    return tuple(sorted(members, key=lambda each: (each.group, each.party)))


@dataclass(slots=True)
class _Sum:
    value: Fraction = Fraction(0)
    is_valued: bool = False
    unvalued: set[bytes] = field(default_factory=set)


def _added(lines: Iterable[tuple[str, str, Exposure]], prices: Prices, decimals: int) -> tuple[ValuedExposure, ...]:
    def rounded(value: Fraction) -> Decimal:
        return amount_of(round(value * 10**decimals), decimals)

    sums = defaultdict[tuple[str, str], tuple[_Sum, _Sum, _Sum]](lambda: (_Sum(), _Sum(), _Sum()))
    for creditor, debtor, line in lines:
        price = prices.of(line.asset)
        for total, amount in zip(sums[creditor, debtor], (line.gross, line.secured, line.conditional), strict=True):
            if amount and price is None:
                total.unvalued.add(line.asset)
            elif amount and price is not None:
                total.value, total.is_valued = total.value + Fraction(amount) * price, True
    found = []
    for (creditor, debtor), totals in sums.items():
        gross, secured, conditional = (None if x.unvalued and not x.is_valued else rounded(x.value) for x in totals)
        owed, opposite = totals[0], sums.get((debtor, creditor), (_Sum(),))[0]
        net = None if owed.unvalued or opposite.unvalued else rounded(owed.value - opposite.value)
        unvalued = tuple(sorted({asset for each in totals for asset in each.unvalued}))
        found.append(ValuedExposure(creditor, debtor, gross, net, secured, conditional, unvalued))
    # A debt of unknown value may be the largest.
    return tuple(sorted(found, key=lambda x: (x.gross is not None, EXACT.minus(x.gross or 0), x.creditor, x.debtor)))
