"""ISO's schemas in the folder of public data."""

import os
from functools import cache
from pathlib import Path
from typing import Any

import pytest
from lxml import etree, objectify

DATA = Path(os.environ.get("P2PLEDGER_DATA") or Path(__file__).parents[4] / "shared" / "data")
FOLDER = DATA / "iso20022_schemas"


def schema_tree(message: str) -> Any:
    if not FOLDER.is_dir():
        pytest.skip(f"no schemas at {FOLDER}; P2PLEDGER_DATA can name another data folder")
    return etree.parse(str(FOLDER / f"{message}.xsd"))


@cache
def _schema(message: str) -> Any:
    return etree.XMLSchema(schema_tree(message))


def validated(data: bytes) -> Any:
    """Return the message in a Document, with its elements as attributes. Without the data folder it is only parsed."""
    if FOLDER.is_dir():
        document = etree.fromstring(data)
        _schema(etree.QName(document).namespace.rpartition(":")[2]).assertValid(document)
    return next(objectify.fromstring(data).iterchildren())
