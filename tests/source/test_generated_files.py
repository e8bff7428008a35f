"""The output of ``make generate`` is current."""

import pytest

from scripts.generate import GENERATORS, stale_files
from scripts.generate.markdown import section_files


@pytest.mark.slow
@pytest.mark.parametrize("generator", GENERATORS)
def test_generated_files_are_current(generator):
    stale = list(stale_files(generator))
    assert stale == [], "run make generate"


def test_a_page_that_is_no_longer_generated_is_obsolete(tmp_path):
    index, folder = tmp_path / "commands.md", tmp_path / "commands"
    folder.mkdir()
    for name in "kept.md", "old.md":
        (folder / name).touch()
    expected = {index: "index", folder / "kept.md": "page", folder / "old.md": None}
    assert section_files(index, "index", {"kept": "page"}) == expected
