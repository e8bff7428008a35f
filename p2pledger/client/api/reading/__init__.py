"""Queries to a node or an index, their pages, and lookups of the past."""

from typing import TYPE_CHECKING

from p2pledger.primitives.deferred import import_on_access

if not TYPE_CHECKING:
    __getattr__ = import_on_access(__name__)
