"""Builds the manual as a site with Zensical: ``make docs``.

The pages are written to be read in the repository. This script copies them to build/site-source, adds a page for each
other file that they link to, and derives the navigation from docs/README.md. Zensical checks links and anchors.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
DOCS = HERE.parent
REPOSITORY = DOCS.parent
BUILD = REPOSITORY / "build"
SOURCE = BUILD / "site-source"
SCRIPTS = {"@mermaid-js/tiny@12.4.0": "dist/mermaid.tiny.js", "iframe-worker@1.0.4": "shim/index.js"}
"""The npm packages that the theme would otherwise load from a CDN: for diagrams, and for search without a server."""
WIDE_LABELS = '%%{init: {"flowchart": {"wrappingWidth": 600}}}%%'
IMAGES = {".png", ".svg"}
LINK = r"\[([^\]]*)\]\((?!\w+:|#)([^)#\s]+)(#[^)\s]*)?\)"
"""A link to a local file: its text, path and anchor."""
CODE_BLOCK = r"^ *```(?s:.*?)^ *```$"

Navigation = list[str | dict[str, "str | Navigation"]]


def place(file: Path) -> str:
    """Return the path of a file's page or image in the site's source."""
    if file.is_relative_to(DOCS):
        path = file.relative_to(DOCS).as_posix()
    else:
        path = "repository/" + "/".join(part.lstrip(".") for part in file.relative_to(REPOSITORY).parts)
    return path if file.suffix in {".md", *IMAGES} else f"{path}.md"


def navigation(index: Path, folder: Path) -> Navigation:
    """Return an index and the pages in ``folder`` that it lists, grouped by its headings.

    A listed page is itself an index if it is a README.md, or is named after a folder.
    """
    groups: dict[str, Navigation] = {}
    for part in re.split(r"^## ", index.read_text(encoding="utf-8"), flags=re.MULTILINE):
        for title, name, _ in re.findall(rf"^[-|] {LINK}", part, re.MULTILINE):
            page = (index.parent / name).resolve()
            if page.is_relative_to(folder):
                below = page.parent if page.name == "README.md" else page.with_suffix("")
                entry = {title: navigation(page, below) if below.is_dir() else place(page)}
                groups.setdefault(part.partition("\n")[0], []).append(entry)
    entries = next(iter(groups.values())) if len(groups) == 1 else [{title: group} for title, group in groups.items()]
    return [{"Overview": place(index)}, *entries]


def convert(page: Path) -> tuple[str, list[Path]]:
    """Return a page as Zensical needs it, and the files that it links to."""
    linked = []

    def relinked(found: re.Match[str]) -> str:
        if found[2] is None:
            return found[0]
        file = (page.parent / found[2]).resolve()
        if not file.exists():
            raise SystemExit(f"{page.relative_to(REPOSITORY)}: the link to {found[2]} is broken")
        file = file / "README.md" if (file / "README.md").exists() else file
        linked.append(file)
        return f"[{found[1]}]({os.path.relpath(place(file), Path(place(page)).parent)}{found[3] or ''})"

    text = re.sub(f"{CODE_BLOCK}|{LINK}", relinked, page.read_text(encoding="utf-8"), flags=re.MULTILINE)
    # GitHub needs a bar escaped even in a table's code. Python-Markdown would show the backslash.
    text = re.sub(r"`[^`\n]*`", lambda code: code[0].replace("\\|", "|"), text)
    return text, linked


def source_page(path: Path) -> str:
    """Return a page that shows a source file, or lists a folder. The search leaves it out."""
    if path.is_dir():
        text = "\n".join(sorted(each.name for each in path.iterdir() if each.name != "__pycache__"))
    else:
        text = path.read_text(encoding="utf-8").rstrip()
    language = {"service": "ini", "vy": "python"}.get(path.suffix[1:], path.suffix[1:] or "text")
    title = path.relative_to(REPOSITORY).as_posix()
    return f"---\nsearch:\n  exclude: true\n---\n# `{title}`\n\n``````{language}\n{text}\n``````\n"


def copy_pages(target: Path) -> list[Path]:
    """Write every file that links lead to from the index, and return these files."""
    files = [DOCS / "README.md"]
    for file in files:
        copy = target / place(file)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if file.suffix in IMAGES:
            shutil.copy(file, copy)
        elif file.suffix == ".md":
            text, linked = convert(file)
            if "```mermaid" in text:
                text = text.replace("```mermaid\n", f"```mermaid\n{WIDE_LABELS}\n")
                script = os.path.relpath(target / "assets/mermaid-js/tiny/mermaid.tiny.js", copy.parent)
                text += f'\n<script src="{script}"></script>\n'
            copy.write_text(text, encoding="utf-8")
            files.extend(each for each in dict.fromkeys(linked) if each not in files)
        else:
            copy.write_text(source_page(file), encoding="utf-8")
    return files


def copy_scripts(target: Path) -> None:
    """Copy each script and its licence from its npm package, which is downloaded once."""
    for package, script in SCRIPTS.items():
        folder = BUILD / "site-scripts" / package
        if not any(folder.glob("*.tgz")):
            if not shutil.which("npm"):
                raise SystemExit("make docs needs npm; install Node.js 26")
            folder.mkdir(parents=True, exist_ok=True)
            subprocess.run(["npm", "pack", "--loglevel=error", package], cwd=folder, check=True)
        copy = target / package.rpartition("@")[0].lstrip("@")
        copy.mkdir(parents=True)
        with tarfile.open(next(folder.glob("*.tgz"))) as archive:
            for name in script, "LICENSE":
                (copy / Path(name).name).write_bytes(archive.extractfile(f"package/{name}").read())


def toml(value: str | list | dict) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f"{toml(key)} = {toml(item)}" for key, item in value.items()) + "}"
    return f"[{', '.join(map(toml, value))}]" if isinstance(value, list) else json.dumps(value)


def main() -> None:
    shutil.rmtree(SOURCE, ignore_errors=True)
    files = copy_pages(SOURCE)
    copy_scripts(SOURCE / "assets")
    shutil.copy(HERE / "manual.css", SOURCE / "assets")
    project = [place(file) for file in sorted(files) if file.parent == REPOSITORY and file.suffix == ".md"]
    pages = toml([*navigation(DOCS / "README.md", DOCS), {"Project": project}])
    settings = (HERE / "zensical.toml").read_text(encoding="utf-8").replace("[project]", f"[project]\nnav = {pages}")
    (BUILD / "zensical.toml").write_text(settings, encoding="utf-8")
    if subprocess.run([sys.executable, "-m", "zensical", "build", "--clean", "--strict"], cwd=BUILD).returncode:
        raise SystemExit("The site has errors. Fix them in docs/: build/site-source holds only copies.")
    print(f"Open {BUILD / 'site/index.html'}")


if __name__ == "__main__":
    main()
