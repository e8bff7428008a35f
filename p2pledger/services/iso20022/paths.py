"""Finds the elements of a message by their paths of names, in any namespace."""

from __future__ import annotations

from collections.abc import Sequence
from xml.etree.ElementTree import Element


class Paths:
    """The descendants of an element, by paths such as ``TradDtls/SttlmDt/Dt``.

    Reading an instruction takes a hundred lookups, most of them for absent elements. ``findall`` would walk down from
    the root for each. Here the children at a path are grouped by name once, when the first lookup passes through it.
    """

    def __init__(self, root: Element) -> None:
        self._root = root
        self._children: dict[str, dict[str, list[Element]]] = {}

    def find(self, path: str) -> Sequence[Element]:
        """Return the elements at a path, in document order."""
        parent, _, name = path.rpartition("/")
        if (children := self._children.get(parent)) is None:
            children = self._children[parent] = {}
            for element in self.find(parent) if parent else (self._root,):
                for child in element:
                    children.setdefault(child.tag.rpartition("}")[2], []).append(child)
        return children.get(name, ())

    def text(self, *paths: str, under: str = "") -> str:
        """Return the text of the first of these elements that is present."""
        for path in paths:
            if found := self.find(under + path):
                return (found[0].text or "").strip()
        return ""
