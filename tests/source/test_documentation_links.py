"""Links between documents resolve, and so do the pages that source files cite."""

import re
from functools import cache
from pathlib import Path

import pytest

from scripts.generate.markdown import anchor_of

REPOSITORY = Path(__file__).resolve().parents[2]
DOCS = REPOSITORY / "docs"
PAGES = sorted([*REPOSITORY.glob("*.md"), *DOCS.rglob("*.md"), REPOSITORY / "benchmarks/README.md"])
SOURCE_SUFFIXES = {".py", ".pyi", ".pyx", ".pxd", ".pxi", ".c", ".h", ".js", ".html", ".toml", ".sh"}


def name_of(path: Path) -> str:
    return path.relative_to(REPOSITORY).as_posix()


@cache
def prose(page: Path) -> str:
    """The text of a page without its code blocks."""
    return re.sub(r"^```.*?^```$", "", page.read_text(encoding="utf-8"), flags=re.MULTILINE | re.DOTALL)


@cache
def anchors(page: Path) -> set[str]:
    return {anchor_of(heading) for heading in re.findall(r"^#+ (.*)$", prose(page), flags=re.MULTILINE)}


def links(page: Path) -> list[tuple[Path, str]]:
    """The file and the anchor of each relative link."""
    targets = [target for target in re.findall(r"\]\(([^)\s]+)\)", prose(page)) if not re.match(r"\w+:", target)]
    parts = [target.partition("#") for target in targets]
    return [((page.parent / name).resolve() if name else page, anchor) for name, _, anchor in parts]


def exists(file: Path, anchor: str) -> bool:
    return file.exists() and (not anchor or anchor in anchors(file))


@pytest.mark.slow
@pytest.mark.parametrize("page", PAGES, ids=name_of)
def test_links_resolve(page: Path) -> None:
    assert [f"{file}#{anchor}" for file, anchor in links(page) if not exists(file, anchor)] == []


@pytest.mark.slow
def test_cited_pages_exist() -> None:
    """Docstrings, comments, help texts and error hints cite a page by its path from the root of the repository."""
    sources = [*PAGES, REPOSITORY / "Makefile", *filter(Path.is_file, REPOSITORY.glob("deploy/**/*"))]
    for folder in "p2pledger", "tests", "benchmarks", "scripts":
        sources += [path for path in (REPOSITORY / folder).rglob("*") if path.suffix in SOURCE_SUFFIXES]
    missing = [
        f"{name_of(source)}: {cited[0]}"
        for source in sources
        if source.name != "_core.c"  # Cython's output, which may be out of date
        for cited in re.finditer(r"(?<![\w/])(docs/[\w/-]+\.md)(?:#([\w-]+))?", source.read_text(encoding="utf-8"))
        if not exists(REPOSITORY / cited[1], cited[2])
    ]
    assert missing == []


@pytest.mark.slow
@pytest.mark.parametrize("page", sorted(set(DOCS.rglob("*.md")) - {DOCS / "README.md"}), ids=name_of)
def test_an_index_lists_the_page(page: Path) -> None:
    """The index of a page is named after its folder, or else the nearest other README.md in its folder or above."""
    candidates = page.parent.with_suffix(".md"), *(folder / "README.md" for folder in page.parents)
    index = next(candidate for candidate in candidates if candidate != page and candidate.exists())
    assert page in {file for file, _ in links(index)}, f"add the page to {name_of(index)}"


@pytest.mark.slow
def test_bars_in_the_code_of_a_table_are_escaped() -> None:
    """GitHub ends the cell at such a bar, and drops the rest of the row."""
    rows = [(name_of(page), row) for page in PAGES for row in re.findall(r"^\|.*", prose(page), re.MULTILINE)]
    assert [(page, row) for page, row in rows if re.search(r"(?<!\\)\|", " ".join(row.split("`")[1::2]))] == []


def test_no_page_has_a_conflict_marker() -> None:
    marked = [name_of(page) for page in PAGES if re.search("^(<{7}|>{7}) ", page.read_text(encoding="utf-8"), re.M)]
    assert marked == []
