"""Offers every ledger operation as a method, with a signature and docstring for ``help`` and completion.

Type checkers read the signatures from ``generated/operations.py``, which is never imported at run time.
"""

from __future__ import annotations

from collections.abc import Callable
from inspect import Parameter, Signature, getdoc, signature
from typing import TYPE_CHECKING, Any, Final

from p2pledger.primitives.chain.idempotency import NO_KEY
from p2pledger.primitives.notation.descriptions import describe_expected, suggest_closest
from p2pledger.primitives.notation.meanings import note_on_omitted_terms
from p2pledger.primitives.notation.operations import is_optional_field
from p2pledger.primitives.notation.values import OPERATIONS_BY_NAME
from p2pledger.primitives.schema.amendments import stated_fields

if TYPE_CHECKING:
    from p2pledger.client.api.generated.operations import Operations
else:

    class Operations[T]:
        """Only type checkers load the generated methods."""


IMPLIED_FIELDS: Final = {
    "cancel_trading_order": ("", "by"),
    "cast_ballot": ("", "asset"),
    "enter_trading_order": ("replaces", "by book side quantity price"),
    "halt_book": ("", "by"),
    "instruct": ("", "origin tolerance leg_count"),
    "set_book_phase": ("", "by"),
}
"""The required fields that a ``Ledger`` can fill in, by operation.

Each value is a pair: the field that the caller must give for this (or ""), and the names of the filled fields.
"""
EXTRA_FIELDS: Final = {
    "affirm": {
        "own_reference": "The reference of your booking. This enters your own side for the account, with the "
        "instruction's terms, or corrects that side if it is unmatched.",
        "common_reference": "The common reference of that booking. The instruction must have the same one, or none.",
        "venue": "The venue at which that booking's trade was made.",
        "otc": "Declares that the booking's trade was made at no venue.",
    }
}
"""The optional texts that a ``Ledger`` and the commands take besides an operation's fields, with their help."""


class Market[T](Operations[T]):
    """The ledger's operations as methods.

    For example, ``market.issue(asset="CNY@ICBC", target="broker-1", amount="12.50")`` calls ``ledger.do("issue",
    ...)``.
    """

    def __init__(self, do: Callable[..., T]) -> None:
        self._execute = do

    def _build_method(self, name: str) -> Callable[..., T]:
        from p2pledger.client.api.preparing.zones import OPERATION_WITH_ZONE

        kind = OPERATIONS_BY_NAME.get(name)
        if kind is None:
            raise AttributeError(
                f"the market has no operation {name!r}. {suggest_closest(name, OPERATIONS_BY_NAME)}".rstrip()
            )
        do = self._execute

        def operation(*, once: str = NO_KEY, timeout_s: float = 60.0, **fields: Any) -> T:
            return do(name, once=once, timeout_s=timeout_s, **fields)

        schema = stated_fields(kind)
        reported = [f"{field.name}: {describe_expected(field)}" for field in schema]
        if name == OPERATION_WITH_ZONE:
            reported.append("zone: a place such as Europe/Berlin, in place of utc_offset and offset_changes")
        reported += [f"{field}: {text}" for field, text in EXTRA_FIELDS.get(name, {}).items()]
        operation.__name__ = operation.__qualname__ = name
        operation.__doc__ = "\n\n".join(filter(None, [getdoc(kind), note_on_omitted_terms(kind), "\n".join(reported)]))
        implied = IMPLIED_FIELDS.get(name, ("", ""))[1].split()
        is_optional = {field.name: is_optional_field(kind, field) or field.name in implied for field in schema}
        is_optional |= dict.fromkeys(EXTRA_FIELDS.get(name, ()), True)
        fields = [
            Parameter(field, Parameter.KEYWORD_ONLY, default=None if optional else Parameter.empty)
            for field, optional in (is_optional | ({"zone": True} if name == OPERATION_WITH_ZONE else {})).items()
        ]
        *options, _ = signature(operation).parameters.values()
        operation.__signature__ = Signature([*fields, *options])  # type: ignore[attr-defined]
        return operation

    if not TYPE_CHECKING:  # They would take it as a promise that every name exists.
        __getattr__ = _build_method

    def __dir__(self) -> list[str]:
        return list(OPERATIONS_BY_NAME)
