"""The references of operations and reason codes, generated from the schemas, rules, guards and reasons."""

from __future__ import annotations

import re
from collections.abc import Iterator
from inspect import cleandoc
from pathlib import Path
from typing import Any

from p2pledger.cli.layout import entries_below
from p2pledger.market.catalogue import FEATURES, RULES
from p2pledger.market.move import GUARDS, SUPPLY_GUARDS
from p2pledger.primitives.chain.transactions import OPERATIONS
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.notation.descriptions import describe_expected
from p2pledger.primitives.notation.meanings import default_text, field_docstring
from p2pledger.primitives.reasons import REASONS
from p2pledger.primitives.schema.fields import Field, Salt, Shape
from p2pledger.primitives.schema.schemas import ListOf, Operation, Record, Row, SchemaFields, operation_name
from scripts.generate import DOCS
from scripts.generate.markdown import DO_NOT_EDIT, section_files

DOCUMENT = DOCS / "reference/operations.md"
REASONS_PAGE = DOCUMENT.with_name("reason-codes.md")
COMMANDS = {entry.operation: path for path, entry in entries_below()}
HEADINGS = ("who may", "signed by", "needs", "changes", "refuses", "asks")
TITLES = {
    "accounts": "Holdings, accounts and native money",
    "ballots": "Holders' votes",
    "board": "Over-the-counter board",
    "cap_table": "Cap tables",
    "confidential": "Confidential pools",
    "cross_ledger": "Trades across ledgers",
    "drafts": "Posted drafts",
    "escrow": "Escrows",
    "faults": "Parked tasks",
    "links": "Links between registers",
    "offerings": "Offerings and campaigns",
    "offers": "Standing offers",
    "orders": "Regulatory orders",
    "payments": "Money and payments",
    "recovery": "Key recovery",
    "repo": "Repos and pledges",
    "restrictions": "Transfer restrictions",
    "approvals": "Approval requests",
    "rscoin": "RSCoin",
}
"""The title of a feature's page, where its name is not enough."""
PAGE_OF = {kind: re.sub("[_ ]", "-", feature.name) for feature in FEATURES for kind in feature.rules}


PREAMBLE = f"""\
# Operations

{DO_NOT_EDIT}

A transaction carries a list of operations; all of them succeed, or nothing changes. On the wire an operation is the
array of its code and its fields in the order of its table ([protocol](protocol/transactions.md));
any other encoding is refused before it reaches the ledger. The column *as text* gives the notation that
commands, scenario files and views share. An operation that creates an object may carry a *salt*, which
distinguishes otherwise equal objects. The object's identifier is derived from it ([tags](protocol/encoding.md)), and
clients choose a random salt if none is given.

Amounts are in whole units of their asset; `150 units` means smallest units. A number whose unit is in doubt is refused:

- a plain integer in `cap`, `tolerance`, `most_amount` and a link's `limit`. Write `5000.00`, or `500000 units`.
  Only the commands in this reference read it as whole units, if its asset is known;
- in a scenario or a proposal file, an integer without quotes for an asset with decimals;
- a plain number for a rate, date, weekday, time of day or offset, and a time in seconds.

An [amendment](../market/overview.md#changing-terms) may omit its terms, which then keep their present values.

Refusals are checked in the order listed, and the first that applies decides. Those in parentheses arise earlier,
while the signers are determined. *The guards* are checked whenever units move. [Reason codes](reason-codes.md)
explains the guards and each reason.
"""

REASONS_PREAMBLE = f"""\
# Reason codes

{DO_NOT_EDIT}

A refused transaction changes nothing. Its receipt has one reason code, and commands show the rule that caused it.
Codes 100 to 199 come from a node that has not forwarded the transaction. All others appear in receipts.
"""

EVERY_TRANSACTION = ("expired", "too_far_ahead", "duplicate", "fee_too_low", "unauthorised", "cannot_pay_fee")
"""What is checked before any operation (``market/execution/transition.py``)."""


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
    for line in cleandoc(rule.__doc__ or "").split("\n"):
        match = re.match(r"^(\w+(?: \w+)?) {2,}(\S.*)", line)
        if match and match[1] in HEADINGS:
            heading = match[1]
            found[heading] = match[2]
        elif heading and line.startswith(" " * 4):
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
            return "[policy](../protocol/encoding.md#names)"
        case "record":
            return f"array of {len(limits)}"
        case _:
            least, most, ascending, item = limits
            return f"{'ascending ' if ascending else ''}array of {least} to {most:,}, each: {encoding(item)}"


def limit(most: int) -> str:
    return {2**64 - 1: "2^64 - 1", 2**32 - 1: "2^32 - 1"}.get(most, f"{most:,}")


def fields_of(
    kind: type[Any] | None, form: SchemaFields, above: str = ""
) -> Iterator[tuple[str, type[Any] | None, Field]]:
    """Every field with its path and its dataclass, including those of records. A row has no dataclass."""
    for field in form:
        yield above + field.name, kind, field
        item = field.item if isinstance(field, ListOf) else field
        if isinstance(item, Record | Row):
            yield from fields_of(item.kind if isinstance(item, Record) else None, item.form, f"{above}{field.name}.")


def field_rows(operation: type[Operation]) -> Iterator[str]:
    for name, kind, field in fields_of(operation, operation.form):
        meant, default = (marked(field_docstring(kind, field.name)), default_text(kind, field)) if kind else ("", "")
        expected = describe_expected(field)
        if isinstance(field, Salt) and field_docstring(kind, field.name):  # The docstring states its default.
            expected = expected.removesuffix("; random if omitted")
        yield f"| `{name}` | {meant} | {expected} | {default and f'`{default}`'} | {encoding(field.shape)} |"


def place_of(kind: type[Operation]) -> str:
    """The page and anchor of an operation, relative to docs/reference."""
    return f"operations/{PAGE_OF[kind]}.md#{kind.code}-{operation_name(kind)}"


def operation_part(kind: type[Operation]) -> Iterator[str]:
    yield f"## {kind.code} {operation_name(kind)}"
    yield ""
    yield marked(kind.__doc__ or "")
    yield ""
    yield "| field | meaning | as text | default | encoding |"
    yield "|---|---|---|---|---|"
    yield from field_rows(kind)
    yield ""
    yield "| | |"
    yield "|---|---|"
    yield f"| command | `p2pledger {COMMANDS[operation_name(kind)]}` |"
    for heading, text in headings(RULES[kind]).items():
        yield f"| {heading} | {text} |"
    yield ""


def document() -> tuple[str, dict[str, str]]:
    """Return the index, and the page of each feature that has operations."""
    index, pages = [PREAMBLE, "| page | operations |", "|---|---|"], {}
    features = {TITLES.get(each.name, each.name.capitalize()): each for each in FEATURES if each.rules}
    for title, feature in sorted(features.items()):
        kinds = sorted(feature.rules, key=lambda kind: kind.code)
        page = PAGE_OF[kinds[0]]
        index.append(f"| [{title}](operations/{page}.md) | {', '.join(map(operation_name, kinds))} |")
        lines = [f"# {title}", "", DO_NOT_EDIT, "", "[Operations](../operations.md) explains the tables.", ""]
        lines += ["| code | operation | summary |", "|---|---|---|"]
        for kind in kinds:
            name, summary = operation_name(kind), first_sentence(marked(kind.__doc__ or ""))
            lines.append(f"| {kind.code} | [{name}](#{kind.code}-{name}) | {summary} |")
        lines.append("")
        for kind in kinds:
            lines += operation_part(kind)
        pages[page] = "\n".join(lines)
    return "\n".join([*index, ""]), pages


def reasons_page() -> str:
    kinds = [kind for _, kind in sorted(OPERATIONS.items()) if kind in RULES]
    lines = [REASONS_PREAMBLE]
    for code, name, sentence in REASONS:
        by = ["every operation"] if name in EVERY_TRANSACTION else []
        by += [f"[the guard of {title}](#guards)" for title, guard in GUARD_TITLES if refuses(guard, name)]
        by += [f"[{operation_name(kind)}]({place_of(kind)})" for kind in kinds if refuses(RULES[kind], name)]
        lines += [f"## {code} {name}", "", sentence, "", *([f"Refused by: {', '.join(by)}.", ""] if by else [])]
    lines += ["## Guards", "", "Guards are checked in this order whenever an operation moves units.", ""]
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


def files() -> dict[Path, str | None]:
    return {**section_files(DOCUMENT, *document()), REASONS_PAGE: reasons_page()}
