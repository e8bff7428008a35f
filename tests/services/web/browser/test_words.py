"""The words of the explorer, without a browser."""

import json
import re
from collections import ChainMap
from pathlib import Path

from p2pledger.market.catalogue import FEATURES
from p2pledger.market.features.repo.rows import RepoStatus
from p2pledger.primitives.chain.genesis import ENGINES
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.repos import RepoKind
from p2pledger.primitives.responses.governance import ProposalStatus
from p2pledger.services.web.app import STATIC
from p2pledger.services.web.attention import KINDS
from p2pledger.services.web.extensions import EXPLORERS

FOLDERS = [STATIC / "words", *(STATIC / "words" / each.script for each in EXPLORERS)]
PARTS = {
    path.stem: [json.loads((each / path.name).read_text()) for each in FOLDERS] for path in FOLDERS[0].glob("*.json")
}
WORDS = {language: dict(ChainMap(*parts)) for language, parts in PARTS.items()}
SOURCE = "".join(path.read_text() for path in Path(STATIC).rglob("*.js"))


def test_every_language_has_the_same_words() -> None:
    assert set(WORDS) == {"en", "zh"}
    for english, chinese in zip(PARTS["en"], PARTS["zh"], strict=True):
        assert list(english) == list(chinese) == sorted(english)
    assert sum(map(len, PARTS["en"])) == len(WORDS["en"]), "a word stands in two files"
    assert {path.parent for path in FOLDERS[0].rglob("*.json")} == set(FOLDERS)
    places = {
        language: {name: sorted(re.findall(r"\{\w+\}", text)) for name, text in words.items()}
        for language, words in WORDS.items()
    }
    assert places["en"] == places["zh"]


def test_every_word_that_a_page_wants_is_there_and_no_other() -> None:
    wanted = set(re.findall(r'\bt\("([\w.]+)"', SOURCE))
    groups = set(re.findall(r'said\("(\w+)"', SOURCE)) | set(re.findall(r"\bt\(`(\w+)\.", SOURCE))
    known = set(WORDS["en"])
    assert wanted <= known
    assert {name for name in known - wanted if name.partition(".")[0] not in groups} == set()


def test_what_the_ledger_names_has_words() -> None:
    names = {f"bucket.{bucket.name.lower()}" for bucket in Bucket} | {f"power.{power.name.lower()}" for power in Power}
    names |= {f"attention.{kind}" for kind in KINDS} | {f"proposal.{status}" for status in ProposalStatus}
    names |= {f"repo.{each.name.lower()}" for each in (*RepoKind, *RepoStatus)} | {f"engine.{each}" for each in ENGINES}
    for each in (each.encumbrancers for each in FEATURES if isinstance(each.encumbrancers, tuple)):
        names |= {f"for.{encumbrancer.name}" for encumbrancer in each}
    names |= {f"cause.{cause}" for cause in BusinessCause}
    assert names <= set(WORDS["en"])


def test_nothing_is_read_as_markup_and_nothing_comes_from_elsewhere() -> None:
    """What users wrote is set as text; pages work behind any path, so no address in them begins with a slash."""
    for word in ("innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "eval("):
        assert word not in SOURCE
    shell = (STATIC / "index.html").read_text() + (STATIC / "style.css").read_text()
    addresses = re.findall(r"""(?:src|href|url)[=(]["']?([^"')\s>]+)""", shell)
    addresses += re.findall(r"""(?:from|import)\s*\(?["'`]([^"'`]+)""", SOURCE)
    assert addresses
    assert [address for address in addresses if re.match(r"/|\w+:", address)] == []
