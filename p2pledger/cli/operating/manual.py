"""p2pledger docs: print the manual, which setup.py installs with the package."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from os.path import normpath
from pathlib import Path
from textwrap import shorten
from typing import Annotated

import typer

from p2pledger.cli.output import command, echo
from p2pledger.primitives.errors import InvalidInput

_MAX_FOUND = 10


@command
def docs(
    page: Annotated[
        str, typer.Argument(metavar="[PAGE]", help="A page's path, or the end of it; by default the list of pages.")
    ] = "",
    section: Annotated[
        list[str] | None,
        typer.Argument(metavar="[SECTION]", help="A heading, command, operation, reason code or Python name."),
    ] = None,
    path: Annotated[
        bool, typer.Option("--path", help="Print the page's file name instead; without PAGE, the manual's folder.")
    ] = False,
    search: Annotated[
        bool, typer.Option("--search", "-s", help="List the sections that contain all the given words, best first.")
    ] = False,
) -> None:
    """Show a page of the manual or one of its sections, or search it.

    A terminal gets formatted text, through $PAGER or less. A pipe or a file gets Markdown.

    The manual is installed with the package, and includes the examples, systemd units, alerts and dashboard. A link
    in a page, such as docs/reference/python.md#errors, or a path in a docstring also serves as PAGE. The exit codes
    of all commands are under 'p2pledger docs commands exit codes'.

    \b
    Examples: p2pledger docs local-cluster
              p2pledger docs operations transfer
              p2pledger docs reason-codes insufficient_free
              p2pledger docs python Ledger.trade
              p2pledger docs examples/chat.py > chat.py
              p2pledger docs --search record date
    """
    if search:
        if path or not (words := " ".join([page, *(section or ())]).lower().split()):
            raise InvalidInput("--search needs words, and excludes --path", code="usage")
        _search(words)
        return
    name, _, anchor = page.partition("#")
    file = find_page(name) if name else _root() / "docs/README.md"
    if heading := " ".join([anchor, *(section or ())]).strip():
        file, text = find_section(file, heading)
    else:
        text = file.read_text(encoding="utf-8")
    if path:
        print(file if page else file.parent)
    elif sys.stdout.isatty():
        from p2pledger.cli.shared.paging import render, show_paged

        show_paged(render(_for_terminal(text, file)) if file.suffix == ".md" else text)
    else:
        print((_for_terminal(text, file) if file.suffix == ".md" else text).rstrip())


def _search(words: list[str]) -> None:
    """Print the best sections, each as a command and an excerpt. Headings count most, and guides come first."""
    root, phrase, found = _root(), " ".join(words), []
    for file in sorted([*root.glob("*.md"), *root.glob("docs/**/*.md")]):
        name = file.relative_to(root).as_posix().removesuffix(".md")
        is_guide = name.startswith("docs/") and not name.startswith(("docs/reference", "docs/internals", "docs/README"))
        for title, text in _sections(file.read_text(encoding="utf-8"), with_subsections=False):
            body = re.sub(r"<!--.*-->|\]\(.*?\)|```\w*|[`*\[\]|]", "", text.partition("\n")[2])
            lowered = f"{title} {body}".lower()
            if all(word in lowered for word in words):
                rank = 4 * (phrase in title.lower()) + 3 * is_guide + min(3, lowered.count(phrase))
                sentences = re.split(r"\n|(?<=\.) ", body.strip())
                excerpt = max(sentences, key=lambda each: sum(word in each.lower() for word in (phrase, *words)))
                anchor = title if re.fullmatch(r"[\w.]+", title) else _anchor(title)
                found.append((-rank, f"p2pledger docs {name}#{anchor}\n  {shorten(excerpt, 76)}"))
    if not found:
        raise InvalidInput(f"no section of the manual contains {phrase!r}", hint="Use fewer words", code="usage")
    print(*(lines for _, lines in sorted(found)[:_MAX_FOUND]), sep="\n")
    if len(found) > _MAX_FOUND:
        echo(f"{len(found) - _MAX_FOUND:,} more sections match; add a word to narrow the search")


def _for_terminal(text: str, page: Path) -> str:
    """Drop the comments, and make links start at the root: a relative one may also be the name of another page."""
    folder = page.parent.relative_to(_root())
    text = re.sub(r"^<!--.*-->\n+", "", text, flags=re.MULTILINE)
    code_or_link = re.compile(r"^ *```(?s:.*?)^ *```$|\]\((?!\w+:)([^)#\s]+)", re.MULTILINE)
    return code_or_link.sub(lambda found: f"]({normpath(folder / found[1])}" if found[1] else found[0], text)


def _root() -> Path:
    """Return the folder that holds ``docs/``: inside an installed package, or the root of a checkout."""
    package = Path(__file__).resolve().parents[2]
    for folder in package / "_manual", package.parent:
        if (folder / "docs/reference/commands.md").is_file():
            return folder
    raise InvalidInput("this installation has no manual", hint="Install it from the complete source", code="no_manual")


def find_page(name: str) -> Path:
    """Return the page whose path ends in ``name``. Among several, the one with the fewest folders wins."""
    from difflib import get_close_matches

    root = _root()
    files = [file for pattern in ("*.md", "docs/**/*.md", "examples/*.*", "deploy/*.*") for file in root.glob(pattern)]
    pages = {f"/{file.relative_to(root).as_posix().lower().removesuffix('.md')}": file for file in sorted(files)}
    wanted = "/" + re.sub(r"^(\.\.?/)+|\.md$|/$", "", name.lower())
    found = [key for key in pages if key.endswith((wanted, f"{wanted}/readme"))]
    depth = min((key.count("/") for key in found), default=0)
    found = [key for key in found if key.count("/") == depth]
    if len(found) == 1:
        return pages[found[0]]
    near = get_close_matches(wanted.rpartition("/")[2], {key.rpartition("/")[2] for key in pages}, n=1)
    meant = " or ".join(key.removeprefix("/docs/") for key in found) or "".join(near)
    raise InvalidInput(
        f"several pages are named {name!r}" if found else f"the manual has no page {name!r}",
        hint=(f"Did you mean {meant}? " if meant else "") + "'p2pledger docs --search WORDS' searches all pages",
        code="usage",
    )


def find_section(page: Path, heading: str) -> tuple[Path, str]:
    """Return the file and text of a section of a page, or of the reference pages that it indexes.

    A heading such as ``8 insufficient_free`` is also found by its code or by its name.
    """
    wanted = _anchor(heading)
    files = [page, *sorted(page.with_suffix("").glob("*.md"))]
    for file in files:
        # An exact title wins, since Replica.status and ReplicaStatus have the same anchor.
        for title, text in sorted(_sections(file.read_text(encoding="utf-8")), key=lambda each: each[0] != heading):
            code, _, name = title.partition(" ")
            if wanted in map(_anchor, (title, code, name) if code.isdigit() else (title,)):
                return file, text
    for file in files:
        if file.stem == wanted:
            return file, file.read_text(encoding="utf-8")
    raise InvalidInput(f"{page.name} has no section {heading!r}", hint="Leave it out to read the page", code="usage")


def _anchor(heading: str) -> str:
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-").replace("_", "-")


def _sections(text: str, *, with_subsections: bool = True) -> Iterator[tuple[str, str]]:
    """Yield each heading with its text. Comments in code blocks are not headings."""
    found = re.finditer(r"^```(?s:.*?)^```$|^(#+) (.*)$", text, re.MULTILINE)
    headings = [each for each in found if each[1]]
    for at, heading in enumerate(headings):
        ends = (later for later in headings[at + 1 :] if not with_subsections or len(later[1]) <= len(heading[1]))
        end = next((later.start() for later in ends), None)
        yield heading[2], text[heading.start() : end]
