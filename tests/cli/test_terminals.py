"""What people call things is printed on every terminal."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from p2pledger.cli.output import table
from p2pledger.client.access.keyfiles import KeyFile, development_keypair
from tests.cli.commands import Command

NAME = "上海 Ωé 😀"
ESCAPED = r"\u4e0a\u6d77 \u03a9\u00e9 \ud83d\ude00"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "shown"),
    [
        ({"PYTHONIOENCODING": "utf-8"}, NAME),
        ({"PYTHONIOENCODING": "ascii"}, ESCAPED),
        ({"LC_ALL": "POSIX", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}, ESCAPED),
    ],
    ids=["utf-8", "ascii", "posix"],
)
def test_a_name_is_printed_whatever_the_terminal_can_show(
    p2pledger_process: Command, tmp_path: Path, settings: dict[str, str], shown: str
) -> None:
    path = tmp_path / "key.json"
    KeyFile(NAME, development_keypair(1, "member", NAME)).save(path)
    seen = p2pledger_process("keys", "show", path, **settings)
    assert (seen.code, seen.data.splitlines()[0]) == (0, f"name        {shown}")
    assert p2pledger_process("keys", "show", path, "--json", **settings).values["name"] == NAME


@pytest.mark.slow
def test_bytes_that_are_no_text_are_told_as_such(p2pledger_process: Command, tmp_path: Path) -> None:
    done = p2pledger_process("keys", "new", tmp_path / "key.json", "--name", os.fsdecode("Zürich".encode("cp1252")))
    assert done.code == 2
    assert "is not valid text in this terminal's encoding" in done.talk
    assert "UTF-8" in done.talk
    assert not list(tmp_path.iterdir())


def test_columns_stand_under_each_other_beside_wide_letters() -> None:
    lines = table(("name", "amount"), (("上海", 1), ("Bonn", 23), ("Zu\u0308rich", 4)), right=("amount",)).splitlines()
    assert lines == ["name    amount", "上海         1", "Bonn        23", "Zu\u0308rich       4"]
    assert table(("name",), (("two\nlines \x1b[31mred",),)).splitlines() == ["name", r"two\nlines \x1b[31mred"]
