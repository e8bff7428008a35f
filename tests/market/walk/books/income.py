"""Income reaches the party entitled to it, or is owed to it.

The books take their own register at the end of each record date, and move entitlements for trades that settle on the
wrong side of it and for securities that are owed. Once an action is paid, each account's entitlement must equal the
money that it received, plus the debts to it that arose from the action, less its own such debts.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from fractions import Fraction
from math import floor

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Holding
from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus, MarketClaim, OpenAction
from p2pledger.market.conditions.cross_ledger import CrossTradeRow, TradeStatus
from p2pledger.market.conditions.parties import beneficial_owner_of, holder_of, same_party
from p2pledger.market.conditions.reorganisations import Reorganised
from p2pledger.market.contracts.moments import DAY
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.market.features.contracts.terms import calendar_of, named_assets
from p2pledger.market.features.netting.cycles import CycleRow, Net, Phase
from p2pledger.market.features.obligations.rows import DebtCause, Obligation
from p2pledger.market.features.restrictions.rows import SaleRow
from p2pledger.market.features.settlement.actions.market_claims import LateLeg
from p2pledger.market.features.settlement.legs.former_legs import FormerLeg
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, Settlement
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, Rounding
from p2pledger.primitives.market.money import PayAcross
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.market.trading import EnterTradingOrder
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.text.rates import BILLION, NO_RATE
from tests.market.market_world import DAY_MS
from tests.market.walk.books.outturns import Outturns
from tests.market.walk.books.records import Block, Task, name
from tests.market.walk.books.seizures import Seizures

_MAX_WAIT_MS = 35 * DAY_MS
_MAX_BLOCKS = 20
"""Income is overdue after that time and then so many blocks without a backlog."""


def income_of(terms: AnnounceAction, units: int) -> int:
    exact = Fraction(units * terms.amount, terms.per)
    if terms.year_days:
        exact *= max(0, Fraction((terms.rate - NO_RATE) * terms.days, BILLION * terms.year_days))
    if terms.rounding is Rounding.DOWN:
        return floor(exact)
    return floor(exact + Fraction(1, 2)) if terms.rounding is Rounding.HALF_UP else round(exact)


@dataclass
class Distribution:
    """One corporate action. ``holders`` is None until its record date ends."""

    row: ActionRow
    holders: Counter[bytes] | None = None
    claims: list[tuple[bytes, bytes, int]] = field(default_factory=list)
    """(debtor, creditor, units)"""
    earmarked: dict[bytes, list[tuple[bytes, bytes, int]]] = field(default_factory=dict)
    """By trade across ledgers: its legs at the record date. They become claims if it settles."""
    received: Counter[bytes] = field(default_factory=Counter)
    unsettled_ms: int = 0
    """Since when it has waited to be reconciled; 0 if it does not wait."""
    overdue_blocks: int = 0
    announced: AnnounceAction | None = None
    """Its terms before a reorganisation that is under way restated them."""

    def errors(self) -> dict[bytes, int]:
        """Return what each account lacks of its entitlement. The issuer owes itself nothing."""
        terms = self.row.terms
        lacking = Counter({who: income_of(terms, units) for who, units in self.holders.items()})
        for debtor, creditor, units in self.claims:
            lacking[debtor] -= income_of(terms, units)
            lacking[creditor] += income_of(terms, units)
        lacking.subtract(self.received)
        return {who: amount for who, amount in lacking.items() if amount and who != terms.by}


@dataclass
class Income:
    counts: Counter[str]
    seizures: Seizures
    actions: dict[bytes, Distribution] = field(default_factory=dict)
    legs: dict[bytes, list[tuple[int, list[LegRow]]]] = field(default_factory=dict)
    """By transformed trade: its legs for the record dates up to each time, and at last its present legs."""
    begun_earlier: set[bytes] = field(default_factory=set)
    """The reorganisations that began before rules version 6."""
    recorded: set[bytes] = field(default_factory=set)
    """The actions whose registers were taken. One that the books have stopped following must not start again."""

    def take_registers(
        self,
        time_ms: int,
        books: Books,
        has_ended: Callable[[ActionRow], bool],
        debts: Iterable[Obligation],
        rules_version: int,
    ) -> None:
        """Note the holders for each record date that has ended."""
        for action in self.actions.values():
            row = action.row
            if action.holders is not None or not has_ended(row):
                continue
            action.holders, action.unsettled_ms = Counter(), max(row.pay_ms, time_ms)
            self.recorded.add(row.terms.id)
            if row.terms.kind is ActionKind.REDEMPTION:  # Its holders are those who surrender units.
                continue
            action.holders.update({key[16:]: each.total for key, each in books.rows(Holding, row.terms.asset)})
            action.holders.update({who: n for who, n in self.seizures.undone(row).items() if not who[32:]})
            for key, cycle in books.rows(CycleRow):  # An irrevocable cycle counts as paid out.
                if cycle.phase is Phase.PAYING_OUT:
                    for at, net in books.rows(Net, Net.prefix(key[1:21], row.terms.asset)):
                        action.holders[at[37:69]] += net.outstanding if net.net > 0 else -net.outstanding
            if rules_version >= 7 and row.terms.kind.has_ex_date:
                for who in [each for each in action.holders if _is_treasury(books, row.terms.by, each)]:
                    del action.holders[who]
            for _, trade in books.rows(CrossTradeRow):
                held = [(trade.legs[x.leg], x.amount) for x in trade.units if x.asset == row.terms.asset]
                action.earmarked[trade.id] = [(leg.deliverer, leg.receiver, units) for leg, units in held]
            owed = [each for each in debts if each.asset == row.terms.asset and each.since_ms < row.record_ms]
            action.claims += [
                (each.debtor, each.creditor, each.amount) for each in owed if each.cause is not DebtCause.HELD
            ]

    def task(self, task: Task) -> Iterator[str]:
        if task.kind is DueKind.REORGANISE:
            yield from self._reorganise(task)
        elif task.kind is DueKind.CONTRACT and task.rules_version >= 6:
            self._late_deliveries(task)
        if task.kind not in (DueKind.PAY_HOLDERS, DueKind.PAY_CLAIMS):
            return
        for row, change in task.debts:
            if row.cause in (DebtCause.INCOME, DebtCause.MARKET_CLAIM) and row.reference in self.actions:
                self._credit(row.reference, row.debtor, row.creditor, change, task.time_ms)
        if task.kind is DueKind.PAY_CLAIMS:
            self._direct_payments(task)
            self._treasury_claims(task)
        elif (action := self.actions.get(task.reference)) is not None:
            terms = action.row.terms
            for each in task.movements:
                if each.cause is Cause.SETTLEMENT and each.source_spot.reference == task.reference:
                    self._credit(task.reference, each.source, each.target, each.amount, task.time_ms)
                elif each.cause is Cause.REDEMPTION:
                    action.claims.append((terms.by, each.source, each.amount))
            if terms.kind is ActionKind.REDEMPTION and action.holders is not None and (errors := action.errors()):
                del self.actions[task.reference]
                yield _finding(terms, errors)

    def _late_deliveries(self, task: Task) -> None:
        """A contract's receiver is entitled to the income of the record dates since its securities were due."""
        paid = [each for each in task.movements if each.purpose and isinstance(each.purpose.record, ContractRow)]
        if not paid:
            return
        contract, was = paid[0].purpose.record, task.before.row(ContractRow, ContractRow.key(task.reference))
        due_ms = calendar_of(task.before, contract.decoded_terms()).settlement_ms(contract.owed_at // DAY)
        owed = [(x.payer, x.asset, x.total) for x in was.owed] or [(x.source, x.asset, x.amount) for x in paid]
        for identifier, action in list(self.actions.items()):
            terms, asset = action.row.terms, task.before.asset(action.row.terms.asset)
            if action.holders is None or action.row.record_ms <= due_ms or terms.kind is ActionKind.REDEMPTION:
                continue
            is_redeemed = asset.flags & AssetFlag.MATURED and terms.asset in named_assets(contract.decoded_terms())
            if contract.basis_ms or is_redeemed:  # The books do not know its earlier units.
                del self.actions[identifier]
            elif asset.kind is not AssetKind.MONEY:
                claims = [(payer, contract.other(payer), units) for payer, what, units in owed if what == terms.asset]
                self.counts["contracts: deliveries with a market claim"] += bool(claims)
                action.claims += claims
                action.unsettled_ms = action.unsettled_ms or task.time_ms

    def _reorganise(self, task: Task) -> Iterator[str]:
        """Claims on a later record date count the new units. A split changes no announced interest or principal."""
        if task.rules_version < 6:
            self.begun_earlier.add(task.reference)
        for key, _, row in task.changed(ActionRow):
            if row and (action := self.actions.get(key[1:33])):
                action.announced = action.announced or (action.row.terms if row.terms != action.row.terms else None)
                action.row = row
        for _, _, done in task.changed(Reorganised):
            outturns = Outturns.of(done.terms, task.after, done.circulating)
            for identifier, action in list(self.actions.items()):
                terms, was, action.announced = action.row.terms, action.announced or action.row.terms, None
                if terms.asset != done.terms.asset or action.holders is not None:
                    continue
                if done.terms.id in self.begun_earlier and not action.row.is_drawn:
                    if action.claims:  # Version 5 leaves them in old units.
                        del self.actions[identifier]
                    continue
                self.counts["corporate actions announced before a reorganisation"] += 1
                action.claims = [(*sides, outturns.replacing(units)[terms.asset]) for *sides, units in action.claims]
                ratio = 1 if terms.kind in (ActionKind.DIVIDEND, ActionKind.RIGHTS) else outturns.ratio or 1
                if Fraction(terms.amount, terms.per) * ratio != Fraction(was.amount, was.per):
                    yield f"a reorganisation has changed what an announced {terms.kind.name.lower()} pays"

    def _credit(self, identifier: bytes, payer: bytes, payee: bytes, amount: int, time_ms: int) -> None:
        action = self.actions[identifier]
        action.received[payer] -= amount
        action.received[payee] += amount
        action.unsettled_ms = action.unsettled_ms or time_ms

    def _treasury_claims(self, task: Task) -> None:
        """The paying account answers for the claims on treasury shares."""
        for key, claim, now in task.changed(MarketClaim) if task.rules_version >= 8 else ():
            if now is None and claim and (action := self.actions.get(key[37:69])):
                terms = action.row.terms
                if terms.kind.has_ex_date and _is_treasury(task.before, terms.by, claim.debtor):
                    action.claims.append((terms.by, claim.debtor, claim.units))

    def _direct_payments(self, task: Task) -> None:
        """Rules version 4 pays a claim without an obligation, and the movement does not name the action."""
        payments = Counter((each.source, each.target, each.asset, each.amount) for each in task.movements)
        for key, claim in task.before.rows(MarketClaim, MarketClaim.prefix(task.reference)) if payments else ():
            if (action := self.actions.get(key[37:69])) and task.after.row(MarketClaim, key) is None:
                amount = income_of(action.row.terms, claim.units)
                if payments[payment := (claim.debtor, claim.creditor, action.row.terms.money, amount)]:
                    payments[payment] -= 1
                    self._credit(key[37:69], claim.debtor, claim.creditor, amount, task.time_ms)

    def block(self, block: Block) -> Iterator[str]:
        for key, was, row in block.changed(ActionRow):
            if row is None or row.is_for_vote:  # The books keep a retired one, in case a trade has a claim on it.
                continue
            if was is None and row.terms.kind is not ActionKind.REORGANISATION and key[1:33] not in self.recorded:
                self.actions.setdefault(key[1:33], Distribution(row))
            if row.status is ActionStatus.WITHDRAWN:
                self.actions.pop(key[1:33], None)
            elif key[1:33] in self.actions:
                self.actions[key[1:33]].row = row
        for key, _, row in block.changed(OpenAction):
            if row is None and block.rules_version < 5:  # Its claims have lapsed for good.
                self.actions.pop(key[17:49], None)
        for outturns in block.converted:  # Claims to rights that were split or have lapsed are not followed.
            self.actions = {key: x for key, x in self.actions.items() if x.row.terms.money != outturns.terms.asset}
        for key, was, row in block.changed(InstructionRow):
            if row and row.transformed_ms and row.pair and row.is_principal and not (was and was.matched):
                self.legs[key] = _legs_of_late_match(block.after, key)
            elif was and row and was.transformed_ms != row.transformed_ms:
                old, new = ([leg for _, leg in books.rows(LegRow, key)] for books in (block.before, block.after))
                earlier = self.legs.get(key, [(0, old)])
                is_known = earlier[-1][1] == old and (key in self.legs or not was.transformed_ms)
                self.legs[key] = [*earlier[:-1], (row.transformed_ms, old), (0, new)] if is_known else [(0, [])]
            is_settled = row is not None and row.is_principal and row.settlement is Settlement.SETTLED
            if is_settled and (was is None or was.settlement is not Settlement.SETTLED):
                legs = [leg for _, leg in block.after.rows(LegRow, key)]
                signers = row.by, row.counterparty, *(leg.giver for leg in legs)
                agreed = {holder_of(block.after, each) for each in signers if each}
                *former, (_, present) = self.legs.pop(key, [(0, [])])
                for identifier, action in list(self.actions.items()):
                    is_former = action.row.record_ms <= row.transformed_ms
                    if is_former and present != legs:  # A part, or the rest of one. The books do not follow these.
                        del self.actions[identifier]
                        continue
                    for leg in next(x for ms, x in former if action.row.record_ms <= ms) if is_former else legs:
                        is_bound = block.rules_version < 5 or holder_of(block.after, leg.taker) in agreed
                        is_bound |= block.rules_version >= 8 and beneficial_owner_of(block.after, leg.taker) in agreed
                        _trade(action, row, leg, block.time_ms, is_bound)
        for action in self.actions.values() if block.rules_version >= 7 else ():
            if action.holders is None and action.row.ex_ms <= block.time_ms < action.row.record_ms:
                claims = list(spot_purchases(block, action.row.terms.asset, action.row.ex_ms))
                self.counts["spot trades without the dividend"] += len(claims)
                action.claims += claims
                takes = (each for each in block.operations if isinstance(each, TakeOffer) and each.cum_only)
                if any(each.gets == action.row.terms.asset for each in takes):
                    yield "a taker that asked for units with their income got them without it"
            elif action.holders is not None and (
                action.row.terms.kind.has_ex_date or (block.rules_version >= 10 and action.row.terms.kind.pays_income)
            ):
                for each in filter(_is_sale, block.movements):
                    if each.asset == action.row.terms.asset and 0 < each.purpose.record.priced_ms < action.row.ex_ms:
                        action.claims.append((each.source, each.target, each.amount))
                        action.unsettled_ms = action.unsettled_ms or block.time_ms
        for _, _, row in block.changed(CrossTradeRow):
            for action in self.actions.values() if row and row.status is TradeStatus.SETTLED else ():
                if claims := action.earmarked.pop(row.id, None):
                    self.counts["trades across ledgers: with a market claim"] += 1
                    action.claims += claims
                    action.unsettled_ms = action.unsettled_ms or block.time_ms
        for identifier, action in list(self.actions.items()):
            if not action.unsettled_ms:
                continue
            if finding := _reconcile(identifier, action, block):
                del self.actions[identifier]
                yield finding
            elif not action.unsettled_ms:
                self.counts["corporate actions reconciled"] += 1
                self.counts["corporate actions reconciled with market claims"] += bool(action.claims and action.holders)


def _legs_of_late_match(books: Books, trade: bytes) -> list[tuple[int, list[LegRow]]]:
    """Return the periods of a pair that was transformed at once. ``sides.py`` compares them with the bookings."""
    periods = {}
    for _, each in books.rows(FormerLeg, FormerLeg.prefix(trade)):
        periods.setdefault(each.until_ms, []).append(each.leg)
    present = [leg for _, leg in books.rows(LegRow, trade)] if periods else []
    return [*periods.items(), (0, present)]


def spot_purchases(block: Block, asset: bytes, ex_ms: int) -> Iterator[tuple[bytes, bytes, int]]:
    """Yield (buyer, seller, units) for fills, taken offers, restricted sales and transfers against another asset."""
    books, moved = block.after, list(zip(block.transactions, block.movements, strict=True))
    passed = [(at, x) for at, x in moved if x.cause is Cause.OWNER and not same_party(books, x.source, x.target)]
    prices = [(at, x) for at, x in passed if x.operation == Transfer.code]
    prices += [(at, x) for at, x in moved if x.operation == PayAcross.code and x.cause is Cause.DESTRUCTION]
    allocated = [(at, x) for at, x in passed if x.operation == Allocate.code]
    payers = {(at, holder_of(books, x.source)) for at, x in prices if x.asset != asset}
    for at, each in passed:
        is_paid = each.operation == Transfer.code and (at, holder_of(books, each.target)) in payers
        if block.rules_version >= 8:
            others = [x for number, x in prices + allocated if number == at and x.asset != asset]
            is_paid = each.operation in (Transfer.code, Allocate.code) and _is_paid(books, each, others)
        is_paid |= _is_sale(each) and not 0 < each.purpose.record.priced_ms < ex_ms
        if each.asset == asset and (is_paid or each.operation in (TakeOffer.code, EnterTradingOrder.code)):
            yield each.target, each.source, each.amount


def _is_sale(movement: Movement) -> bool:
    is_delivery = movement.cause is Cause.OWNER and movement.source != movement.target
    return is_delivery and movement.purpose is not None and isinstance(movement.purpose.record, SaleRow)


def _is_paid(books: Books, delivery: Movement, payments: list[Movement]) -> bool:
    """Return whether the buyer's firm pays another, or the buyer pays and the seller is paid."""
    for party_of in holder_of, beneficial_owner_of:
        ends = [(party_of(books, x.source), x.target and party_of(books, x.target)) for x in (delivery, *payments)]
        (seller, buyer), paid = ends[0], [(payer, payee) for payer, payee in ends[1:] if payer != payee]
        if seller != buyer and any(payer == buyer for payer, _ in paid):
            if party_of is holder_of or any(payee in (seller, None) for _, payee in paid):
                return True
    return False


def _trade(action: Distribution, trade: InstructionRow, leg: LegRow, time_ms: int, is_receiver_bound: bool) -> None:
    # A cycle may confirm its trades after a record date, as of the time when it became irrevocable.
    is_recorded = action.holders is not None and trade.final.time_ms >= action.row.record_ms
    terms = action.row.terms
    if terms.asset != leg.asset or terms.kind is ActionKind.REDEMPTION:
        return
    if terms.kind in (ActionKind.DIVIDEND, ActionKind.RIGHTS):
        is_buyers = trade.trade_day < terms.first_ex_day
    else:
        is_buyers = not is_recorded or trade.settle_day <= terms.record_day
    if is_recorded and is_buyers:
        action.claims.append((leg.giver, leg.taker, leg.amount))
        action.unsettled_ms = action.unsettled_ms or time_ms
    elif not is_recorded and not is_buyers and trade.final.time_ms >= action.row.ex_ms and is_receiver_bound:
        action.claims.append((leg.taker, leg.giver, leg.amount))


def _is_treasury(books: Books, issuer: bytes, account: bytes) -> bool:
    """Return whether the company holds an account's shares for itself."""
    for_others = AccountFlag.OMNIBUS | AccountFlag.PROGRAM | AccountFlag.POOL
    return (
        beneficial_owner_of(books, account) == holder_of(books, issuer)
        and not books.account(account).flags & for_others
    )


def _reconcile(identifier: bytes, action: Distribution, block: Block) -> str:
    row = action.row
    is_paid = row.status is ActionStatus.PAID
    # Encumbered units keep a redemption open for as long as they like.
    if is_paid or (row.status is ActionStatus.PAYING and row.terms.kind is ActionKind.REDEMPTION):
        if not (errors := action.errors()):
            action.unsettled_ms = action.overdue_blocks = 0
            return ""
        if not _has_pending_claims(block.after, identifier, row.terms.asset):
            return _finding(row.terms, errors)
    is_overdue = block.time_ms > max(action.unsettled_ms, row.pay_ms, row.ended_ms) + _MAX_WAIT_MS
    action.overdue_blocks += is_overdue and not block.has_backlog and block.rules_version >= 5
    if action.overdue_blocks <= _MAX_BLOCKS:
        return ""
    return (
        _finding(row.terms, action.errors()) if is_paid else f"{row.terms.kind.name.lower()} is neither paid nor owed"
    )


def _has_pending_claims(books: Books, identifier: bytes, asset: bytes) -> bool:
    return (
        any(key[37:69] == identifier for key, _ in books.rows(MarketClaim))
        or any(row.asset == asset for _, row in books.rows(LateLeg))
        or any(row.asset == asset for _, row in books.rows(Obligation))
    )


def _finding(terms: AnnounceAction, errors: Mapping[bytes, int]) -> str:
    parts = (f"{name(who)} {'lacks' if amount > 0 else 'keeps'} {abs(amount)}" for who, amount in errors.items())
    return f"{terms.kind.name.lower()} missed the entitled party: {', '.join(parts)}"
