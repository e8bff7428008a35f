"""Contracts, with their term sheets and projected payments."""

from __future__ import annotations

from typing import Annotated, Final

from p2pledger.market.contracts.decimals import number_of
from p2pledger.market.contracts.moments import moment_text
from p2pledger.market.contracts.observed import Observed
from p2pledger.market.contracts.running import Event
from p2pledger.market.contracts.sheets import amount_text, sheet_of
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.contracts.words import CHOICES, EVENTS, Label
from p2pledger.market.features.contracts import reports
from p2pledger.oversight.reports.trail.contracts import Observation
from p2pledger.oversight.reports.trail.indexed import is_indexed
from p2pledger.oversight.reports.trail.replay import trail
from p2pledger.oversight.reports.trail.rows import Change
from p2pledger.oversight.reports.trail.subject import find_subject
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.contracts import AgreeContract, AgreeMargin
from p2pledger.primitives.responses.contract_texts import ContractTexts
from p2pledger.primitives.responses.views import ContractLine, Contracts
from p2pledger.primitives.schema.field_types import Account, Reference
from p2pledger.primitives.schema.schemas import within
from p2pledger.services.web.read_context import ReadContext, TooLong
from p2pledger.services.web.resources import Limit, Offset, Resource, read


@dataclass(frozen=True, slots=True)
class Words:
    english: str
    chinese: str


@dataclass(frozen=True, slots=True)
class SheetLine:
    """One term of a contract. ``part`` names the inner contract, and is empty for the contract itself. ``formal`` is
    the machine-readable value."""

    part: Words
    term: str
    label: Words
    value: Words
    formal: str


@dataclass(frozen=True, slots=True)
class FlowLine:
    """A payment. ``amount`` is positive if ``by`` receives it, and negative if ``by`` pays it. ``left`` is the
    outstanding principal; it is empty in an audit trail."""

    time: str
    event: str
    what: Words
    amount: str
    asset: str
    left: str


@dataclass(frozen=True, slots=True)
class ContractAnswer:
    """A contract with its term sheet and projected payments.

    If the payments depend on an unknown value, ``flows`` is empty and ``unknown`` names the value. The parameter
    ``assume`` can supply it. ``text_hashes`` are those of its legal text, and of its margin agreement's.
    """

    contract: ContractLine
    type: Words
    sheet: tuple[SheetLine, ...]
    flows: tuple[FlowLine, ...]
    unknown: str
    text_hashes: tuple[str, ...] = ()


def _words(stated: Label) -> Words:
    return Words(stated.english, stated.chinese)


def contract(
    context: ReadContext, contract: Reference, assume: Annotated[str, within(0, 1_000)] = ""
) -> ContractAnswer:
    """One contract with its term sheet and projected payments. ``assume`` supplies unknown values, separated by commas,
    such as SHIBOR-3M=0.018."""
    found: Contracts = context.view("contract_with_progress", contract)
    [line] = found.lines
    terms = Terms.decode(line.terms)
    sheet = [
        SheetLine(_words(one.part), one.term, _words(one.label), _words(one.value), one.formal)
        for one in sheet_of(terms)
    ]
    assumed = _assumed(assume)
    flows: list[Event] = []
    unknown = ""
    try:
        flows = projected(context, line, terms, assumed)
    except InvalidInput as error:
        unknown = str(error)
    reported = tuple([_flow(event) for event in flows if event.payoff])
    texts: ContractTexts = context.view("contract_texts", contract)
    signed = [decode_operation(each) for each in (texts.agreement, texts.margin) if each]
    hashes = tuple([x.text_hash.hex() for x in signed if isinstance(x, AgreeContract | AgreeMargin) and x.text_hash])
    type_ = _words(CHOICES["contractType", terms.contractType])
    return ContractAnswer(line, type_, tuple(sheet), reported, unknown, hashes)


def _assumed(text: str) -> Observed:
    values = {}
    for part in filter(None, map(str.strip, text.split(","))):
        code, _, value = part.rpartition("=")
        try:
            if not code:
                raise ValueError("it has no code")
            if code in values:
                raise ValueError("its code is given twice")
            values[code] = number_of(value)
        except ValueError as error:
            raise InvalidInput(f"{part!r}: {error}", hint="Write SHIBOR-3M=0.018", code="bad_assumption") from None
    return Observed().assuming(values)


def projected(context: ReadContext, line: ContractLine, terms: Terms, assumed: Observed) -> list[Event]:
    """Return the remaining events of a contract, from the side of ``by``."""
    return reports.projected(
        context.read.books, terms, line.state, line.exercised, line.rules_version, assumed, line.progress
    )


def _flow(event: Event) -> FlowLine:
    amount, left = (amount_text(each).replace(",", "") for each in (event.payoff, event.notional))
    return FlowLine(moment_text(event.time), event.type, _words(EVENTS[event.type]), amount, event.currency, left)


def _rounded(payoff: str) -> str:
    return amount_text(number_of(payoff)).replace(",", "")


def contracts(context: ReadContext, who: Account) -> Contracts:
    """The open contracts of a party, by their next event."""
    found: Contracts = context.whole(Contracts, "contracts_page", who)
    return found


@dataclass(frozen=True, slots=True)
class TrailTransaction:
    """A transaction in an audit trail. ``refusal`` is empty if it succeeded."""

    id: bytes
    operations: tuple[str, ...]
    refusal: str


@dataclass(frozen=True, slots=True)
class TrailLine:
    """One block that changed a contract: its transactions, the executed events with the published values that they
    read, and the changed records."""

    height: int
    time_ms: int
    transactions: tuple[TrailTransaction, ...]
    events: tuple[FlowLine, ...]
    observed: tuple[Observation, ...]
    changes: tuple[Change, ...]


@dataclass(frozen=True, slots=True)
class ContractTrail:
    lines: tuple[TrailLine, ...]
    next: int


def contract_trail(context: ReadContext, contract: Reference, after: Offset = 0, limit: Limit = 50) -> ContractTrail:
    """The audit trail of a contract after a height, the oldest block first."""
    context.view("contract", contract)  # It refuses a reader who is not entitled.
    subject = find_subject(context.read, contract.hex(), "contract", context.past)
    if not is_indexed(context.past, subject, after):
        hint = "Use p2pledger audit trail, which executes the blocks again"
        raise TooLong("the index does not cover the whole life of this contract", hint=hint)
    lines: list[TrailLine] = []
    for step in trail(context.past, context.read, subject, after):
        if len(lines) == limit or (lines and context.is_late):
            return ContractTrail(tuple(lines), lines[-1].height)
        sent = tuple([TrailTransaction(each.transaction, each.operations, each.refusal) for each in step.actions])
        events = tuple(
            [
                FlowLine(each.time, each.type, _words(EVENTS[each.type]), _rounded(each.payoff), each.currency, "")
                for execution in step.executions
                for each in execution.events
            ]
        )
        observed = tuple([each for execution in step.executions for each in execution.observed])
        lines.append(TrailLine(step.height, step.time_ms, sent, events, observed, step.changes))
    return ContractTrail(tuple(lines), 0)


_TAG: Final = "Contracts"
RESOURCES: Final[tuple[Resource, ...]] = (
    read("/contracts/{contract}", contract, _TAG),
    read("/contracts/{contract}/trail", contract_trail, _TAG),
    read("/parties/{who}/contracts", contracts, _TAG),
)
