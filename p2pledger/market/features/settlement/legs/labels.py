"""Defines a trade's price, and so its charges (docs/reference/protocol/settlement.md#charges).

The *traders* are the firms that deliver and receive the securities, or the accounts if they belong to one firm. The
*price* is the money that passes between the traders, or that the instruction marks as price because a paying agent
pays or receives it. Every other money leg is a *charge*. An instruction without a security has no charges.

An unpaid charge can become a mere debt while the securities are delivered. So an instruction without marks is refused
if one of its charges might be the price:

- a trader receives it from somebody else than a trader or a venue;
- in its money, the charges that no seller pays exceed the price. Beside a price, payments to a venue do not count.

Legs are labelled once, at entry. The core does the same (``native/market/charges.c``): keep both in sync.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import has_role, holder_of, signer_of
from p2pledger.market.features.settlement.legs.inferred_labels import infer_labels, is_bare_exchange
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, price_height
from p2pledger.market.rule import Refused, require_asset
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import LegLabel
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role


class _Payment(NamedTuple):
    """A money leg with its number. Its payer and payee are firms, or accounts in a trade within one firm."""

    number: int
    leg: LegRow
    payer: bytes
    payee: bytes


class _Roles(NamedTuple):
    """Who trades in an instruction, and who pays whom. A *seller* is a trader that receives no security."""

    traders: set[bytes]
    sellers: set[bytes]
    payments: list[_Payment]
    is_within_firm: bool

    def is_between_traders(self, payment: _Payment) -> bool:
        return payment.payer != payment.payee and {payment.payer, payment.payee} <= self.traders

    def is_side_payment(self, payment: _Payment) -> bool:
        """Return whether a payment is a charge, unless it is marked as price."""
        return bool(self.traders) and not self.is_between_traders(payment)

    @property
    def side_payments(self) -> list[_Payment]:
        return [each for each in self.payments if self.is_side_payment(each)]


def _roles_in(books: Books, legs: Sequence[LegRow]) -> _Roles:
    is_cash = [require_asset(books, leg.asset).kind is AssetKind.MONEY for leg in legs]
    ends = [(holder_of(books, leg.giver), holder_of(books, leg.taker)) for leg in legs]
    is_within_firm = len({firm for at, pair in enumerate(ends) if not is_cash[at] for firm in pair}) == 1
    if is_within_firm:
        ends = [(leg.giver, leg.taker) for leg in legs]
    deliveries = [pair for at, pair in enumerate(ends) if not is_cash[at]]
    traders = {end for pair in deliveries for end in pair}
    payments = [_Payment(at, leg, *ends[at]) for at, leg in enumerate(legs) if is_cash[at]]
    return _Roles(traders, traders - {receiver for _, receiver in deliveries}, payments, is_within_firm)


# Entry


def label_legs(books: Books, legs: Sequence[LegRow], labels: Sequence[LegLabel]) -> list[LegRow]:
    """Return a new instruction's legs with their labels. ``labels`` has one for each leg, or none.

    Refuse with ``bad_legs`` if a label does not fit its leg, and with ``price_unclear`` if labels are needed.
    """
    if not labels and is_bare_exchange(books, legs):
        return list(legs)
    roles = _roles_in(books, legs)
    if labels:
        _validate_labels(roles, labels)
        return with_labels(legs, labels)
    if unclear := _first_unclear(books, roles):
        raise Refused(Reason.PRICE_UNCLEAR, f"leg {unclear.number}: mark it as price or as charge")
    return _with_default_labels(legs, roles)


def with_labels(legs: Sequence[LegRow], labels: Sequence[LegLabel]) -> list[LegRow]:
    return [replace(leg, is_charge=label is LegLabel.CHARGE) for leg, label in zip(legs, labels, strict=True)]


def _with_default_labels(legs: Sequence[LegRow], roles: _Roles) -> list[LegRow]:
    charges = {each.number for each in roles.side_payments}
    return [replace(leg, is_charge=number in charges) for number, leg in enumerate(legs)]


def _validate_labels(roles: _Roles, labels: Sequence[LegLabel]) -> None:
    payments = {each.number: each for each in roles.payments}
    for number, label in enumerate(labels):
        if fault := _fault_of(roles, payments.get(number), label):
            raise Refused(Reason.BAD_LEGS, f"leg {number}: {fault}")


def _fault_of(roles: _Roles, payment: _Payment | None, label: LegLabel) -> str:
    """Return why a label does not fit a payment, or a delivery if ``payment`` is None; empty if it fits."""
    if payment is None:
        return "" if label is LegLabel.DELIVERY else "a security is neither price nor charge"
    if label is LegLabel.DELIVERY:
        return "mark all money legs, or none"
    if label is LegLabel.CHARGE and not roles.traders:
        return "without a security there is no charge"
    # Within one firm, it can be the broker's commission on a trade with its own customer.
    if label is LegLabel.CHARGE and roles.is_between_traders(payment) and not roles.is_within_firm:
        return "money between the two firms is the price"
    return ""


def _first_unclear(books: Books, roles: _Roles) -> _Payment | None:
    """Return the first charge of unmarked legs that might be the price, or a part of it."""
    room, has_price = Counter[bytes](), False
    for price in filter(roles.is_between_traders, roles.payments):
        room[price.leg.asset] += price.leg.amount
        has_price = True
    for charge in roles.side_payments:
        leg = charge.leg
        comes_from_outside = charge.payee in roles.traders and charge.payer not in roles.traders
        if comes_from_outside and not has_role(books, leg.giver, Role.VENUE):
            return charge
        if charge.payer in roles.sellers or (has_price and has_role(books, leg.taker, Role.VENUE)):
            continue
        room[leg.asset] -= leg.amount
        if room[leg.asset] < 0:
            return charge
    return None


# Labelled legs


def default_labelling(books: Books, legs: Sequence[LegRow]) -> list[LegRow] | None:
    """Return legs with the labels that they would get without marks; None if they would be refused."""
    roles = _roles_in(books, legs)
    return None if _first_unclear(books, roles) else _with_default_labels(legs, roles)


def comparison_legs(
    books: Books, row: InstructionRow, legs: Sequence[LegRow], venue: bytes | None = None
) -> list[LegRow]:
    """Return an instruction's present or agreed legs, with the labels by which it is compared with others.

    These are its own labels. But a trade from before rules version 10 settles by inferred labels or none, and must
    still equal a later statement of it. So it is read as if it had entered today, unless that would be refused.

    ``venue`` replaces its place of trade, on which only inferred labels depend.
    """
    if is_bare_exchange(books, legs) or 0 < (height := price_height(books)) <= row.entry.height:
        return list(legs)
    if height and (labelled := default_labelling(books, legs)):
        return labelled
    return infer_labels(books, legs, row.place_of_trade if venue is None else venue)


def has_unclear_price(books: Books, row: InstructionRow, legs: Sequence[LegRow]) -> bool:
    """Return whether an instruction is from before rules version 10, and would need marks today."""
    if is_bare_exchange(books, legs) or price_height(books) <= row.entry.height:
        return False
    return default_labelling(books, legs) is None


def labels_of(books: Books, legs: Sequence[LegRow]) -> tuple[LegLabel, ...]:
    """Return the label of each labelled leg."""
    labels = [LegLabel.DELIVERY] * len(legs)
    for payment in _roles_in(books, legs).payments:
        labels[payment.number] = LegLabel.CHARGE if payment.leg.is_charge else LegLabel.PRICE
    return tuple(labels)


def needed_labels(books: Books, legs: Sequence[LegRow]) -> tuple[LegLabel, ...]:
    """Return the ``labels`` of an operation that restates labelled legs; none if it can do without."""
    if not price_height(books) or default_labelling(books, legs) == list(legs):
        return ()
    return labels_of(books, legs)


def has_agents_price(books: Books, legs: Sequence[LegRow]) -> bool:
    """Return whether some of the price does not pass between the traders."""
    return any(not each.leg.is_charge for each in _roles_in(books, legs).side_payments)


def has_charge_between_traders(books: Books, legs: Sequence[LegRow]) -> bool:
    roles = _roles_in(books, legs)
    return any(each.leg.is_charge and roles.is_between_traders(each) for each in roles.payments)


def foreign_legs(books: Books, sender: bytes, legs: Sequence[LegRow]) -> list[int]:
    """Return the numbers of the legs that a closed network hides from an instruction's sender.

    These are the charges, and the prices of a venue that deals, which the sender neither pays nor receives. It must
    have the keys of the payer or the payee, or be their firm.
    """
    if is_bare_exchange(books, legs):
        return []
    signer, roles, foreign = signer_of(books, sender), _roles_in(books, legs), []
    for payment in roles.payments:
        ends = payment.leg.giver, payment.leg.taker
        if any(signer in (end, holder_of(books, end)) for end in ends):
            continue
        has_agent = roles.is_side_payment(payment)
        if payment.leg.is_charge or (has_agent and any(has_role(books, end, Role.VENUE) for end in ends)):
            foreign.append(payment.number)
    return foreign
