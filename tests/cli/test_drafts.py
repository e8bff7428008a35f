"""Drafts from the command line: two members sign a trade, each with nothing but its own key."""

import shutil
from pathlib import Path

import pytest

from tests.cli.commands import Command

pytestmark = pytest.mark.slow

TRADE = ("tx", "trade", "broker-1", "broker-2", "CND100000017@CSDC", 50, "CNY@ICBC", "5012.50")


def test_a_trade_goes_round_until_all_have_signed(p2pledger: Command, place: tuple[str, str], tmp_path: Path) -> None:
    """Each side has a copy and only its own key; names and decimals come from the cluster, where there is one."""
    mine, theirs = tmp_path / "trade.draft", tmp_path / "copy.draft"
    made = p2pledger(*TRADE, "--draft", mine, *place, "--json").values
    assert (made["schema"], made["missing"]) == ("p2pledger.draft/1", ["broker-1", "broker-2"])
    assert made["operations"][1]["fields"]["amount"] == "5,012.50"
    shutil.copy(mine, theirs)
    key = Path(place[1]) / "keys" / "broker-2.json"
    alone = p2pledger("draft", "sign", theirs, "--key", key, "--directory", tmp_path)
    assert alone.code == 0, alone.talk
    assert "501,250 units" in alone.data
    assert "there is no cluster here" in alone.talk

    assert p2pledger("draft", "sign", mine, "broker-1", *place).code == 0
    early = p2pledger("draft", "send", mine, *place)
    assert (early.code, "signatures are missing: broker-2" in early.talk) == (2, True)
    merged = p2pledger("draft", "merge", mine, theirs, *place)
    assert "missing      nobody" in merged.data
    assert f"next: p2pledger draft send {mine}" in merged.talk
    sent = p2pledger("draft", "send", mine, *place, "--json").values
    assert (sent["id"], sent["code"]) == (made["id"], 0)
    assert p2pledger("draft", "send", mine, *place, "--json").values["height"] == sent["height"], "it has one outcome"


def test_operations_are_drafted_too_and_wrong_files_are_named(
    p2pledger: Command, place: tuple[str, str], tmp_path: Path
) -> None:
    path = tmp_path / "money.draft"
    fields = ("--source", "broker-2", "--target", "broker-1", "--asset", "CNY@ICBC", "--amount", 5)
    assert "missing      broker-2" in p2pledger("tx", "raw", "transfer", *fields, "--draft", path, *place).data
    nobody = p2pledger("draft", "sign", path, *place)
    assert (nobody.code, "missing: broker-2" in nobody.talk) == (2, True)
    stranger = p2pledger("draft", "sign", path, "broker-3", *place)
    assert (stranger.code, "does not need the key" in stranger.talk) == (2, True)
    path.write_bytes(path.read_bytes().decode("utf-8", "replace").encode())
    saved = p2pledger("draft", "show", path, *place)
    assert (saved.code, "an editor damages it" in saved.talk) == (2, True)
    assert str(path) in saved.talk
