"""How a function becomes a resource.

    def holders(look: Look, asset: AssetName, after: After = b"", limit: Limit = 100) -> Holders:
        \"\"\"Who holds an instrument, in the order of accounts.\"\"\"

    read("/instruments/{asset}/holders", holders)

Its arguments are the parameters: their annotations say what may be written for them, as in the forms of operations, and
those that stand in no path are asked for in the query. What it returns, a dataclass, is the answer. The description of
the interface (``openapi.py``) reads the same annotations.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, make_dataclass, replace
from inspect import Parameter, getdoc, signature
from typing import Annotated, Any, Final, TypeAlias, TypeVar, get_type_hints

from p2pledger.ledger.market.overview.views import ARGUMENTS, VIEWS
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.notation.descriptions import defaults_of, meant
from p2pledger.primitives.schema.field_types import Account
from p2pledger.primitives.schema.forms import OPTIONAL, Blob, Field, Form, Switch, Text, form_of, within
from p2pledger.web.read_context import Look

__all__ = ["BYTES", "JSON", "After", "Limit", "Offset", "Resource", "do", "page_of", "read", "views"]

BYTES: Final = "application/octet-stream"
JSON: Final = "application/json"
Limit: TypeAlias = Annotated[int, within(1, 1_000)]
"""Lines of a page."""
After: TypeAlias = Annotated[Account, OPTIONAL]
"""Where to go on: from ``next`` of the page before."""
Offset: TypeAlias = Annotated[int, within(0, 2**32)]
"""The same for a list that is worked out as a whole."""
_LINES: Final = 100
_T = TypeVar("_T")


@dataclass(frozen=True, slots=True)
class Resource:
    """``defaults``: of the parameters that may be left out. ``answer``: the kind of record that ``respond`` gives."""

    path: str
    name: str
    summary: str
    form: Form
    defaults: Mapping[str, Any]
    answer: type[Any]
    respond: Callable[..., Any]
    tag: str
    method: str = "GET"
    takes: tuple[str, ...] = ()
    """Media types of the body that it wants."""
    is_errand: bool = False
    """Whether it is more than reading (``services.py``)."""

    @property
    def schema(self) -> str:
        """What an answer calls itself."""
        return f"p2pledger.web.{self.name}/1"

    def is_in_path(self, parameter: Field) -> bool:
        return f"{{{parameter.name}}}" in self.path

    def values(self, look: Look, given: Mapping[str, str]) -> dict[str, Any]:
        """The arguments from what somebody wrote. InvalidInput names the one that is wrong."""
        known = [one.name for one in self.form]
        for name in given:
            if name not in known:
                hint = meant(name, known) or (f"It has {', '.join(known)}" if known else "It has none")
                raise InvalidInput(f"there is no parameter {name[:80]!r}", hint=hint, code="unknown_field")
        values = dict(self.defaults)
        for one in self.form:
            if one.name in given and (given[one.name] or one.name not in self.defaults):
                try:
                    values[one.name] = look.value(one, given[one.name])
                except InvalidInput as error:
                    error.where = f"parameter {one.name}"
                    raise
            elif one.name not in values:
                raise InvalidInput(f"parameter {one.name} is missing", code="missing_field")
        return values


def read(path: str, respond: Callable[..., Any], tag: str) -> Resource:
    """A resource that a function answers; its documentation is the summary."""
    hints = get_type_hints(respond, include_extras=True)
    parameters = list(signature(respond).parameters.values())[1:]
    asked = make_dataclass(
        respond.__name__,
        [
            (one.name, hints[one.name], field(default=one.default))
            if one.default is not Parameter.empty
            else (one.name, hints[one.name])
            for one in parameters
        ],
    )
    name = respond.__name__.strip("_")
    return Resource(path, name, _summary(respond), form_of(asked), defaults_of(asked), hints["return"], respond, tag)


def do(method: str, path: str, respond: Callable[..., Any], tag: str, *takes: str) -> Resource:
    """A resource whose function does an errand. ``takes``: media types of the body."""
    return replace(read(path, respond, tag), method=method, takes=takes, is_errand=True)


def page_of(lines: tuple[_T, ...], after: int, limit: int) -> tuple[tuple[_T, ...], int]:
    """A page of a list, and the ``Offset`` of the next one; 0 where there is none."""
    return lines[after : after + limit], after + limit if after + limit < len(lines) else 0


def views() -> Iterator[Resource]:
    """Each view of the market by its name."""
    for name, (_, respond) in VIEWS.items():
        form = ARGUMENTS[name]
        defaults = {one.name: _default(one) for one in form if _default(one) is not None}

        def answer(look: Look, _name: str = name, _form: Form = form, **values: Any) -> Any:
            return look.view(_name, *(values[one.name] for one in _form))

        kind = get_type_hints(respond)["return"]
        yield Resource(f"/views/{name}", f"views.{name}", _summary(respond), form, defaults, kind, answer, "Views")


def _default(one: Field) -> Any:
    """What a view is asked where somebody leaves an argument out; None where he may not."""
    if getattr(one, "optional", False) or (isinstance(one, Blob) and not one.least):
        return b""
    if isinstance(one, Text) and not one.least:
        return ""
    if isinstance(one, Switch):
        return False
    return {"limit": _LINES, "skip": 0, "amount": 0, "cycle": 0}.get(one.name)


def _summary(respond: Callable[..., Any]) -> str:
    return re.sub(r"\s+", " ", (getdoc(respond) or "").replace("``", ""))
