"""Describes the steps of an approval request in business terms, for the library, the commands and the explorer.

The words come from the operations. Only names and the terms of an instruction that a step refers to are the node's
word, and the terms that it affirms are checked against its digest.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from decimal import Decimal
from fractions import Fraction
from itertools import chain
from typing import Final

from p2pledger.client.api.drafting.drafts import operation_rows
from p2pledger.primitives.chain.transactions import Transfer, decode_operation
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.applications import APPLICATION_ACCOUNT, CallApplication
from p2pledger.primitives.market.drafts import ExecuteDraft, PostDraft, SignDraft, without_stamp
from p2pledger.primitives.market.instructions import Affirm, Instruct, Leg, LegLabel, Origin, legs_digest, terms_digest
from p2pledger.primitives.market.opening_holdings import find_opening_issue
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.approvals import ApprovalStepLine
from p2pledger.primitives.responses.keys import DraftLine
from p2pledger.primitives.responses.labels import security_label
from p2pledger.primitives.responses.matching import InstructionTerms
from p2pledger.primitives.responses.views import LegLine
from p2pledger.primitives.schema.schemas import Operation, operation_name
from p2pledger.primitives.text.amounts import amount_of
from p2pledger.primitives.text.dates import day_text, time_text
from p2pledger.primitives.text.display import escape_invisible
from p2pledger.primitives.text.prices import PRICE_SCALE, price_text

_LABEL_TEXTS: Final = {LegLabel.DELIVERY: "", LegLabel.PRICE: " as price", LegLabel.CHARGE: " as a charge"}


@dataclass(frozen=True, slots=True)
class ApprovalTotal:
    """The sum of ``count`` deliveries of one asset between two accounts. The labels name them for people."""

    deliverer: str
    receiver: str
    asset: str
    amount: Decimal
    count: int
    deliverer_label: str = ""
    receiver_label: str = ""
    asset_label: str = ""


def operations_of(step: ApprovalStepLine | DraftLine) -> tuple[Operation, ...]:
    return tuple([decode_operation(bytes.fromhex(each)) for each in step.operations])


class StepDescriber:
    """Describes steps. The caller first fills ``drafts`` and ``instructions`` with the ``referenced`` records.

    It then fills ``securities`` with the names of those ``assets`` that are not money.
    """

    def __init__(self, steps: Iterable[ApprovalStepLine]) -> None:
        self._steps = {step: operations_of(step) for step in steps}
        self.drafts: dict[bytes, Sequence[Operation]] = {}
        self.instructions: dict[bytes, InstructionTerms] = {}
        self.securities: dict[bytes, str] = {}

    def pending_operations(self) -> list[Operation]:
        """Return the operations of the pending steps, with those of the drafts that they post or sign."""
        return [each for step in self._steps if step.status == "pending" for each in self._operations(step)]

    def referenced(self, field: str) -> set[bytes]:
        """Return the records that pending steps name in the field ``draft`` or ``instruction``, and do not create."""
        return {getattr(each, field, b"") for step in self._steps for each in self._on_existing(step)} - {b""}

    def assets(self) -> set[bytes]:
        """Return the assets in the legs of the steps, and of the instructions that they name."""
        own = (_legs_of(each) for step in self._steps for each in self._operations(step))
        return {leg.asset for legs in chain(own, (each.legs for each in self.instructions.values())) for leg in legs}

    def unverified(self) -> Iterator[int]:
        """Yield the numbers of the pending steps that sign a draft or affirm terms which cannot be shown."""
        for step in self._steps:
            for each in self._on_existing(step):
                is_unseen = hasattr(each, "draft") and not self.drafts.get(each.draft)
                if is_unseen or (isinstance(each, Affirm) and not self._terms(each)):
                    yield step.number

    def texts(self, names: Names) -> tuple[str, ...]:
        """Return each step in words."""
        names = self._with_securities(names)
        return tuple(["; ".join(self._describe_step(step, names)) for step in self._steps])

    def counts(self) -> Mapping[str, int]:
        """Return the number of pending operations of each kind."""
        return dict(Counter(operation_name(type(each)) for each in self.pending_operations()))

    def totals(self, names: Names) -> tuple[ApprovalTotal, ...]:
        """Return the sums that the pending steps transfer, instruct or affirm."""
        names = self._with_securities(names)
        amounts: dict[tuple[bytes, bytes, bytes], list[int]] = {}
        for operation in self.pending_operations():
            affirmed = self._terms(operation) if isinstance(operation, Affirm) else None
            for leg in affirmed.legs if affirmed else _legs_of(operation):
                amounts.setdefault((leg.asset, leg.giver, leg.taker), []).append(leg.amount)
        return tuple([_total(Leg(a, b, asset, sum(x)), len(x), names) for (asset, a, b), x in sorted(amounts.items())])

    def _with_securities(self, names: Names) -> Names:
        """Add labels for the securities that have none yet."""
        labels = {asset: security_label(asset, name) for asset, name in self.securities.items()}
        return replace(names, labels={**labels, **names.labels})

    def _transactions(self, step: ApprovalStepLine) -> Iterator[Sequence[Operation]]:
        """Yield a step's own operations, and then those of each draft that it posts or signs."""
        yield without_stamp(self._steps[step])
        for operation in self._steps[step]:
            if isinstance(operation, PostDraft):
                yield without_stamp(map(decode_operation, operation.operations))
            elif isinstance(operation, SignDraft):
                yield without_stamp(self.drafts.get(operation.draft, ()))

    def _operations(self, step: ApprovalStepLine) -> Iterator[Operation]:
        return chain.from_iterable(self._transactions(step))

    def _on_existing(self, step: ApprovalStepLine) -> Iterator[Operation]:
        """Yield a pending step's operations, except those about a record that their own transaction creates.

        Another transaction may be refused because a record with its identifier, but with other terms, exists.
        """
        for operations in self._transactions(step) if step.status == "pending" else ():
            created = {each.id for each in operations if isinstance(each, Instruct | PostDraft)}
            yield from (x for x in operations if getattr(x, "instruction", getattr(x, "draft", b"")) not in created)

    def _terms(self, operation: Operation) -> InstructionTerms | None:
        """Return the terms of the instruction that an operation names, unless it affirms other ones."""
        found = self.instructions.get(getattr(operation, "instruction", b""))
        if found and isinstance(operation, Affirm):
            legs = (Leg(leg.giver, leg.taker, leg.asset, leg.amount) for leg in found.legs)
            if legs_digest(legs, terms_digest(found.trade_day, found.settle_day, found.calendar)) != operation.legs:
                return None
        return found

    def _describe_step(self, step: ApprovalStepLine, names: Names) -> Iterator[str]:
        """Yield a text for each operation, but one for an opening holding together with its markers."""
        for operations in self._transactions(step):
            issue = find_opening_issue(operations[-3:])
            for operation in operations[:-3] if issue else operations:
                yield self._describe(operation, names)
            if issue:
                units = _total(Leg(issue.target, issue.target, issue.asset, issue.amount), 1, names)
                yield f"issue {units.amount:,f} {units.asset_label} to {units.receiver_label} as an opening holding"

    def _describe(self, operation: Operation, names: Names) -> str:
        name = operation_name(type(operation))
        if isinstance(operation, PostDraft):
            draft = f"draft {operation.id.hex()[:8]}" + " as a separate deal" * operation.separate
            return f"post {draft} for others to sign until {time_text(operation.expires_ms)}"
        if isinstance(operation, SignDraft | ExecuteDraft):
            return f"sign draft {operation.draft.hex()[:8]}"
        terms = [_leg_text(leg, names) for leg in _legs_of(operation)]
        omitted = {"salt", "legs"} if terms or isinstance(operation, Affirm) else {"salt"}
        if len(labels := getattr(operation, "labels", ())) == len(terms):
            terms = [text + _LABEL_TEXTS[label] for text, label in zip(terms, labels, strict=True)]
            omitted.add("labels")
        if labels.count(LegLabel.PRICE) <= 1:  # The payment to the seller is not the whole price otherwise.
            terms += self._price_terms(_legs_of(operation), names)
        if isinstance(operation, CallApplication):
            omitted.add("payments")
        if isinstance(operation, Instruct):
            name = f"{name} {escape_invisible(operation.own_reference)}".strip()
            omitted |= _implied_fields(operation)
        if isinstance(operation, Transfer) and operation.reference:
            terms.append(f"reference {escape_invisible(repr(operation.reference))}")
        if found := self._terms(operation):
            legs = ", ".join([*(_leg_text(leg, names) for leg in found.legs), *self._price_terms(found.legs, names)])
            name = f"{name} {escape_invisible(found.own_reference or found.reference)}".strip()
            terms.append(f"{'so far ' * bool(terms)}({legs}, on {day_text(found.settle_day)})")
        elif isinstance(operation, Affirm) and operation.instruction in self.instructions:
            terms.append("THE TERMS HAVE CHANGED")
        rows = [] if isinstance(operation, Transfer) else operation_rows([operation], names)[1:]
        terms += [f"{label.strip()} {value}" for label, value in rows if label.split()[0] not in omitted]
        return f"{name}: {', '.join(terms)}"

    def _price_terms(self, legs: Sequence[Leg | LegLine], names: Names) -> Iterator[str]:
        """Yield the price, if these legs deliver one security for one payment."""
        deliveries = [leg for leg in legs if leg.asset in self.securities]
        if len(deliveries) != 1 or not (delivery := deliveries[0]).amount:
            return
        payments = [x for x in legs if x is not delivery and (x.giver, x.taker) == (delivery.taker, delivery.giver)]
        if len(payments) == 1:
            paid, units = (Fraction(_total(leg, 1, names).amount) for leg in (payments[0], delivery))
            price = paid / units * PRICE_SCALE
            about = "" if price.denominator == 1 else "about "
            yield f"price {about}{price_text(round(price), PRICE_SCALE // 100)} a unit"


def _implied_fields(instruct: Instruct) -> set[str]:
    """Return the fields that add nothing to an instruction's own reference and legs."""
    sides = {account for leg in instruct.legs for account in (leg.giver, leg.taker)}
    is_implied = {
        "own_reference": True,
        "origin": instruct.origin == Origin.PARTY,
        "counterparty": sides == {instruct.by, instruct.counterparty},
        "tolerance": not instruct.tolerance,
        "leg_count": instruct.leg_count == len(instruct.legs),
    }
    return {field for field in is_implied if is_implied[field]}


def _legs_of(operation: Operation) -> Sequence[Leg | LegLine]:
    if isinstance(operation, Transfer):
        return [Leg(operation.source, operation.target, operation.asset, operation.amount)]
    if isinstance(operation, CallApplication):
        return [Leg(operation.by, APPLICATION_ACCOUNT, each.asset, each.amount) for each in operation.payments]
    return [each for each in getattr(operation, "legs", ()) if isinstance(each, Leg)]


def _total(leg: Leg | LegLine, count: int, names: Names) -> ApprovalTotal:
    deliverer, receiver = (escape_invisible(names.name_of(each) or each.hex()) for each in (leg.giver, leg.taker))
    amount = amount_of(leg.amount, names.decimals.get(leg.asset, 0))
    labels = [escape_invisible(names.display_name(each)) for each in (leg.giver, leg.taker)]
    if leg.taker == APPLICATION_ACCOUNT:
        labels[1] = "the application"
    asset = escape_invisible(names.asset_label(leg.asset))
    return ApprovalTotal(deliverer, receiver, asset_text(leg.asset), amount, count, labels[0], labels[1], asset)


def _leg_text(leg: Leg | LegLine, names: Names) -> str:
    return total_text(_total(leg, 1, names))


def total_text(total: ApprovalTotal) -> str:
    return f"{total.deliverer_label} delivers {total.amount:,f} {total.asset_label} to {total.receiver_label}"
