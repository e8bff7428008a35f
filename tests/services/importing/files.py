"""Reads and alters the files of an import."""

import zipfile
from pathlib import Path

from p2pledger.services.importing import Format, Problem, read_rows


def read(folder: Path, content: str | bytes, **format) -> list:
    path = folder / "t.csv"
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    return list(read_rows(path, Format(**format)))


def problems(found: list) -> list[tuple[int, str, str]]:
    return [(each.row, each.column, each.cause) for each in found if isinstance(each, Problem)]


def rewritten(path: Path, old: bytes, new: bytes) -> Path:
    with zipfile.ZipFile(path) as archive:
        parts = {name: archive.read(name) for name in archive.namelist()}
    assert old in parts["xl/worksheets/sheet1.xml"]
    with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, data in parts.items():
            archive.writestr(name, data.replace(old, new) if name.endswith("sheet1.xml") else data)
    return path


def with_part(path: Path, part: str, old: bytes, new: bytes) -> Path:
    with zipfile.ZipFile(path) as archive:
        parts = {name: archive.read(name) for name in archive.namelist()}
    assert old in parts[part]
    with zipfile.ZipFile(path, "w") as archive:
        for name, data in (parts | {part: parts[part].replace(old, new)}).items():
            archive.writestr(name, data)
    return path


def questions(draft: str) -> list[str]:
    """The lines of a drafted mapping that have a question mark, or offer a setting."""
    return [line for line in draft.splitlines() if "?" in line or (line.startswith("#") and " = " in line)]
