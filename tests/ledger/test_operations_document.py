"""docs/reference/operations.md and reason-codes.md: written from the forms, the rules, the guards and the reasons.

`pytest tests/ledger/test_operations_document.py --rewrite` writes them anew.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from p2pledger.ledger.market.move import GUARDS, SUPPLY_GUARDS
from p2pledger.ledger.operations import RULES
from p2pledger.primitives.chain.transactions import OPERATIONS
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.notation.operations import expected
from p2pledger.primitives.reasons import REASONS
from p2pledger.primitives.schema.forms import Field, Form, ListOf, Operation, Record, Row, Shape, operation_name
from tests.golden import check_golden

DOCUMENT = Path(__file__).resolve().parents[2] / "docs/reference/operations.md"
REASONS_PAGE = DOCUMENT.with_name("reason-codes.md")
HEADINGS = ("who may", "signed by", "needs", "changes", "refuses", "asks")
SUBJECTS = (
    (1, "Holdings, accounts, native money and validators"),
    (26, "Key recovery"),
    (32, "Parties, accounts in custody, permissions, instruments and claims"),
    (45, "Posted drafts"),
    (50, "Instructions, offers, calendars and venues"),
    (65, "Money, payments and links between registers"),
    (80, "Orders of authority and escrows"),
    (96, "Netting"),
    (104, "Repos and pledges"),
    (116, "Limits and committed positions"),
)
"""The first code of each subject, and its title."""

PREAMBLE = """\
# Operations

*Written by `pytest tests/ledger/test_operations_document.py --rewrite` from the forms of the operations
(`p2pledger/primitives`) and the docstrings of their rules (`p2pledger/ledger`). Do not edit it.*

A transaction carries a list of operations; all of them succeed, or nothing changes. On the wire an operation is the
array of its code and its fields in the order of its table ([protocol](protocol/transactions.md));
bytes of another form are refused before they reach the ledger. The last column says how people write a field:
`p2pledger market`, scenario files and views agree on it. An operation that makes an object may carry a *salt*, by which
its maker tells alike objects apart; the identifier of the object follows from it ([tags](protocol/encoding.md)), and
clients draw one where none is given.

What a rule refuses is checked in the order in which it stands there; the first that applies decides. *The guards* are
asked whenever units move: [Reason codes](reason-codes.md) says which guard refuses what, and what each reason means.
"""

REASONS_PREAMBLE = """\
# Reasons

*Written by `pytest tests/ledger/test_operations_document.py --rewrite` from the table of reasons and the docstrings of
rules and guards. Do not edit it.*

A transaction that is refused changes nothing. Its receipt has one reason, and the commands name the rule behind it.
Codes 100 to 199 are answers of a node, which has not handed the transaction on. All others stand in receipts.
"""

EVERY_TRANSACTION = ("expired", "too_far_ahead", "duplicate", "fee_too_low", "unauthorised", "cannot_pay_fee")
"""What is checked before any operation (``ledger/transition.py``)."""


def first_sentence(text: str) -> str:
    return re.split(r"(?<=\.)\s", " ".join(text.split()), maxsplit=1)[0]


def marked(text: str) -> str:
    """A docstring as Markdown: one line for each paragraph, code as code."""
    paragraphs = [" ".join(part.split()) for part in text.strip().split("\n\n")]
    return "\n\n".join(paragraphs).replace("``", "`")


def headings(rule: object) -> dict[str, str]:
    """What the docstring of a rule says under each heading."""
    found: dict[str, str] = {}
    heading = ""
    for line in (type(rule).__doc__ or "").split("\n"):
        match = re.match(r"^ {4}(\w+(?: \w+)?) {2,}(\S.*)", line)
        if match and match[1] in HEADINGS:
            heading = match[1]
            found[heading] = match[2]
        elif heading and line.startswith(" " * 8):
            found[heading] += " " + line.strip()
        elif line.strip():
            heading = ""
    return {heading: text.replace("``", "`").replace("|", "\\|") for heading, text in found.items()}


def encoding(shape: Shape) -> str:
    kind, *limits = shape
    match kind:
        case "bytes or nothing":
            return f"{limits[0]} bytes or none"
        case "bytes" | "text":
            least, most = limits
            size = f"{least} to {most:,} bytes" if least != most else f"{most} bytes"
            return size if kind == "bytes" else f"text of {size}"
        case "number":
            least, most = limits
            return "integer" if (least, most) == (0, U64_MAX) else f"integer, {least} to {limit(most)}"
        case "switch":
            return "true or false"
        case "policy":
            return "[policy](protocol/encoding.md#names)"
        case "record":
            return f"array of {len(limits)}"
        case _:
            least, most, ascending, item = limits
            return f"{'ascending ' if ascending else ''}array of {least} to {most:,}, each: {encoding(item)}"


def limit(most: int) -> str:
    return {2**64 - 1: "2^64 - 1", 2**32 - 1: "2^32 - 1"}.get(most, f"{most:,}")


def field_rows(form: Form, above: str = "") -> Iterator[str]:
    for field in form:
        name = f"{above}{field.name}"
        yield f"| `{name}` | {encoding(field.shape)} | {expected(field)} |"
        yield from field_rows(inside(field), f"{name}.")


def inside(field: Field) -> Form:
    """The fields of a record, or of the records in a list."""
    if isinstance(field, ListOf):
        return inside(field.item)
    if isinstance(field, Record):
        form: Form = field.kind.form
        return form
    return field.form if isinstance(field, Row) else ()


def operation_part(kind: type[Operation]) -> Iterator[str]:
    yield f"### {kind.code} {operation_name(kind)}"
    yield ""
    yield marked(kind.__doc__ or "")
    yield ""
    yield "| field | form | as text |"
    yield "|---|---|---|"
    yield from field_rows(kind.form)
    yield ""
    yield "| | |"
    yield "|---|---|"
    for heading, text in headings(RULES[kind]).items():
        yield f"| {heading} | {text} |"
    yield ""


def document() -> str:
    kinds = [kind for _, kind in sorted(OPERATIONS.items()) if kind in RULES]
    lines = [PREAMBLE]
    for (first, title), (end, _) in zip(SUBJECTS, (*SUBJECTS[1:], (256, "")), strict=True):
        here = [kind for kind in kinds if first <= kind.code < end]
        if not here:
            continue
        lines += [f"## {title}", "", "| code | operation | |", "|---|---|---|"]
        for kind in here:
            name = operation_name(kind)
            told = first_sentence(marked(kind.__doc__ or ""))
            lines.append(f"| {kind.code} | [{name}](#{kind.code}-{name}) | {told} |")
        lines.append("")
        for kind in here:
            lines += operation_part(kind)
    return "\n".join(lines).rstrip() + "\n"


def reasons_page() -> str:
    kinds = [kind for _, kind in sorted(OPERATIONS.items()) if kind in RULES]
    lines = [REASONS_PREAMBLE, "| code | reason | what it says | refused by |", "|---|---|---|---|"]
    for code, name, sentence in REASONS:
        by = ["every operation"] if name in EVERY_TRANSACTION else []
        by += [f"[the guard of {title}](#guards)" for title, guard in GUARD_TITLES if refuses(guard, name)]
        by += [
            f"[{operation_name(k)}](operations.md#{k.code}-{operation_name(k)})"
            for k in kinds
            if refuses(RULES[k], name)
        ]
        lines.append(f"| {code} | {name} | {sentence} | {', '.join(by)} |")
    lines += ["", "## Guards", "", "Guards are asked in this order whenever an operation moves units.", ""]
    lines += ["| guard of | asked | refuses |", "|---|---|---|"]
    for title, guard in GUARD_TITLES:
        said = headings(guard)
        lines.append(f"| {title} | {said['asks']} | {said['refuses']} |")
    return "\n".join([*lines, ""])


def refuses(rule: object, reason: str) -> bool:
    return re.search(rf"\b{reason}\b", headings(rule).get("refuses", "")) is not None


GUARD_TITLES = tuple(
    (" ".join(re.findall("[A-Z][a-z]+", type(guard).__name__)[:-1]).lower(), guard)
    for guard in (*SUPPLY_GUARDS, *GUARDS)
)
"""What each guard watches, by its name, and the guard."""


def test_the_document_is_what_the_code_says(rewrite: bool) -> None:
    check_golden(DOCUMENT, document(), rewrite=rewrite)


def test_the_page_of_reasons_is_what_the_code_says(rewrite: bool) -> None:
    check_golden(REASONS_PAGE, reasons_page(), rewrite=rewrite)


def test_every_reason_of_a_receipt_has_somebody_who_refuses_by_it() -> None:
    """`restricted` is kept for ledgers that have it in old receipts."""
    alone = [line for line in reasons_page().splitlines() if re.fullmatch(r"\| \d\d? \| .*\|  \|", line)]
    assert [line.split(" | ")[1] for line in alone] == ["ok", "restricted"]


@pytest.mark.parametrize("kind", RULES, ids=operation_name)
def test_what_a_rule_says_it_refuses_is_there(kind: type[Operation]) -> None:
    names = {name for _, name, _ in REASONS}
    said = re.findall(r"\b[a-z]+(?:_[a-z]+)+\b", headings(RULES[kind]).get("refuses", ""))
    assert set(said) <= names | {field.name for field in kind.form} | {operation_name(other) for other in RULES}
