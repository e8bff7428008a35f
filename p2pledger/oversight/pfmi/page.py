"""A disclosure as one HTML page for the screen and for A4, without scripts or external resources."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from html import escape
from typing import Final

from p2pledger.oversight.pfmi.disclosure import Answer, Disclosure
from p2pledger.oversight.pfmi.facts import Statement
from p2pledger.oversight.pfmi.operator_file import QUESTIONS
from p2pledger.primitives.text.display import escape_invisible

_STYLE: Final = """
@page { size: A4; margin: 18mm 18mm 20mm;
  @bottom-right { content: counter(page) " / " counter(pages); font: 8pt sans-serif } }
body { font: 10.5pt/1.4 Georgia, serif; color: #111; background: #fff; max-width: 174mm; margin: 0 auto;
  overflow-wrap: anywhere }
@media screen { body { padding: 2em 1em } }
h1, h2, h3, th, .label, .evidence, .scope { font-family: system-ui, sans-serif }
h1 { font-size: 19pt; line-height: 1.2 }
h2 { font-size: 13.5pt; border-bottom: 1.5px solid; margin-top: 1.5em }
h3 { font-size: 11pt; margin: 1.4em 0 .2em }
h2, h3, .scope { break-after: avoid }
p { margin: .4em 0 }
a { color: inherit }
table { border-collapse: collapse; width: 100% }
th, td { text-align: left; vertical-align: top; padding: .25em .8em .25em 0; border-bottom: 1px solid #ccc }
th { font-size: 9pt; width: 27% }
tr, li, .statement, .operator { break-inside: avoid }
.statement { margin: .6em 0 }
.scope { font-size: 8.5pt; color: #444 }
.evidence { font-size: 8pt; color: #444; margin: .1em 0 0 1em; padding-left: .6em; border-left: 1px solid #999 }
code { font-size: 7.5pt; color: #111; display: inline-block }
.label { font-size: 8pt; font-weight: bold; text-transform: uppercase; letter-spacing: .04em }
.operator { border: 1px solid #777; padding: .3em .6em; margin: .6em 0; break-before: avoid }
.open { border-style: dashed }
"""
_HEAD: Final = {
    "institution": "Responding institution",
    "jurisdictions": "Jurisdictions",
    "authorities": "Authorities",
    "contact": "Contact",
}


def page_of(disclosure: Disclosure) -> str:
    """Return a self-contained HTML page. All names and the operator's statements are escaped."""
    title = f"PFMI disclosure: {_text(disclosure.network)}"
    return (
        '<!doctype html>\n<html lang="en"><head><meta charset="utf-8">'
        "<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">"
        '<meta name="viewport" content="width=device-width, initial-scale=1">'
        f"<title>{title}</title><style>{_STYLE}</style></head><body>\n<h1>{title}</h1>\n"
        + "\n".join(_body(disclosure))
        + "\n</body></html>\n"
    )


def _text(text: str) -> str:
    return escape(escape_invisible(text))


def _lines(text: str) -> str:
    return "<br>".join(map(_text, text.expandtabs().splitlines()))


def _table(rows: Iterable[tuple[str, str]]) -> str:
    return f"<table>{''.join(f'<tr><th>{title}</th><td>{cell}</td></tr>' for title, cell in rows)}</table>"


def _statement(statement: Statement, label: str = "") -> str:
    label = "Risk" if statement.is_risk else label
    evidence = "".join(
        f'<p class="evidence"><b>{_text(each.source)}:</b> {_text(each.value)}. <code>{_text(each.command)}</code></p>'
        for each in statement.evidence
    )
    mark = f'<span class="label">{label}</span> ' if label else ""
    return f'<div class="statement"><p>{mark}{_text(statement.text)}</p>{evidence}</div>'


def _operator(question: str, answer: str) -> str:
    if answer:
        return (
            f'<p class="operator"><span class="label">Stated by the operator, not checked</span> {_lines(answer)}</p>'
        )
    return f'<p class="operator open"><span class="label">For the operator to state</span> {question}</p>'


def _principle(answer: Answer) -> Iterator[str]:
    yield f'<h3 id="p{answer.number}">Principle {answer.number}: {answer.title}</h3>'
    yield f'<p class="scope">{answer.reason}</p>'
    yield from map(_statement, answer.statements)
    if answer.applies or answer.operator_statement:
        yield _operator(answer.question, answer.operator_statement)


def _body(disclosure: Disclosure) -> Iterator[str]:
    stated = disclosure.operator

    def operator(key: str) -> str:
        return _operator(QUESTIONS[key], stated.get(key, ""))

    unstated = '<span class="label">For the operator to state</span>'
    rows = [(title, _lines(stated.get(key, "")) or unstated) for key, title in _HEAD.items()]
    state = f"after block {disclosure.height:,}, {disclosure.time}"
    yield _table([*rows, ("Network identifier", disclosure.network_id), ("State", state)])

    yield "<h2>I. Executive summary</h2>"
    applying = [each for each in disclosure.principles if each.applies]
    roles = ", ".join(each.role for each in disclosure.roles if each.is_in_use) or "none"
    others = ", ".join(str(each.number) for each in disclosure.principles if not each.applies)
    yield (
        "<p>This disclosure against the Principles for Financial Market Infrastructures was generated from the "
        "ledger's configuration. It is not an assessment, and gives no rating. Each statement is followed by its "
        "evidence and a command that prints it; a command without <code>--at</code> reads the newest state. "
        "Boxes hold the facts that a ledger cannot know.</p>"
        f"<p>Roles in use: {roles}. Of the 24 principles, {len(applying)} apply; these do not: {others}. The operator "
        f"has stated its part of {sum(bool(each.operator_statement) for each in applying)}.</p>"
    )
    yield operator("summary")
    yield "<h3>Risks and limitations that the configuration shows</h3><ul>"
    for answer in disclosure.principles:
        link = f'<a href="#p{answer.number}">Principle&nbsp;{answer.number}</a>'
        yield from (f"<li>{_text(each.text)} ({link})</li>" for each in answer.statements if each.is_risk)
    yield "</ul>"

    yield "<h2>II. Summary of major changes since the last update</h2>"
    if disclosure.since_height is None:
        yield "<p>No earlier disclosure was named for comparison.</p>"
    else:
        yield f"<p>Changes since block {disclosure.since_height:,}{':' if disclosure.changes else ': none.'}</p>"
    yield from map(_statement, disclosure.changes)
    yield operator("changes")

    yield "<h2>III. General background</h2>"
    yield from map(_statement, disclosure.background)
    yield operator("background")
    yield "<h3>Roles</h3>"
    for each in disclosure.roles:
        yield _statement(each.reason, f"{each.role}: {'yes' if each.is_in_use else 'no'}.")

    yield "<h2>IV. Principle-by-principle summary narrative</h2>"
    for answer in disclosure.principles:
        yield from _principle(answer)

    yield "<h2>V. Publicly available resources</h2>"
    yield (
        "<ul><li>CPSS-IOSCO, <i>Principles for financial market infrastructures</i>, April 2012.</li>"
        "<li>CPSS-IOSCO, <i>Principles for financial market infrastructures: Disclosure framework and Assessment "
        "methodology</i>, December 2012.</li>"
        "<li>The p2pledger documentation: the protocol, the operations, and SECURITY.md.</li></ul>"
        "<p>The assignment of principles to roles, and the order of these sections, have not been checked against "
        "those reports.</p>"
    )
    yield operator("resources")
