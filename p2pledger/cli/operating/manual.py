"""p2pledger docs: print the manual, which setup.py installs with the package."""

from __future__ import annotations

import re
from collections.abc import Iterator
from os.path import normpath
from pathlib import Path
from typing import Annotated

import typer

from p2pledger.cli.output import command
from p2pledger.primitives.errors import InvalidInput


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
) -> None:
    """Print a page of the manual, or one of its sections, as Markdown.

    The manual is installed with the package, and includes the examples, systemd units, alerts and dashboard. A link
    in a page, such as docs/reference/python.md#errors, or a path in a docstring also serves as PAGE. The exit codes
    of all commands are under 'p2pledger docs commands exit codes'.

    \b
    Examples: p2pledger docs local-cluster | less
              p2pledger docs operations transfer
              p2pledger docs reason-codes insufficient_free
              p2pledger docs python Ledger.trade
              p2pledger docs examples/chat.py > chat.py
              grep -ri "record date" "$(p2pledger docs --path)"
    """
    name, _, anchor = page.partition("#")
    file = find_page(name) if name else _root() / "docs/README.md"
    if heading := " ".join([anchor, *(section or ())]).strip():
        file, text = find_section(file, heading)
    else:
        text = file.read_text(encoding="utf-8")
    if path:
        print(file if page else file.parent)
    else:
        print((_for_terminal(text, file) if file.suffix == ".md" else text).rstrip())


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
        hint=f"Did you mean {meant}?" if meant else "'p2pledger docs' lists the pages",
        code="usage",
    )


def find_section(page: Path, heading: str) -> tuple[Path, str]:
    """Return the file and text of a section of a page, or of the reference pages that it indexes.

    A heading such as ``8 insufficient_free`` is also found by its code or by its name.
    """
    wanted = _anchor(heading)
    files = [page, *sorted(page.with_suffix("").glob("*.md"))]
    for file in files:
        for title, text in _sections(file.read_text(encoding="utf-8")):
            code, _, name = title.partition(" ")
            if wanted in map(_anchor, (title, code, name) if code.isdigit() else (title,)):
                return file, text
    for file in files:
        if file.stem == wanted:
            return file, file.read_text(encoding="utf-8")
    raise InvalidInput(f"{page.name} has no section {heading!r}", hint="Leave it out to read the page", code="usage")


def _anchor(heading: str) -> str:
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-").replace("_", "-")


def _sections(text: str) -> Iterator[tuple[str, str]]:
    """Yield each heading with its text, subsections included. Comments in code blocks are not headings."""
    found = re.finditer(r"^```(?s:.*?)^```$|^(#+) (.*)$", text, re.MULTILINE)
    headings = [each for each in found if each[1]]
    for at, heading in enumerate(headings):
        end = next((later.start() for later in headings[at + 1 :] if len(later[1]) <= len(heading[1])), None)
        yield heading[2], text[heading.start() : end]
