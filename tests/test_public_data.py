"""A missing source skips only its own tests, a run sums them up, and one page says where to get each source."""

import re
from pathlib import Path

import pytest

from tests.public_data import PAGE, SOURCES, PublicData
from tests.skips import summary


def test_the_page_lists_exactly_the_sources_in_use():
    page = (Path(__file__).resolve().parent.parent / PAGE).read_text(encoding="utf-8")
    assert sorted(re.findall(r"^\| `([^`]+?)/?` \|", page, re.MULTILINE)) == sorted(SOURCES)


def test_only_an_absent_source_skips_a_test(tmp_path):
    (tmp_path / "vectors/merkle").mkdir(parents=True)
    (tmp_path / "iso20022").mkdir()
    data = PublicData(tmp_path)
    assert data / "vectors/merkle/inclusion" == tmp_path / "vectors/merkle/inclusion"
    for absent in ("vectors/rfc_sign.input.txt", "iso20022_schemas"):
        with pytest.raises(pytest.skip.Exception, match=f"no public data: {absent}$"):
            data / absent
    with pytest.raises(AssertionError, match="add the source of vektors/merkle"):
        data / "vektors/merkle"


def test_skips_are_summed_up_by_reason():
    reasons = ["Skipped: no public data: ocf", "Skipped: no browser", *["Skipped: no public data: fix"] * 3]
    assert summary([*reasons, "Skipped: no browser"]) == [
        f"   4 need public data under P2PLEDGER_DATA, see {PAGE}: fix (3), ocf (1)",
        "   2 no browser",
    ]
    assert summary([]) == []
