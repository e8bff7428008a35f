"""Term sheets: a contract's terms in words, and the differences between two contracts in terms and payments."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any, Final

from p2pledger.market.contracts.decimals import number_text
from p2pledger.market.contracts.moments import DAY, Cycle, moment_text
from p2pledger.market.contracts.running import Event
from p2pledger.market.contracts.terms import KINDS, Reference, Terms
from p2pledger.market.contracts.words import CHOICES, ROLES, TERMS, Label
from p2pledger.primitives.deferred import dataclass

_PLACES: Final = 2


@dataclass(frozen=True, slots=True)
class Line:
    """One line of a term sheet. ``part`` names the inner contract that has the term, and is empty for the outer one."""

    part: Label
    term: str
    formal: str
    label: Label
    value: Label


@dataclass(frozen=True, slots=True)
class Difference:
    """A term in which two contracts differ. The text is empty for a contract that lacks the term."""

    part: Label
    term: str
    label: Label
    one: Label
    other: Label


@dataclass(frozen=True, slots=True)
class Payments:
    """The payments of two contracts on one day, or in total."""

    day: str
    currency: str
    first: int
    second: int


_OWN: Final = Label("", "")


def sheet_of(terms: Terms, part: Label = _OWN) -> Iterator[Line]:
    """Yield the lines of a term sheet, ordered by parties, subject, dates and amounts. Inner contracts come last."""
    for name, value in terms.given.items():
        if name != "contractStructure":
            kind = KINDS[name]
            items = value if kind.is_list else (value,)
            formal = ", ".join(map(kind.write, items))
            stated = [in_words(name, item) for item in items]
            both = Label(", ".join(each.english for each in stated), "，".join(each.chinese for each in stated))
            yield Line(part, name, formal, TERMS[name], both)
    for place, reference in enumerate(terms.contractStructure):
        earlier = sum(each.role == reference.role for each in terms.contractStructure[:place])
        yield from _inner(reference, part, f" {earlier + 1}" if earlier else "")


def _inner(reference: Reference, part: Label, number: str) -> Iterator[Line]:
    """Yield the lines of an inner contract. ``number`` distinguishes several with the same role."""
    role = Label(*(f"{each}{number}" for each in ROLES[reference.role]))
    name = Label(*(f"{outer}, {inner}".removeprefix(", ") for outer, inner in zip(part, role, strict=True)))
    if reference.terms is not None:
        yield from sheet_of(reference.terms, name)
    else:
        code = Label(reference.code, reference.code)
        yield Line(part, "contractStructure", f"{reference.role} {reference.code}", role, code)


def in_words(name: str, value: Any) -> Label:
    """Return one value of a term in both languages."""
    kind = KINDS[name]
    if stated := CHOICES.get((name, str(value))):
        return stated
    if name == "fixingPeriod" and not value.months:
        return Label(f"{value.days} business day{'s' * (value.days != 1)}", f"{value.days}个营业日")
    if isinstance(value, Cycle):
        return _cycle_words(value, kind.name == "cycle")
    if kind.name == "moment":
        day, clock = moment_text(value).split("T")
        return Label(*[day if clock == "00:00:00" else f"{day} {clock}"] * 2)
    if kind.name == "rate":
        return Label(*[f"{number_text(value * 100)} %"] * 2)
    if kind.name == "amount":
        return Label(*[_grouped(number_text(value))] * 2)
    return Label(*[kind.write(value)] * 2)


def _cycle_words(cycle: Cycle, is_repeated: bool) -> Label:
    count, unit, chinese = (cycle.months, "month", "个月") if cycle.months else (cycle.days, "day", "天")
    if count and count % 12 == 0 and cycle.months:
        count, unit, chinese = count // 12, "year", "年"
    english = unit if is_repeated and count == 1 else f"{count} {unit}{'s' * (count != 1)}"
    stub = Label(", with a long last period", "，不足一期并入末期") if cycle.long_stub else _OWN
    if not is_repeated:
        return Label(english, f"{count}{chinese}")
    return Label(f"every {english}{stub.english}", f"每{count}{chinese}{stub.chinese}")


def _grouped(text: str) -> str:
    whole, point, fraction = text.partition(".")
    return f"{int(whole):,}{point}{fraction}" if whole != "-0" else text


def amount_text(amount: int) -> str:
    """Format an amount of money with two decimals and thousands separators."""
    whole, _, fraction = number_text(amount, _PLACES).partition(".")
    return f"{'-' if whole.startswith('-') else ''}{abs(int(whole)):,}.{fraction.ljust(_PLACES, '0')}"


def differences(first: Terms, second: Terms) -> list[Difference]:
    """Return the terms in which two contracts differ."""
    one, other = (
        {(line.part, line.term, line.label): line.value for line in sheet_of(each)} for each in (first, second)
    )
    return [
        Difference(*key, one.get(key, _OWN), other.get(key, _OWN))
        for key in dict.fromkeys((*one, *other))
        if one.get(key) != other.get(key)
    ]


def payments(first: Iterable[Event], second: Iterable[Event]) -> list[Payments]:
    """Return the days on which two contracts pay differently, and each one's total by currency."""
    days: defaultdict[tuple[int, str], list[int]] = defaultdict(lambda: [0, 0])
    for place, events in enumerate((first, second)):
        for event in events:
            days[event.time // DAY, event.currency][place] += event.payoff
    found: list[Payments] = []
    sums: defaultdict[str, list[int]] = defaultdict(lambda: [0, 0])
    for (day, currency), amounts in sorted(days.items()):
        if amount_text(amounts[0]) != amount_text(amounts[1]):
            found.append(Payments(moment_text(day * DAY)[:10], currency, *amounts))
        sums[currency] = [total + amount for total, amount in zip(sums[currency], amounts, strict=True)]
    changed = dict.fromkeys(each.currency for each in found)
    return found + [Payments("in all", currency, *sums[currency]) for currency in changed]
