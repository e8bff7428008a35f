"""An independent model of buckets: by which ways units may leave one, or come into one.

A *spot* is a bucket of a holding and the reference under which units lie there. The model knows no rule of the ledger;
it knows the closed list of ways below. For every block it reads from the rows before and after what each spot lost and
won, and adds up what the operations that succeeded, and the scheduled tasks that were due, may have moved at most:

    from        by                                                            to
    free        transfer, take_offer (the price), a settlement not locked,    the other side's free units
                a task on a contract, a part, a penalty or an obligation;
                pay_obligation
                lock, lock_instruction, place_offer, open_escrow, pay_across  locked, settling, escrowed, pending
                redeem, cross, pay_across (money, and reserves)               nowhere, the other register, the bank
                a task: margin, a drawn payment, a redemption                 pledged, paid_in, nowhere
                clawback and forced transfer                                  the order's target
    locked      release, by the controller that it names                      the owner's free units
                forced transfer                                               the target, under the same controller
    settling    settle, or its scheduled task                                 the takers of its legs
    escrowed    take_offer, withdraw_offer, the offer's expiry; fulfil_,      the taker or beneficiary; the owner's free
                return_escrow, the escrow's expiry; clawback (offers) and     units; the order's target
                forced transfer; the fill or the end of a trading order
    pending     release_payment, cancel_payment, a task on its queue;         nowhere, the owner's free units; the
                clawback and forced transfer                                  order's target
    paid_in     withdraw_action, a task on its corporate action               who holds the asset, or held it
                                                                              then; the owner's free units
    pledged     release_collateral, end_contract, a task on its contract      the owner's free units; the other side's
    committed   release_units, the end of the day; a trade of its venue;      the owner's free units; the taker; the
                clawback and forced transfer; a trading order of its venue    order's target; escrowed

What is not in this list is a trespass. An account may hold more of an asset only if one of these ways leads to it, or
an order that takes what comes in elsewhere names it as its target.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.queries import rows
from p2pledger.engine.ledger.tables import Holding, Lock, Table
from p2pledger.market.conditions.corporate_actions import (
    ActionRow,
    ActionStatus,
    Entitled,
    MarketClaim,
    OpenAction,
    actions_of,
    payable,
    payment_for,
)
from p2pledger.market.conditions.custody import allocated
from p2pledger.market.conditions.money import Money
from p2pledger.market.conditions.omnibus import Seizing
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.conditions.parties import SubAccount, accounts_of, sub_account_of, sub_accounts_of
from p2pledger.market.conditions.reorganisations import Reorganised
from p2pledger.market.features.contracts.rows import ContractRow, MarginRow
from p2pledger.market.features.escrow.rules import EscrowRow
from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.market.features.payments.rules import Payment, PaymentStatus, queue_of
from p2pledger.market.features.settlement.actions.market_claims import LateLeg
from p2pledger.market.features.settlement.credit.commitments import Position
from p2pledger.market.features.settlement.legs.former_legs import FormerLeg
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow
from p2pledger.market.history.report import ChangedRow
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.market.holdings.due import DueItem, DueKind
from p2pledger.primitives.chain.transactions import Issue, Redeem, Release, Transfer
from p2pledger.primitives.chain.transactions import Lock as LockUnits
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market import actions, contracts, escrow, instructions, links, money, offers, orders
from p2pledger.primitives.market.board import SendQuote
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.credit import CommitUnits, ReleaseUnits, ReserveUnits
from p2pledger.primitives.market.governance import PortHolding
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.schema.schemas import Operation
from tests.market.walk import (
    board,
    cap_table,
    charges,
    confidential,
    cross_ledger,
    exchange,
    fails,
    netting,
    obligations,
    offerings,
    programs,
    reorganisations,
    repos,
    restrictions,
    rscoin,
)

FREE, LOCKED, SETTLING, ESCROWED, PENDING, PAID_IN, PLEDGED, COMMITTED = Bucket
Spot = tuple[bytes, bytes, Bucket, bytes]
"""Asset, account, bucket, reference."""


@dataclass(frozen=True, slots=True)
class Act:
    """An operation that succeeded."""

    operation: Operation


@dataclass
class Ways:
    """What may have happened: the most that each spot may have lost and won, and who may hold more of what."""

    out: Counter[Spot] = field(default_factory=Counter)
    into: Counter[Spot] = field(default_factory=Counter)
    gains: set[tuple[bytes, bytes]] = field(default_factory=set)

    def leave(self, asset: bytes, account: bytes, bucket: Bucket, amount: int, reference: bytes = b"") -> None:
        self.out[asset, account, bucket, reference] += amount

    def enter(self, asset: bytes, account: bytes, bucket: Bucket, amount: int, reference: bytes) -> None:
        self.into[asset, account, bucket, reference] += amount

    def set_aside(self, asset: bytes, account: bytes, bucket: Bucket, amount: int, reference: bytes) -> None:
        self.leave(asset, account, FREE, amount)
        self.enter(asset, account, bucket, amount, reference)


_BUCKET_TABLES = Table.HOLDINGS, Table.LOCKS, Table.ENCUMBRANCES


def spots(version: core.Version) -> dict[Spot, int]:
    """Where all units lie, from the rows. A holding without free units keeps its free spot, of zero."""
    return dict(_spot_of(table, *row) for table in _BUCKET_TABLES for row in rows(version, table))


def spots_after(old: dict[Spot, int], changed: Sequence[ChangedRow]) -> dict[Spot, int]:
    """Return the spots after these changes of rows; ``old`` itself if no units moved."""
    new = old
    for row in changed:
        if row.table not in _BUCKET_TABLES:
            continue
        new = dict(old) if new is old else new
        if row.before is not None:
            del new[_spot_of(row.table, row.key, row.before)[0]]
        if row.after is not None:
            spot, new[spot] = _spot_of(row.table, row.key, row.after)
    return new


def _spot_of(table: Table, key: bytes, row: bytes) -> tuple[Spot, int]:
    if table is Table.HOLDINGS:
        return (key[:16], key[16:], FREE, b""), Holding.decode(row).free
    if table is Table.LOCKS:
        return (key[:16], key[16:48], LOCKED, key[48:]), Lock.decode(row).amount
    held = Encumbrance.decode(row)
    return (key[:16], key[16:48], held.bucket, key[48:]), held.amount


def trespasses(
    before: core.Version,
    after: core.Version,
    old: Mapping[Spot, int],
    new: Mapping[Spot, int],
    acts: Sequence[Act],
    due: Sequence[DueItem],
    rules_version: int,
) -> tuple[int, list[str]]:
    """How many spots changed between two versions, of which these are the spots, and what of it happened on no way that
    there is, in sentences."""
    if new is old:
        return 0, []
    changes = {spot: new.get(spot, 0) - old.get(spot, 0) for spot, _ in old.items() ^ new.items()}
    changes = {spot: change for spot, change in changes.items() if change}
    if not changes:
        return 0, []
    ways = _Walked(old, Books(before), Books(after), acts, rules_version).ways(due)
    wrong = []
    held: Counter[tuple[bytes, bytes]] = Counter()
    for spot, change in changes.items():
        held[spot[0], spot[1]] += change
        name = f"{spot[2].name.lower()} {spot[0].decode('latin-1')} of {spot[1].hex()[:8]} under {spot[3].hex()[:8]}"
        if change < -ways.out[spot] and change < 0:
            wrong.append(f"{-change} left {name}, and at most {ways.out[spot]} may")
        if change > 0 and spot[2] is not FREE and change > ways.into[spot]:
            wrong.append(f"{change} came into {name}, and at most {ways.into[spot]} may")
    for (asset, account), change in held.items():
        if change > 0 and (asset, account) not in ways.gains and account not in _targets(before, after):
            wrong.append(f"{account.hex()[:8]} has {change} of {asset.decode('latin-1')} more, and no way leads there")
    return len(changes), wrong


def _targets(before: core.Version, after: core.Version) -> set[bytes]:
    """The targets of orders that take: they may pass on at once whatever comes in."""
    return {row.target for version in (before, after) for _, row in Books(version).rows(OrderRow) if row.takes}


@dataclass
class _Walked:
    """The rows on both sides of a block, and what was done in it."""

    spots: Mapping[Spot, int]
    before: Books
    after: Books
    acts: Sequence[Act]
    rules_version: int
    found: Ways = field(default_factory=Ways)
    allocations: Counter[tuple[bytes, bytes, bytes]] = field(default_factory=Counter)
    """Units allocated earlier in this block, by omnibus account, asset and customer."""

    def row(self, kind: Any, row_key: bytes) -> Any:
        """As it was before the block, or, if it came in it, as it is now."""
        row = self.before.row(kind, row_key)
        return self.after.row(kind, row_key) if row is None else row

    def ways(self, due: Sequence[DueItem]) -> Ways:
        if due:
            netting.add_due_work(self.found, self.before, self.after, self.spots)
            for side in netting.new_gross_sides(self.before, self.after):
                self._settlement(side)
        repos.add_ways(self.found, self.before, self.after, [act.operation for act in self.acts], due)
        obligations.add_ways(self.found, self.before, self.after, [act.operation for act in self.acts], due)
        board.add_ways(self.found, self.before, self.after, [act.operation for act in self.acts])
        charges.add_ways(self.found, self.before, self.after)
        cap_table.add_ways(self.found, self.before, self.after, [act.operation for act in self.acts])
        cross_ledger.add_ways(self.found, self.before, self.after, [act.operation for act in self.acts], self._earned)
        exchange.add_ways(self.found, self.before, self.after, [act.operation for act in self.acts], self.rules_version)
        offerings.add_ways(self.found, self.before, self.after, [act.operation for act in self.acts], due)
        programs.add_ways(self.found, self.before, [act.operation for act in self.acts], due)
        reorganisations.add_ways(self.found, self.before, self.after, [act.operation for act in self.acts])
        restrictions.add_ways(
            self.found, self.before, self.after, [act.operation for act in self.acts], due, self.spots
        )
        confidential.add_ways(self.found, self.after, [act.operation for act in self.acts])
        rscoin.add_ways(self.found, self.after, [act.operation for act in self.acts])
        for part in fails.new_parts(self.before, self.after):
            self._settlement(part)
        for trade in fails.retried(self.before, self.after):
            self._settlement(trade)
        fails.penalties_paid(self.before, self.after, self.found)
        for item in due:
            match item.kind:
                case DueKind.SETTLE | DueKind.RECYCLE:
                    self._settlement(item.reference)
                case DueKind.RETURN_COMMITTED:
                    self._committed_out(self.row(Position, Position.key(item.reference)))
                case DueKind.SEIZE_SHARES:
                    row = self.row(Seizing, Seizing.key(item.reference))
                    self.found.leave(row.asset, row.account, FREE, row.loss - row.taken)
                case DueKind.OFFER_EXPIRY:
                    self._offer_back(item.reference)
                case DueKind.ESCROW_EXPIRY:
                    self._escrow_out(item.reference, is_fulfilled=self.row(EscrowRow, item.reference).is_claimed)
                case DueKind.RECORD_HOLDERS | DueKind.PAY_HOLDERS:
                    self._holders_paid(item.reference)
                case DueKind.BOND:  # After an outage it may announce a payment that is made in the same block.
                    for identifier in actions_of(self.after, item.reference[:16]):
                        if self.before.row(ActionRow, ActionRow.key(identifier)) is None:
                            self._holders_paid(identifier)
                case DueKind.RESUME_ACTIONS:
                    for row_key, _ in self.before.rows(OpenAction):
                        self._holders_paid(row_key[17:49])
                case DueKind.CONTRACT:
                    self._contract_paid(item.reference)
                case DueKind.MARGIN:
                    self._margin_called(item.reference)
                case DueKind.PAY_CLAIMS:
                    self._claims_passed(item.reference)
                case DueKind.PAYMENT_RETRY:
                    self._queues(self.row(Payment, item.reference).source_asset)
        self._shares_segregated()
        for act in self.acts:
            self._act(act.operation)
        return self.found

    def _shares_segregated(self) -> None:
        """A customer's share may move into its sub-account."""
        for row_key, row in self.after.rows(SubAccount):
            for asset in {spot[0] for spot in self.spots if spot[1] == row.omnibus}:
                self._segregated(
                    row.omnibus, asset, row_key[1:33], allocated(self.before, row.omnibus, asset, row.customer)
                )

    def _segregated(self, omnibus: bytes, asset: bytes, account: bytes | None, amount: int) -> None:
        if account and amount:
            self.found.leave(asset, omnibus, FREE, amount)
            self.found.enter(asset, account, FREE, amount, b"")
            self.found.gains.add((asset, account))

    def _act(self, act: Operation) -> None:
        ways = self.found
        netting.add_act(ways, self.after, self.spots, act)
        match act:
            case Transfer():
                ways.leave(act.asset, act.source, FREE, act.amount)
                ways.gains.add((act.asset, act.target))
            case Allocate():
                self.allocations[act.account, act.asset, act.target] += act.amount
                source, target = (sub_account_of(self.after, act.account, each) for each in (act.source, act.target))
                self._segregated(act.account, act.asset, target, act.amount)
                if source:
                    ways.leave(act.asset, source, FREE, act.amount)
                    ways.gains.add((act.asset, act.account))
            case PortHolding():
                place = act.account, act.asset, act.customer
                ways.leave(act.asset, act.account, FREE, allocated(self.before, *place) + self.allocations[place])
                if own := sub_account_of(self.before, act.account, act.customer):
                    ways.leave(act.asset, own, FREE, self.before.holding(act.asset, own).free)
                ways.gains.add((act.asset, act.target))
            case LockUnits():
                ways.set_aside(act.asset, act.account, LOCKED, act.amount, act.controller)
            case Release():
                ways.leave(act.asset, act.account, LOCKED, act.amount, act.controller)
            case Issue():
                ways.gains.add((act.asset, act.target))
            case Redeem():
                ways.leave(act.asset, act.source, FREE, act.amount)
            case instructions.LockInstruction():
                identifier = self._principal(act.instruction)
                for leg in self._legs(identifier):
                    ways.set_aside(leg.asset, leg.giver, SETTLING, leg.amount, identifier)
                    self._drawn(identifier, leg)
            case instructions.Settle():
                self._settlement(self._principal(act.instruction))
            case CommitUnits() | ReserveUnits():
                position = Position(act.account, act.asset, act.venue)
                # A reservation also refills what an order has taken from under open trades.
                was = position.read(self.before) if isinstance(act, ReserveUnits) else None
                ways.set_aside(
                    act.asset, act.account, COMMITTED, act.amount + (was.used if was else 0), position.reference
                )
            case ReleaseUnits():
                self._committed_out(Position(act.account, act.asset, act.venue), act.amount)
            case offers.PlaceOffer():
                ways.set_aside(act.gives, act.by, ESCROWED, act.gives_amount * act.lots, act.id)
            case offers.TakeOffer():
                offer = self._offer(act.offer)
                ways.leave(offer.takes, act.by, FREE, offer.takes_amount * act.lots)
                ways.leave(offer.gives, offer.by, ESCROWED, offer.gives_amount * act.lots, act.offer)
                ways.gains |= {(offer.takes, offer.by), (offer.gives, act.by)}
            case offers.WithdrawOffer():
                self._offer_back(act.offer)
            case escrow.OpenEscrow():
                ways.set_aside(act.asset, act.account, ESCROWED, act.amount, act.id)
            case escrow.FulfilEscrow() | escrow.ReturnEscrow():
                self._escrow_out(act.escrow, is_fulfilled=isinstance(act, escrow.FulfilEscrow))
            case money.PayAcross():
                ways.set_aside(act.source_asset, act.payer, PENDING, act.amount, act.id)
                self._paid(self.row(Payment, act.id))
            case money.ReleasePayment():
                self._queue(self.row(Payment, act.payment).source_asset)
            case money.CancelPayment():
                payment = self.row(Payment, act.payment)
                ways.leave(payment.source_asset, payment.payer, PENDING, payment.amount, act.payment)
            case links.Cross():
                ways.leave(act.asset, act.account, FREE, act.amount)
                ways.gains.add((act.target, act.account))
            case actions.FundAction():
                row = self.row(ActionRow, ActionRow.key(act.action))
                ways.set_aside(act.money, row.terms.by, PAID_IN, act.amount, act.action)
            case actions.WithdrawAction():
                row = self.row(ActionRow, ActionRow.key(act.action))
                ways.leave(row.terms.money, row.terms.by, PAID_IN, row.paid_in, act.action)
            case actions.ServiceBond():
                for row_key, _ in self.before.rows(OpenAction, OpenAction.prefix(act.asset)):
                    row = self.row(ActionRow, ActionRow.key(row_key[17:49]))
                    ways.leave(row.terms.money, row.terms.by, PAID_IN, row.paid_in * row.is_drawn, row_key[17:49])
            case contracts.SecureContract():
                ways.set_aside(act.asset, act.by, PLEDGED, act.amount, act.contract)
            case contracts.ReleaseCollateral():
                row = self.row(ContractRow, ContractRow.key(act.contract))
                ways.leave(act.asset, row.other(act.by), PLEDGED, act.amount, act.contract)
            case contracts.EndContract():
                self._pledged_back(act.contract)
            case orders.Order(power=Power.CLAWBACK | Power.FORCED_TRANSFER):
                self._order(act)

    def _holders_paid(self, identifier: bytes) -> None:
        """Who is written down is paid; where the record day ends in the same block, who holds the asset then."""
        now = self.after.row(ActionRow, ActionRow.key(identifier))
        row = self.before.row(ActionRow, ActionRow.key(identifier)) or replace(now, paid_in=0)
        if row.is_for_vote:  # It pays nothing, and its ballot may have removed it in this block.
            return
        assert now is not None
        self.found.leave(row.terms.money, row.terms.by, PAID_IN, row.paid_in, identifier)
        written = [row_key[33:65] for row_key, _ in self.before.rows(Entitled, Entitled.prefix(identifier))]
        holders = [account for asset, account, _, _ in self.spots if asset == row.terms.asset]
        self.found.gains |= {(row.terms.money, account) for account in (*written, *holders)}
        if row.is_drawn or now.paid_in > row.paid_in or now.total:
            due = now.due
            if now.status is ActionStatus.RECORDING and self.rules_version >= 7:
                # A junior payment funds it first, for all units, because its total is not known yet.
                due = payable(row.terms, sum(units for spot, units in self.spots.items() if spot[0] == row.terms.asset))
            self.found.set_aside(row.terms.money, row.terms.by, PAID_IN, max(0, due - row.paid_in), identifier)
        if now.total:
            self._owed_units_redeemed(row.terms.money, now.due - row.paid_in, row.terms.by, {*written, *holders})
        if row.terms.kind is actions.ActionKind.REDEMPTION:
            has_begun = now.status in (ActionStatus.PAYING, ActionStatus.PAID)
            for _, coupon in self.before.rows(ActionRow) if has_begun else ():
                # It withdraws the announced actions; before version 6, only those from the bond's terms.
                is_withdrawn = coupon.status is ActionStatus.ANNOUNCED and (coupon.is_drawn or self.rules_version >= 6)
                if is_withdrawn and coupon.terms.asset == row.terms.asset and self._has_ended_unpaid(coupon):
                    self.found.leave(coupon.terms.money, coupon.terms.by, PAID_IN, coupon.paid_in, coupon.terms.id)
            for account in set(holders):
                self.found.leave(row.terms.asset, account, FREE, self.before.holding(row.terms.asset, account).free)
            # Units that came by a settlement of the same block are paid to who got them.
            self.found.gains |= {(row.terms.money, who) for asset, who in self.found.gains if asset == row.terms.asset}

    def _has_ended_unpaid(self, action: ActionRow) -> bool:
        now = self.after.row(ActionRow, ActionRow.key(action.terms.id))
        return now is None or now.status is ActionStatus.WITHDRAWN

    def _owed_units_redeemed(self, asset: bytes, units: int, debtor: bytes, creditors: set[bytes]) -> None:
        """A new debt in a redeemed security becomes one in money, which may be collected in the same block."""
        for each in actions_of(self.before, asset):
            terms = self.row(ActionRow, ActionRow.key(each)).terms
            if terms.kind is actions.ActionKind.REDEMPTION and units > 0:
                rounded_up = 0 if terms.rounding is actions.Rounding.DOWN else len(creditors)
                self.found.leave(terms.money, debtor, FREE, payment_for(terms, units) + rounded_up)
                self.found.gains |= {(terms.money, creditor) for creditor in creditors}

    def _margin_called(self, identifier: bytes) -> None:
        """Either side may have to pledge the money of the agreement, or be closed out."""
        agreed = self.row(ContractRow, ContractRow.key(identifier)).terms
        money = self.row(MarginRow, MarginRow.key(identifier)).terms.money
        for side in (agreed.by, agreed.other):
            self.found.set_aside(money, side, PLEDGED, self.after.holding(money, side).locked, identifier)
        self._contract_paid(identifier)

    def _contract_paid(self, identifier: bytes) -> None:
        """Each side pays the other one in the currencies of the contract, and with what it has pledged."""
        row = self.row(ContractRow, ContractRow.key(identifier))
        sides = (row.terms.by, row.terms.other)
        for (asset, account, bucket, reference), amount in self.spots.items():
            if account in sides and bucket is FREE and (row.basis_ms or asset_text(asset).encode() in row.terms.terms):
                self.found.leave(asset, account, FREE, amount)
                self.found.gains |= {(asset, side) for side in sides}
            if bucket is PLEDGED and reference == identifier:
                self.found.gains |= {(asset, side) for side in sides}
        self._pledged_back(identifier)

    def _pledged_back(self, identifier: bytes) -> None:
        for (asset, account, bucket, reference), amount in (Counter(self.spots) + self.found.into).items():
            if bucket is PLEDGED and reference == identifier:
                self.found.leave(asset, account, PLEDGED, amount, identifier)

    def _claims_passed(self, instruction: bytes) -> None:
        for row_key, claim in self.before.rows(MarketClaim, MarketClaim.prefix(instruction)):
            self._income_passed(row_key[37:69], claim.units, claim.debtor, claim.creditor)
        for _, late in self.before.rows(LateLeg, LateLeg.prefix(instruction)):
            for action in actions_of(self.before, late.asset):
                self._income_passed(action, late.units, late.deliverer, late.receiver)

    def _earned(self, asset: bytes, units: int, debtor: bytes, creditor: bytes) -> None:
        for action in actions_of(self.before, asset):
            self._income_passed(action, units, debtor, creditor)

    def _income_passed(self, action: bytes, units: int, debtor: bytes, creditor: bytes) -> None:
        terms = self.row(ActionRow, ActionRow.key(action)).terms
        self.found.leave(terms.money, debtor, FREE, payment_for(terms, units))
        self.found.gains.add((terms.money, creditor))
        for each in actions_of(self.before, terms.money):  # Rights may have been redeemed.
            later = self.row(ActionRow, ActionRow.key(each)).terms
            self.found.leave(later.money, debtor, FREE, payment_for(later, payment_for(terms, units)))
            self.found.gains.add((later.money, creditor))
        for _, row in self.before.rows(Reorganised, Reorganised.prefix(terms.money)):  # Rights may have changed since.
            for asset in {terms.money, row.terms.money, *(each.asset for each in row.terms.outturns)}:
                self.found.leave(asset, debtor, FREE, U64_MAX)
                self.found.gains.add((asset, creditor))

    def _principal(self, identifier: bytes) -> bytes:
        """Read the state after the block: a side may be matched in the block that locks or settles its trade."""
        row = self.after.row(InstructionRow, identifier) or self.row(InstructionRow, identifier)
        return identifier if row.is_principal else bytes(row.pair)

    def _legs(self, identifier: bytes) -> Iterator[LegRow]:
        return (row for _, row in self.after.rows(LegRow, identifier))

    def _settlement(self, identifier: bytes) -> None:
        """Of a locked instruction from what is set aside alone; of another from free units."""
        row = self.before.row(InstructionRow, identifier)
        was_locked = row is not None and row.is_locked
        locked_now = any(
            isinstance(act.operation, instructions.LockInstruction)
            and self._principal(act.operation.instruction) == identifier
            for act in self.acts
        )
        for leg in self._legs(identifier):
            if was_locked or locked_now:
                self.found.leave(leg.asset, leg.giver, SETTLING, leg.amount, identifier)
            else:
                self.found.leave(leg.asset, leg.giver, FREE, leg.amount)
                self._drawn(identifier, leg)
            self.found.gains.add((leg.asset, leg.taker))
        former = [each.leg for _, each in self.before.rows(FormerLeg, FormerLeg.prefix(identifier))]
        # A leg may be transformed in the block that settles it.
        former += [leg for key, leg in self.before.rows(LegRow, identifier) if leg != self.after.row(LegRow, key)]
        for leg in (*self._legs(identifier), *former):
            # What the units earn may pass on in the same block, to either side.
            for action in actions_of(self.before, leg.asset):
                self._income_passed(action, leg.amount, leg.giver, leg.taker)
                self._income_passed(action, leg.amount, leg.taker, leg.giver)

    def _drawn(self, identifier: bytes, leg: LegRow) -> None:
        self._committed_out(Position(leg.giver, leg.asset, self.row(InstructionRow, identifier).by), leg.amount)

    def _committed_out(self, position: Position, amount: int = 0) -> None:
        """So much, or all."""
        spot = position.asset, position.account, COMMITTED, position.reference
        self.found.out[spot] += amount or self.spots.get(spot, 0)

    def _offer(self, identifier: bytes) -> OfferRow:
        row = self.row(OfferRow, identifier)
        if row is not None:
            return row  # type: ignore[no-any-return]
        # It came and went in this block.
        for act in self.acts:
            made = act.operation
            if isinstance(made, offers.PlaceOffer | SendQuote) and made.id == identifier:
                made = board.offer_of(self.after, made) if isinstance(made, SendQuote) else made
                return OfferRow(
                    made.by, made.gives, made.gives_amount, made.takes, made.takes_amount, made.lots,
                    made.expires_ms, made.taker, 0, 0,
                )  # fmt: skip
        raise AssertionError("an offer that nobody made was taken")

    def _offer_back(self, identifier: bytes) -> None:
        offer = self._offer(identifier)
        self.found.leave(offer.gives, offer.by, ESCROWED, offer.gives_amount * offer.lots, identifier)

    def _escrow_out(self, identifier: bytes, *, is_fulfilled: bool = False) -> None:
        row = self.row(EscrowRow, identifier)
        for (asset, owner), amount in row.contents.items():
            self.found.leave(asset, owner, ESCROWED, amount, identifier)
            if is_fulfilled:
                self.found.gains.add((asset, row.beneficiary))

    def _queues(self, asset: bytes) -> None:
        """A queue on which a task runs, and those that it wakes: reserves go from bank to bank in one block."""
        worked, woken = set(), {asset}
        while woken - worked:
            asset = min(woken - worked)
            worked.add(asset)
            woken |= self._queue(asset)

    def _queue(self, asset: bytes) -> set[bytes]:
        """All that waits in a queue may be made or returned; what leaves it does so whole, and waits no more. Returned:
        the money of the banks that got reserves."""
        reached = set()
        for identifier, _ in queue_of(self.before, asset):
            payment = self.before.row(Payment, identifier)
            now = self.after.row(Payment, identifier)
            assert payment is not None
            assert now is not None
            if now.status is not PaymentStatus.WAITING:
                self.found.leave(asset, payment.payer, PENDING, payment.amount, identifier)
                self._paid(now)
                if now.status is PaymentStatus.SETTLED:
                    reached.add(now.target_asset)
        return reached

    def _paid(self, payment: Payment) -> None:
        """Burnt here, reserves from bank to bank, minted there; nothing of it where it was not made."""
        if payment.status is not PaymentStatus.SETTLED:
            return
        source, target = self.row(Money, payment.source_asset), self.row(Money, payment.target_asset)
        self.found.leave(source.reserve_asset, source.reserve_account, FREE, payment.amount)
        self.found.gains |= {
            (source.reserve_asset, target.reserve_account),
            (payment.target_asset, payment.payee),
        }

    def _order(self, order: orders.Order) -> None:
        """All of a bucket in its scope that its power takes from: never what settles; of what is locked, and of
        escrows, a clawback takes nothing. What was set aside in the same block counts as well."""
        accounts = {order.account} if order.account else set(accounts_of(self.before, order.party))
        accounts.update(sub_accounts_of(self.after, order.party) if order.party and not order.account else ())
        is_forced = order.power is Power.FORCED_TRANSFER
        for (asset, account, bucket, reference), amount in (Counter(self.spots) + self.found.into).items():
            if account not in accounts or order.asset not in (b"", asset) or bucket in (SETTLING, PAID_IN, PLEDGED):
                continue
            if order.only and reference not in order.only:
                continue
            is_right = bucket is LOCKED or (bucket is ESCROWED and self.row(EscrowRow, reference) is not None)
            if is_right and not is_forced:
                continue
            self.found.leave(asset, account, bucket, amount, reference)
            self.found.gains.add((asset, order.target))
            if is_right:
                self.found.enter(asset, order.target, bucket, amount, reference)
