"""Refuses the directives of ``strftime`` and ``strptime`` whose result depends on the machine.

Python passes most directives to the C library. Those of ISO C have one meaning in the "C" locale, outside which a node
waits. Any other differs between libraries, or reads the local time zone, as ``%s`` does.
"""

from __future__ import annotations

import datetime
import re
import string
from typing import Any, Final

from p2pledger.primitives.applications.metering.meter import LOADING, active_meter

_DIRECTIVE: Final = re.compile(r"%[-_^#:+\d]*[EO]?.?", re.DOTALL)
_PORTABLE: Final = re.compile(r"%([aAbBcCdDeFgGhHIjmMnprRStTuUVwWxXyY%]|-[dHIjmMS])")
"""ISO C's directives without the time zone, and numbers without padding, which glibc, musl and BSD write alike."""
_FILLED_BY_DATETIME: Final = ("%f", "%z", "%:z", "%Z")
"""``datetime`` replaces these from the value itself. ``time.strftime`` may take the zone from the machine."""
_TIME_SPEC: Final = re.compile(r"%[^<>=^]")
"""The specification of a number has ``%`` only at its end, or as the fill before an alignment."""


def require_portable_format(value: object, spec: object) -> None:
    """Raise RuntimeError if the value is a date or a time, and its text in this format depends on the machine."""
    if isinstance(value, datetime.date | datetime.time) and (active_meter() or LOADING.get()):
        _require_portable(spec, _FILLED_BY_DATETIME)


def require_portable_call(receiver: object, name: str, arguments: list[Any]) -> None:
    """Raise RuntimeError for a call that formats or parses a time with a directive that depends on the machine."""
    match name, arguments:
        case (("__format__" | "strftime"), [spec]):
            require_portable_format(receiver, spec)
        case (("builtins.format" | "format_field"), [value, spec]):
            require_portable_format(value, spec)
        case "time.strftime", [spec, *_]:
            _require_portable(spec, ())
        case (("strptime" | "time.strptime"), [_, str(spec)]):
            for directive in _DIRECTIVE.findall(spec):
                if directive.endswith("Z"):  # It accepts the names of the local zone.
                    raise _directive_error(directive)
        case (("format" | "vformat"), [str(template), *_]) if isinstance(receiver, string.Formatter):
            for _, _, spec, _ in string.Formatter().parse(template):
                if spec and _TIME_SPEC.search(spec):
                    _require_portable(spec, _FILLED_BY_DATETIME)


def _require_portable(spec: object, also_allowed: tuple[str, ...]) -> None:
    for directive in _DIRECTIVE.findall(spec) if isinstance(spec, str) else ():
        if directive not in also_allowed and not _PORTABLE.fullmatch(directive):
            raise _directive_error(directive)


def _directive_error(directive: str) -> RuntimeError:
    return RuntimeError(
        f"the directive {directive} depends on the validator's time zone or C library: "
        "use a datetime with a zone, and its timestamp() or directives such as %Y and %z"
    )
