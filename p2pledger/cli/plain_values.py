"""Converts the plain values of a command line without Typer's validator.

Recent versions of Typer validate every value, defaults included, with Pydantic. Importing it takes as long as importing
Trio. A value that is certainly valid is therefore converted here. Any other goes to Typer, which words all errors.
"""

from __future__ import annotations

import os
import re
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Final, get_args, get_origin, get_type_hints

from typer.models import ParameterInfo

_NOT_PLAIN: Final = object()
_NUMBERS: Final = {int: r"0|[1-9][0-9]{0,14}", float: r"(0|[1-9][0-9]{0,14})(\.[0-9]{1,15})?"}


def convert_plain_values(command: Any, ctx: Any) -> None:
    """Make a command convert its plain values here."""
    hints = get_type_hints(command.callback, include_extras=True) if command.callback else {}
    for parameter in command.get_params(ctx):
        if hasattr(parameter, "get_runtime_param"):  # Earlier versions of Typer convert with Click, which is fast.
            parameter.process_value = partial(_process, parameter, hints.get(parameter.name))


def _process(parameter: Any, hint: Any, ctx: Any, value: Any) -> Any:
    """Replace Click's ``Parameter.process_value``."""
    plain = _NOT_PLAIN
    if value is None and not parameter.required:
        plain = () if parameter.multiple or parameter.nargs == -1 else None
    elif get_origin(hint) is Annotated:
        kind, info, *constraints = get_args(hint)
        if isinstance(info, ParameterInfo) and not (constraints or info.parser):
            plain = _converted(get_args(kind)[0] if get_args(kind)[1:] == (type(None),) else kind, info, value)
    if plain is _NOT_PLAIN:
        return type(parameter).process_value(parameter, ctx, value)
    return parameter.callback(ctx, parameter, plain) if parameter.callback else plain


def _converted(kind: Any, info: ParameterInfo, value: Any) -> Any:
    if get_origin(kind) is list and isinstance(value, list | tuple) and value:
        items = [_converted(get_args(kind)[0], info, item) for item in value]
        return _NOT_PLAIN if _NOT_PLAIN in items else items
    if not isinstance(value, str | Path | int | float) or not (text := str(value)).isprintable():
        return _NOT_PLAIN
    if kind in _NUMBERS and re.fullmatch(_NUMBERS[kind], text):
        number = kind(text)
        if (info.min is None or info.min <= number) and (info.max is None or number <= info.max):
            return number
    elif kind is Path and info.file_okay and info.dir_okay and not (info.exists or info.writable or info.resolve_path):
        if os.access(path := Path(text), os.R_OK) or not os.path.exists(path):
            return path
    elif kind is str and isinstance(value, str):
        return value
    return _NOT_PLAIN
