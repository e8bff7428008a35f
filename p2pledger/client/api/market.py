"""Offers every ledger operation as a method, with a signature and docstring for ``help`` and completion."""

from __future__ import annotations

from collections.abc import Callable
from inspect import Parameter, Signature, getdoc, signature
from typing import Any, Generic, TypeVar

from p2pledger.primitives.notation.descriptions import expected, meant
from p2pledger.primitives.notation.operations import may_be_left_out
from p2pledger.primitives.notation.values import NAMES

__all__ = ["Market"]

_T = TypeVar("_T")


class Market(Generic[_T]):
    """``market.issue(asset="CNY@ICBC", target="broker-1", amount="12.50")`` is ``do("issue", ...)`` of its ledger."""

    def __init__(self, do: Callable[..., _T]) -> None:
        self._do = do

    def __getattr__(self, name: str) -> Callable[..., _T]:
        from p2pledger.client.api.zones import ZONED

        kind = NAMES.get(name)
        if kind is None:
            raise AttributeError(f"the market has no operation {name!r}. {meant(name, NAMES)}".rstrip())
        do = self._do

        def operation(*, once: str = "", timeout_s: float = 60.0, **fields: Any) -> _T:
            return do(name, once=once, timeout_s=timeout_s, **fields)

        told = [f"{field.name}: {expected(field)}" for field in kind.form]
        if name == ZONED:
            told.append("zone: a place such as Europe/Berlin, in place of utc_offset and offset_changes")
        operation.__name__ = operation.__qualname__ = name
        operation.__doc__ = "\n\n".join([getdoc(kind) or "", "\n".join(told)])
        fields = [
            Parameter(
                field.name, Parameter.KEYWORD_ONLY, default=None if may_be_left_out(kind, field) else Parameter.empty
            )
            for field in kind.form
        ]
        *options, _ = signature(operation).parameters.values()
        operation.__signature__ = Signature([*fields, *options])  # type: ignore[attr-defined]
        return operation

    def __dir__(self) -> list[str]:
        return list(NAMES)
