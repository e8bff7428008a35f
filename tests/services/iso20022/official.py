"""ISO's schemas in the folder of public data."""

from functools import cache
from typing import Any

from lxml import etree, objectify

from tests.public_data import DATA


def schema_tree(message: str) -> Any:
    return etree.parse(str(DATA / f"iso20022_schemas/{message}.xsd"))


@cache
def _schema(message: str) -> Any:
    return etree.XMLSchema(schema_tree(message))


def validated(data: bytes) -> Any:
    """Return the message in a Document, with its elements as attributes. Without the data folder it is only parsed."""
    if DATA.has("iso20022_schemas"):
        document = etree.fromstring(data)
        _schema(etree.QName(document).namespace.rpartition(":")[2]).assertValid(document)
    return next(objectify.fromstring(data).iterchildren())
