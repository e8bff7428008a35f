"""The generated reference covers the public names, and every generated table is used and described."""

from __future__ import annotations

import contextlib
import re
from collections.abc import AsyncIterator
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

import p2pledger
from scripts.generate import DOCS
from scripts.generate.protocol_tables import DESCRIBED, UNDESCRIBED
from scripts.generate.public_methods import PUBLIC_METHODS
from scripts.generate.python_api import PYTHON_GROUPS, module_page, signature_text
from scripts.generate.tables import PAGES_WITH_TABLES, TABLES


def test_each_exported_name_is_on_one_page() -> None:
    listed = [name for _, names in PYTHON_GROUPS.values() for name in names.split()]
    assert sorted([*listed, "__version__"]) == sorted(p2pledger.__all__), "add the name to PYTHON_GROUPS"


def test_a_signature_has_types_defaults_and_the_result() -> None:
    async def pay(self, amount: int, *, once: str = "", **terms: Any) -> Path: ...

    @contextlib.asynccontextmanager
    async def opened() -> AsyncIterator[Path]:
        yield Path()

    assert signature_text("pay", pay) == "async def pay(amount: int, *, once: str = '', **terms: Any) -> Path"
    assert signature_text("opened", opened) == "def opened() -> AbstractAsyncContextManager[Path]"


def test_the_reference_has_exactly_the_listed_methods() -> None:
    listed = {
        (page, f"{kind}.{name}")
        for page, classes in PUBLIC_METHODS.items()
        for kind, names in classes.items()
        for name in names.split()
    }
    pages = {path.stem: path.read_text(encoding="utf-8") for path in (DOCS / "reference/python").glob("*.md")}
    assert {(page, name) for page, text in pages.items() for name in re.findall(r"(?m)^### (.*)", text)} == listed


def test_a_public_module_is_documented_with_all_its_names() -> None:
    module = import_module("p2pledger.oversight.contract_texts")
    assert re.findall(r"^## (.*)", module_page("contract-texts", module), re.MULTILINE) == list(module.__all__)


@pytest.mark.parametrize("page", PAGES_WITH_TABLES)
def test_every_row_of_a_table_is_described(page: str) -> None:
    text = (DOCS / page).read_text(encoding="utf-8")
    assert [line for line in text.splitlines() if UNDESCRIBED in line] == [], f"describe the new rows in {page}"


def test_every_generated_table_is_in_a_page() -> None:
    pages = "".join((DOCS / page).read_text(encoding="utf-8") for page in PAGES_WITH_TABLES)
    assert set(re.findall(r"<!-- table (\S+) -->", pages)) == {*TABLES, *DESCRIBED}
