"""The salts by which the ledger refuses the repeat of an operation that has a business reference.

These are an instruction and a trading order with a ``reference``, a contract with a ``contractID``, and a seizure or
a partial freeze with its legal ``document``.

The ledger refuses a used identifier, and an identifier follows from the sender and the salt. So a salt that follows
from the reference and the terms makes a repeat fail with ``identifier_used``, under every rules version, whichever
process sends it, and for the duplicate window after its record has retired. These salts must never change.

These are the *public* salts. From rules version 10 on, clients replace their last bytes by random ones before they sign
(``schema/salts.py``), and the ledger still finds the first record (``market/conditions/repeats.py``).

A reference counts exactly as written, since a firm may number its trades in letters of both cases.

A cancelled instruction keeps its identifier, so each *entry* of the same terms has a number. The view
``instruction_entries`` finds the first number whose instruction was not cancelled.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from hashlib import sha256
from operator import itemgetter
from typing import Any, Final, TypeGuard, cast

from p2pledger.primitives.codec import Value, decode, encode
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.contracts import AgreeContract
from p2pledger.primitives.market.instructions import Instruct, Leg, LegLabel, Origin
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.market.trading import EnterTradingOrder
from p2pledger.primitives.names import asset_text, is_valid_isin, object_id
from p2pledger.primitives.schema.salts import MARKER, SHARED_BYTES, public_salt
from p2pledger.primitives.schema.schemas import Operation

MAX_ENTRIES: Final = 64
"""How often the same instruction can be cancelled and entered again."""
SECOND_ROLES: Final = ("RPL", "PFL", "PF", "SEL")
"""One of each pair of opposite roles in a contract."""
VIEWPOINT_TERMS: Final = ("contractRole", "creatorID", "counterpartyID", "contractDealDate", "statusDate")
"""The terms of a contract that depend on who books it, and when."""
_CUMULATIVE_POWERS: Final = (Power.PARTIAL_FREEZE, Power.CLAWBACK, Power.FORCED_TRANSFER)


def with_derived_salt(operation: Operation) -> Operation:
    """Return an operation with the salt of its business reference and terms; one without a reference unchanged."""
    if is_named_by_terms(operation):
        return replace(operation, salt=entry_salt(operation))
    if isinstance(operation, EnterTradingOrder) and operation.reference and not operation.replaces:
        return replace(operation, salt=_order_salt(operation))
    if isinstance(operation, AgreeContract) and (salt := _contract_salt(operation)):
        return replace(operation, salt=salt)
    if isinstance(operation, Order) and operation.power in _CUMULATIVE_POWERS and any(operation.document):
        return replace(operation, salt=_seizure_salt(operation))
    return operation


def has_derived_salt(operation: Any) -> bool:
    """Return whether an operation's salt follows from its reference and terms, whatever its entry and its tail."""
    derived: Any = with_derived_salt(operation)
    return derived is not operation and derived.salt[: SHARED_BYTES - 1] == operation.salt[: SHARED_BYTES - 1]


def is_named_by_terms(operation: Operation) -> TypeGuard[Instruct]:
    """Return whether an operation is an instruction with a common reference only. An own reference has its own salt."""
    return isinstance(operation, Instruct) and bool(operation.reference) and not operation.own_reference


def entry_salt(instruction: Instruct, number: int = 0) -> bytes:
    """Return the salt of an instruction's entry. It covers the reference, the dates and the legs in any order.

    It omits the amounts of fees, and the prices of a venue that deals. A closed network hides them from other
    participants, who see the identifier and could try amounts against it.
    """
    fees = omitted_payments(instruction)
    legs = sorted((leg.giver, leg.taker, leg.asset, 0 if leg in fees else leg.amount) for leg in instruction.legs)
    days = instruction.trade_day, instruction.settle_day
    terms = instruction.reference, *days, tuple(legs)
    return _salt_of("instruction", *terms, reference=instruction.reference, number=number)


def omitted_payments(instruction: Instruct) -> set[Leg]:
    """Return the legs whose amounts ``entry_salt`` omits."""
    return _possible_fees(instruction) | _private_payments(instruction)


def private_prices(instruction: Instruct) -> set[Leg]:
    """Return those of the omitted payments that may be prices."""
    if instruction.labels:
        marked = zip(instruction.legs, instruction.labels, strict=False)
        return omitted_payments(instruction) & {leg for leg, label in marked if label is LegLabel.PRICE}
    return _private_payments(instruction) - _possible_fees(instruction)


def announcement_salt(announcement: Operation, number: int) -> bytes:
    """Return the salt of a corporate action, offering or vote. ``number`` counts equal ones that were withdrawn."""
    terms = [field.encode(getattr(announcement, field.name)) for field in announcement.form if field.name != "salt"]
    return _digest_of("announcement", announcement.code, tuple(terms), number)[:16]


def _payments(instruction: Instruct) -> set[Leg]:
    return {leg for leg in instruction.legs if not is_valid_isin(asset_text(leg.asset).partition("@")[0])}


def _private_payments(instruction: Instruct) -> set[Leg]:
    """Return the payments that a seller or a buyer may not see, however large they are.

    These are a venue's payments in a trade of two others, and a seller's payments to an account that does not trade.
    """
    venue, payments = instruction.by if instruction.origin is Origin.VENUE else b"", _payments(instruction)
    deliveries = [leg for leg in instruction.legs if leg not in payments]
    buyers = {leg.taker for leg in deliveries}
    traders = buyers | {leg.giver for leg in deliveries}
    of_venue = {leg for leg in payments if venue in (leg.giver, leg.taker) and len(traders - {venue}) > 1}
    return of_venue | {leg for leg in payments if leg.giver in traders - buyers and leg.taker not in traders}


def _possible_fees(instruction: Instruct) -> set[Leg]:
    """Return the payments to or from the venue, and those that get nothing in return, unless they may be prices.

    A price can come from another account than the buyer's, or go to another than the seller's. So the largest payment
    to each seller is no fee, nor is the largest in each money of the trade, nor any if all legs look like fees.
    """
    venue = instruction.by if instruction.origin is Origin.VENUE else b""
    routes = {(leg.giver, leg.taker) for leg in instruction.legs}
    payments = _payments(instruction)
    fees = {leg for leg in payments if venue in (leg.giver, leg.taker) or (leg.taker, leg.giver) not in routes}
    if not fees or fees.issuperset(instruction.legs):
        return set()
    sellers = {leg.giver for leg in instruction.legs if leg not in payments}
    fees -= _largest([leg for leg in payments if leg.taker in sellers], lambda leg: leg.taker + leg.asset)
    monies = {leg.asset for leg in payments - fees or payments}
    return fees - _largest([leg for leg in payments if leg.asset in monies], lambda leg: leg.asset)


def _largest(legs: Sequence[Leg], group_of: Callable[[Leg], bytes]) -> set[Leg]:
    """Return the legs with the largest amount of their group. All equal ones count, so their order does not matter."""
    amounts = {group_of(leg): leg.amount for leg in sorted(legs, key=lambda leg: leg.amount)}
    return {leg for leg in legs if leg.amount == amounts[group_of(leg)]}


def _order_salt(order: EnterTradingOrder) -> bytes:
    """The expiry does not count, since a repeated call computes it anew from a duration."""
    terms = order.account, order.book, int(order.side), order.quantity, order.price
    return _salt_of("order", order.reference, *terms, reference=order.reference)


def mirror_id(contract: AgreeContract) -> bytes:
    """Return the identifier that a contract has if its other side agrees it; empty unless its salt is public."""
    return object_id(contract.code, contract.other, contract.salt) if contract.salt == _contract_salt(contract) else b""


def _contract_salt(contract: AgreeContract) -> bytes:
    """Return the same salt for both sides' versions of a contract; empty without a ``contractID``.

    Terms are a version and (name, text) pairs. The ledger refuses malformed ones, whatever their salt.
    """
    try:
        _, pairs = cast("Any", decode(contract.terms, limit_bytes=len(contract.terms), what="contract"))
        terms, sides = dict(pairs), (contract.by, contract.other)
        first, second = reversed(sides) if terms.get("contractRole") in SECOND_ROLES else sides
        return _salt_of("contract", first, second, _without_viewpoint(pairs)) if "contractID" in terms else b""
    except PeerFault, LookupError, TypeError, ValueError:
        return b""


def _without_viewpoint(pairs: Any) -> Value:
    """Return a contract's terms, and those of its parts, without the ones that depend on who books it, and when."""
    terms = {name: text for name, text in pairs if name not in VIEWPOINT_TERMS}
    parts = sorted(terms.pop("contractStructure", ()), key=itemgetter(0))
    return tuple(terms.items()), *((role, of if isinstance(of, str) else _without_viewpoint(of)) for role, of in parts)


def _seizure_salt(order: Order) -> bytes:
    """The deadlines do not count, for the same reason. Nor does the approver, who may be another on a second try."""
    scope = order.party, order.account, order.asset, order.quantity, order.only
    return _salt_of("seizure", order.document, int(order.power), *scope, order.target)


def _salt_of(*terms: Value, reference: str = "", number: int = 0) -> bytes:
    """An entry's number changes only the digest's last byte, so that one hash can verify the salt of any entry."""
    head = bytearray(MARKER + _digest_of(*terms))
    head[SHARED_BYTES - 1] ^= number
    return public_salt(bytes(head), reference)


def _digest_of(*terms: Value) -> bytes:
    return sha256(b"p2pledger repeat\0" + encode(terms)).digest()
