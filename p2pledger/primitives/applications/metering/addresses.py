"""Refuses a text that shows an address in memory, which differs between validators."""

from __future__ import annotations

import re
from typing import Final

from p2pledger.primitives.applications.metering.meter import LOADING, active_meter
from p2pledger.primitives.applications.metering.sizes import TEXTS, attributes_of, items_of

_ADDRESS: Final = re.compile(r" (?:at|@) 0x[0-9a-f]{6,}[>:;,]")


def require_no_address(text: object, *values: object) -> None:
    """Raise RuntimeError if formatting these values has shown the address of a function, a generator or the like."""
    if type(text) is not str or " 0x" not in text or not (active_meter() or LOADING.get()):
        return
    if _ADDRESS.search(text) and not _has_such_text(values):
        raise RuntimeError(
            "a text has an address in memory, which differs between validators: is () or list() missing?"
        )


def _has_such_text(value: object) -> bool:
    """Return whether a value holds a text that looks like an address. A caller may well send one."""
    waiting, seen = [value], {}
    while waiting:
        if id(each := waiting.pop()) in seen:
            continue
        seen[id(each)] = each
        if not isinstance(each, TEXTS):
            waiting += items_of(each) or attributes_of(each)
        elif _ADDRESS.search(each if isinstance(each, str) else each.decode("latin-1")):
            return True
    return False
