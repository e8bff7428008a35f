"""p2pledger network rulebook: show the rules in force at a height, or the differences between two heights."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import zip_longest
from textwrap import wrap
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2pledger.cli.options import Common
from p2pledger.cli.output import command, counted, echo, emit, table
from p2pledger.cli.shared.views import AtOption, read_view, state_of

if TYPE_CHECKING:
    from p2pledger.primitives.responses.governance import Rulebook


_CELL_WIDTH: Final = 32
type _Sections = dict[str, dict[str, dict[str, Any]]]
"""A rulebook as nested dictionaries: the facts about each named entry of each section."""


@command
def rulebook(
    at: AtOption = "",
    since: Annotated[
        str, typer.Option("--since", metavar="HEIGHT|TIME", help="Print only the changes since this height or time.")
    ] = "",
    *,
    common: Common,
) -> None:
    """Print the rules in force, or how they have changed.

    \b
    Example: p2pledger network rulebook --since 1
    """
    answer, _ = read_view(common.directory, common.node, lambda client, _: client.rulebook(), at=at)
    sections = _sections(answer.statement)
    if not since:
        sections["messages"] = _message_versions()
        if common.as_json:
            emit("p2pledger.rulebook/1", {**state_of(answer), "rules": sections})
        else:
            print("\n\n".join(_section_text(section, entries) for section, entries in sections.items()))
            echo(f"the rules after height {answer.height}")
        return
    earlier, _ = read_view(common.directory, common.node, lambda client, _: client.rulebook(), at=since)
    changes = list(_differences(_sections(earlier.statement), sections))
    if common.as_json:
        emit("p2pledger.rulebook.difference/1", {**state_of(answer), "since": state_of(earlier), "changes": changes})
        return
    if changes:
        rows = [
            (one["section"], one["name"], _other(one["before"], one["after"]), _other(one["after"], one["before"]))
            for one in changes
        ]
        lines = [line for row in rows for line in zip_longest(*(wrap(cell, _CELL_WIDTH) for cell in row), fillvalue="")]
        print(table(("section", "name", f"at {earlier.height}", f"at {answer.height}"), lines))
    echo(f"{counted(len(changes), 'difference')} between heights {earlier.height} and {answer.height}")


def _sections(book: Rulebook) -> _Sections:
    sections: _Sections = {}
    for line in book.lines:
        sections.setdefault(line.section, {})[line.name] = dict(line.facts)
    return sections


def _message_versions() -> dict[str, dict[str, Any]]:
    """Return the ISO 20022 versions of this release's gateway. They are not part of the ledger's state."""
    from p2pledger.services.iso20022.versions import READ, WRITTEN, family

    return {
        name: {"direction": direction, "versions": tuple(each for each in versions if family(each) == name)}
        for direction, versions in (("in", READ), ("out", WRITTEN))
        for name in map(family, versions)
    }


def _differences(before: _Sections, after: _Sections) -> Iterator[dict[str, Any]]:
    for section in after | before:
        old, new = before.get(section, {}), after.get(section, {})
        for name in new | old:
            if old.get(name) != new.get(name):
                yield {"section": section, "name": name, "before": old.get(name), "after": new.get(name)}


def _section_text(section: str, entries: Mapping[str, Mapping[str, Any]]) -> str:
    titles = list(dict.fromkeys(title for facts in entries.values() for title in facts))
    rows = [(name, *[_text(facts.get(title, "")) for title in titles]) for name, facts in entries.items()]
    return table((section, *titles), rows)


def _other(facts: Mapping[str, Any] | None, than: Mapping[str, Any] | None) -> str:
    """Format the ``facts`` that differ from those in ``than``; "-" if ``facts`` is None."""
    if facts is None:
        return "-"
    differing = [(title, _text(fact)) for title, fact in facts.items() if than is None or than.get(title) != fact]
    return "; ".join(text if title == "value" else f"{title} {text}" for title, text in differing if text)


def _text(fact: object) -> str:
    if isinstance(fact, bool):
        return "yes" if fact else "no"
    return ", ".join(fact) if isinstance(fact, tuple) else str(fact)
