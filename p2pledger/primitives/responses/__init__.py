"""A node's responses to queries and views."""

from typing import TYPE_CHECKING

from p2pledger.primitives.deferred import import_on_access

if not TYPE_CHECKING:
    __getattr__ = import_on_access(__name__)
