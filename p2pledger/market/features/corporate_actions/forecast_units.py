"""The units on which an action will pay, once the reorganisations that precede it have taken effect."""

from __future__ import annotations

from collections import Counter

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus
from p2pledger.market.conditions.instruments import circulating
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.features.corporate_actions.event_order import earlier_events, event_position
from p2pledger.market.features.corporate_actions.reorganisation_rows import Reorganisation, Step, require_reorganisation
from p2pledger.market.features.corporate_actions.reorganisation_rules import involved_in
from p2pledger.market.features.corporate_actions.reorganisation_views import expected_outturns, needs_of
from p2pledger.market.features.corporate_actions.split_bonds import after_split
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.reading.access import Reading
from p2pledger.market.rule import require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.reorganisations import ReorganisationKind


def follows_redemption(books: Books, action: ActionRow) -> bool:
    """Return whether a reorganisation will lapse, because its asset matures before it can begin."""
    asset = action.terms.asset
    if require_asset(books, asset).flags & AssetFlag.MATURED:
        return True
    earlier = (other.terms for _, other in earlier_events(books, action.terms.id, action))
    return any(terms.kind is ActionKind.REDEMPTION and terms.asset == asset for terms in earlier)


class UnitsForecast:
    """Forecasts the units on which an action will pay, by applying the reorganisations that precede it.

    Tenders with a minimum or maximum quantity are left out.
    """

    def __init__(self, read: Reading, action: ActionRow) -> None:
        self._read, self._asset, books = read, action.terms.asset, read.books
        is_open = action.status is ActionStatus.ANNOUNCED and bool(involved_in(books, self._asset))
        found: dict[bytes, ActionRow] = {}
        waiting = [(action.terms.id, action)] if is_open else []
        while waiting:
            for identifier, other in earlier_events(books, *waiting.pop()):
                if other.terms.kind is ActionKind.REORGANISATION and identifier not in found:
                    found[identifier] = other
                    waiting.append((identifier, other))
        self.earlier: list[tuple[Reorganisation, Change | None]] = []
        """The preceding reorganisations, each with its effect on units without an election, if it has one."""
        for identifier in sorted(found, key=lambda each: event_position(books, each, found[each])):
            row = require_reorganisation(books, identifier)
            terms = row.terms
            has_limits = terms.kind is ReorganisationKind.TENDER and bool(terms.units or terms.min_units)
            if row.step <= Step.CONVERT_POSITIONS and not row.lapsed and not has_limits:
                if row.step is Step.WAIT and follows_redemption(books, found[identifier]):
                    continue
                supply = row.circulating or circulating(books, terms.asset)
                self.earlier.append((row, Change(books, terms, supply) if terms.is_mandatory else None))
        self.action = action
        """The action, with its terms restated for the forecast units."""
        for _, change in self.earlier:
            self.action = after_split(read.block, change, self.action) if change else self.action

    def held(self, account: bytes) -> int:
        """Return the units that an account will hold after the earlier reorganisations."""
        read, gained = self._read, Counter[bytes]()
        for row, change in self.earlier:
            terms = row.terms
            if row.step is Step.CONVERT_POSITIONS and account <= row.after[:32]:
                continue
            _convert(gained, change)
            for _, units, outturns in expected_outturns(read, terms, account):
                gained[terms.asset] -= units
                gained.update(outturns)
            if account == terms.by and row.step < Step.SETTLE_ELECTIONS:
                gained.subtract(needs_of(read, row))
                gained[terms.asset] += sum(row.elected) * (terms.kind is ReorganisationKind.TENDER)
        return min(max(read.books.holding(self._asset, account).total + gained[self._asset], 0), U64_MAX)

    def traded(self, asset: bytes, units: int, trade_day: int = 0) -> int:
        """Return the units of the action's asset that ``units`` of ``asset`` become through the earlier
        reorganisations.
        """
        amounts = Counter({asset: units})
        for _, change in self.earlier:
            if change and not change.terms.is_ex_on(trade_day):
                _convert(amounts, change)
        return amounts[self._asset]

    def claimed(self, units: int) -> int:
        """Return the units that a market claim on the action will count, for a trade of ``units`` today."""
        return self.traded(self._asset, units) if self._read.block.has(Gate.CLAIMS_FOLLOW_OUTTURNS) else units

    def supply(self) -> int:
        """Return the units that will be in circulation after the earlier reorganisations.

        Outturns paid in this asset add nothing, because they are issued already. A tender only changes who holds the
        units.
        """
        units = circulating(self._read.books, self._asset)
        for row, change in self.earlier:
            if row.terms.asset == self._asset and row.terms.kind is not ReorganisationKind.TENDER:
                units = max((row.circulating or units) - sum(row.elected), 0)
                units = change.units(units) if change else units
        return units


def _convert(amounts: Counter[bytes], change: Change | None) -> None:
    if change and (units := amounts.pop(change.asset, 0)):
        amounts.update({asset: each if units > 0 else -each for asset, each in change.outturn(abs(units)).items()})
