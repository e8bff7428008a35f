"""How a function becomes a resource.

    def holders(look: Look, asset: AssetName, after: After = b"", limit: Limit = 100) -> Holders:
        \"\"\"The holders of an instrument, by account.\"\"\"

    read("/instruments/{asset}/holders", holders)

Its arguments are the parameters, and their annotations are schemas like those of operations. A parameter that is not in
the path is a query parameter. The returned dataclass is the response. ``openapi.py`` reads the same annotations.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, make_dataclass, replace
from inspect import Parameter, getdoc, signature
from typing import Annotated, Any, Final, get_type_hints
from urllib.parse import unquote

from starlette.requests import Request

from p2pledger.market.overview.views import ARGUMENTS, VIEWS
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.notation.descriptions import defaults_of, suggest_closest
from p2pledger.primitives.notation.parser import parse_field
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.schema.field_types import Account
from p2pledger.primitives.schema.fields import Blob, Digest, Field, Number, PublicKey, Signature, Switch, Text
from p2pledger.primitives.schema.schemas import OPTIONAL, SchemaFields, schema_of, within
from p2pledger.services.web.read_context import ReadContext

BYTES: Final = "application/octet-stream"
JSON: Final = "application/json"
Limit = Annotated[int, within(1, 1_000)]
"""The maximum number of lines in a page."""
After = Annotated[Account, OPTIONAL]
"""The cursor from ``next`` of the previous page."""
Offset = Annotated[int, within(0, 2**32)]
"""A page cursor that is an offset into a list, for lists that are computed as a whole."""
_LINES: Final = 100
_LITERAL: Final = (Switch, Number, Text, Digest, PublicKey, Signature)


@dataclass(frozen=True, slots=True)
class Resource:
    """An HTTP resource with its handler.

    ``defaults`` are those of the optional parameters. ``answer`` is the dataclass that ``respond`` returns.
    """

    path: str
    name: str
    summary: str
    form: SchemaFields
    defaults: Mapping[str, Any]
    answer: type[Any]
    respond: Callable[..., Any]
    tag: str
    method: str = "GET"
    takes: tuple[str, ...] = ()
    """The accepted media types of the request body."""
    is_errand: bool = False
    """Whether the handler does more than read (``services.py``)."""

    @property
    def schema(self) -> str:
        """The name and version of the response."""
        return f"p2pledger.web.{self.name}/1"

    @property
    def is_paged(self) -> bool:
        """Whether the resource comes in pages.

        If not, a response field ``next`` is no cursor, but describes a next step.
        """
        return any(one.name == "after" for one in self.form)

    @property
    def needs_names(self) -> bool:
        """Whether a state is needed to parse its parameters."""
        return any(type(one) not in _LITERAL for one in self.form)

    def is_in_path(self, parameter: Field) -> bool:
        return f"{{{parameter.name}}}" in self.path

    def values(self, context: ReadContext | None, given: Mapping[str, str]) -> dict[str, Any]:
        """Parse the request's parameters. Raises InvalidInput, naming the invalid parameter.

        ``context`` resolves names. It may be None unless ``needs_names`` is true.
        """
        known = [one.name for one in self.form]
        for name in given:
            if name not in known:
                hint = suggest_closest(name, known) or (
                    f"The parameters are {', '.join(known)}" if known else "It has none"
                )
                raise InvalidInput(f"there is no parameter {name[:80]!r}", hint=hint, code="unknown_field")
        values = dict(self.defaults)
        for one in self.form:
            if one.name in given and (given[one.name] or one.name not in self.defaults):
                try:
                    text = given[one.name]
                    values[one.name] = parse_field(one, text, Names()) if context is None else context.value(one, text)
                except InvalidInput as error:
                    error.where = f"parameter {one.name}"
                    raise
            elif one.name not in values:
                raise InvalidInput(f"parameter {one.name} is missing", code="missing_field")
        return values


def read(path: str, respond: Callable[..., Any], tag: str) -> Resource:
    """Return the resource of a handler. The handler's docstring is its summary."""
    hints = get_type_hints(respond, include_extras=True)
    parameters = list(signature(respond).parameters.values())[1:]
    requested = make_dataclass(
        respond.__name__,
        [
            (one.name, hints[one.name], field(default=one.default))
            if one.default is not Parameter.empty
            else (one.name, hints[one.name])
            for one in parameters
        ],
    )
    name = respond.__name__.strip("_")
    return Resource(
        path, name, _summary(respond), schema_of(requested), defaults_of(requested), hints["return"], respond, tag
    )


def do(method: str, path: str, respond: Callable[..., Any], tag: str, *takes: str) -> Resource:
    """Return the resource of a handler that does more than read. ``takes``: the media types of the body."""
    return replace(read(path, respond, tag), method=method, takes=takes, is_errand=True)


def parameters_of(request: Request) -> dict[str, str]:
    """Return the parameters in the query and the path. InvalidInput if one has two values."""
    query = request.query_params.multi_items() if request.scope["query_string"] else []
    given: dict[str, str] = {}
    for name, text in (*query, *((name, unquote(text)) for name, text in request.path_params.items())):
        if given.setdefault(name, text) != text:
            why = f"it is {given[name][:80]!r} and {text[:80]!r}"
            hint = "Give it once. Commas separate the items of a list"
            raise InvalidInput(f"parameter {name[:80]} is given twice", why=why, hint=hint, code="bad_field")
    return given


def page_of[T](lines: tuple[T, ...], after: int, limit: int) -> tuple[tuple[T, ...], int]:
    """Return a page of a list, and the ``Offset`` of the next page; 0 if there is none."""
    return lines[after : after + limit], after + limit if after + limit < len(lines) else 0


def views() -> Iterator[Resource]:
    """Yield a resource for each view of the ledger."""
    for name, (_, respond) in VIEWS.items():
        if name == "program_receipt":  # The states of an index have no receipts, so it would deny every transaction.
            continue
        form = ARGUMENTS[name]
        defaults = {one.name: _default(one) for one in form if _default(one) is not None}

        def answer(context: ReadContext, _name: str = name, _form: SchemaFields = form, **values: Any) -> Any:
            return context.view(_name, *(values[one.name] for one in _form))

        kind = get_type_hints(respond)["return"]
        yield Resource(f"/views/{name}", f"views.{name}", _summary(respond), form, defaults, kind, answer, "Views")


def _default(one: Field) -> Any:
    """Return the default of a view's argument; None if it is required."""
    if getattr(one, "optional", False) or (isinstance(one, Blob) and not one.least):
        return b""
    if isinstance(one, Text) and not one.least:
        return ""
    if isinstance(one, Switch):
        return False
    return {"limit": _LINES, "skip": 0, "amount": 0, "cycle": 0}.get(one.name)


def _summary(respond: Callable[..., Any]) -> str:
    return re.sub(r"\s+", " ", (getdoc(respond) or "").replace("``", ""))
