"""Reads the four kinds of record classes: dataclasses, named tuples, typed dicts and pydantic models.

Only the names, annotations and values of their fields are used, so no library decides a byte. pydantic is recognised
by its attributes, and never imported.
"""

from __future__ import annotations

import dataclasses
import typing
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, NamedTuple


class RecordClass(NamedTuple):
    """A record's class. Both functions take the fields by name.

    ``validate`` creates a record from a caller's values. ``restore`` creates one from values that the application has
    written, and runs no pydantic validator: a second run might change them, and a stricter one might refuse them.
    """

    annotations: Mapping[str, object]
    optional: frozenset[str]
    validate: Callable[..., object]
    restore: Callable[..., object]
    is_frozen: bool
    applies_constraints: bool = False
    aliases: Mapping[str, str] = frozendict()
    """The names under which pydantic takes fields, and reports them in its errors."""


def _is_model(kind: type) -> bool:
    return hasattr(kind, "__pydantic_fields_set__")


def _is_named_tuple(kind: type) -> bool:
    return issubclass(kind, tuple) and hasattr(kind, "_fields")


def is_typed_dict(kind: type) -> bool:
    return issubclass(kind, dict) and hasattr(kind, "__required_keys__")


def is_record_class(kind: type) -> bool:
    return dataclasses.is_dataclass(kind) or _is_model(kind) or _is_named_tuple(kind) or is_typed_dict(kind)


def fields_of_record(value: Any) -> dict[str, Any] | None:
    """Return the fields of a dataclass, a model or a named tuple, or None for any other value."""
    kind = type(value)
    if hasattr(kind, "__dataclass_fields__"):
        return {each.name: getattr(value, each.name) for each in dataclasses.fields(value)}
    if _is_model(kind):
        return {name: getattr(value, name) for name in kind.model_fields} | (value.model_extra or {})
    return dict(zip(value._fields, value, strict=True)) if _is_named_tuple(kind) else None


def read_record_class(kind: Any) -> RecordClass:
    """Describe a class for which ``is_record_class`` holds. Raises TypeError if a part of its records would be lost."""
    if _is_model(kind):
        return _read_model(kind)
    hints = typing.get_type_hints(kind, include_extras=True)
    if is_typed_dict(kind):
        return _read_typed_dict(kind, hints)
    if _is_named_tuple(kind):
        annotations = {name: hints.get(name, Any) for name in kind._fields}
        return RecordClass(annotations, frozenset(kind._field_defaults), kind, kind, is_frozen=True)
    fields = dataclasses.fields(kind)
    decorated = next(each for each in kind.__mro__ if "__dataclass_fields__" in vars(each))
    # pydantic lists an init variable whose Field is in the annotation, but not one whose Field is the default.
    declared = (*vars(decorated).get("__pydantic_fields__", {}).values(), *(each.default for each in fields))
    has_init_var = any(isinstance(each, dataclasses.InitVar) for each in hints.values())
    has_init_var |= any(getattr(each, "init_var", False) for each in declared)
    if has_init_var or not all(each.init for each in fields):
        raise TypeError(f"the constructor of {kind.__name__} must take exactly its fields")
    missing = dataclasses.MISSING
    optional = frozenset(each.name for each in fields if not (each.default is missing is each.default_factory))
    annotations, is_frozen = {each.name: hints[each.name] for each in fields}, kind.__dataclass_params__.frozen
    if "__pydantic_fields__" in vars(decorated):
        return _read_pydantic(kind, annotations, kind.__pydantic_config__, partial(_restore_dataclass, kind), is_frozen)
    if any(type(each.default).__module__ == "pydantic.fields" for each in fields):
        raise TypeError(f"in {kind.__name__}, a Field applies only inside a pydantic model")
    return RecordClass(annotations, optional, kind, kind, is_frozen)


def _read_typed_dict(kind: Any, hints: Mapping[str, object]) -> RecordClass:
    annotations, optional = dict(hints), set(kind.__optional_keys__)
    for name, hint in hints.items():  # The class misses these marks in annotations that are texts.
        if (mark := typing.get_origin(hint)) in (typing.Required, typing.NotRequired):
            annotations[name] = typing.get_args(hint)[0]
            optional = optional | {name} if mark is typing.NotRequired else optional - {name}
    return RecordClass(annotations, frozenset(optional), dict, dict, is_frozen=True)


def _read_model(kind: Any) -> RecordClass:
    kind.model_rebuild()  # Otherwise the first call in each process might do it.
    fields, config = kind.model_fields, kind.model_config
    if kind.__pydantic_root_model__ or config.get("extra") == "allow":
        raise TypeError(f"{kind.__name__} must have named fields, and allow no extra ones")
    restore = kind.model_construct
    if aliases := _aliases_of(kind):
        restore = partial(_call_with_aliases, restore, aliases)
    annotations = {name: each.annotation for name, each in fields.items()}
    return _read_pydantic(kind, annotations, config, restore, bool(config.get("frozen")))


def _read_pydantic(
    kind: Any,
    annotations: Mapping[str, object],
    config: Mapping[str, object],
    restore: Callable[..., object],
    is_frozen: bool,
) -> RecordClass:
    """Describe a model or a dataclass of pydantic."""
    aliases = _aliases_of(kind) if config.get("validate_by_alias", True) else {}
    validate = partial(_call_with_aliases, kind, aliases) if aliases else kind
    optional = frozenset(name for name, each in kind.__pydantic_fields__.items() if not each.is_required())
    return RecordClass(annotations, optional, validate, restore, is_frozen, applies_constraints=True, aliases=aliases)


def _aliases_of(kind: Any) -> dict[str, str]:
    fields = kind.__pydantic_fields__
    aliases = {name: each.validation_alias for name, each in fields.items() if each.validation_alias is not None}
    if not all(type(alias) is str for alias in aliases.values()):
        raise TypeError(f"the aliases in {kind.__name__} must be plain texts")
    return aliases


def _restore_dataclass(kind: Any, /, **values: object) -> object:
    """Like ``model_construct``, which a dataclass of pydantic lacks. Its constructor would validate."""
    record = object.__new__(kind)
    for name, field in kind.__pydantic_fields__.items():
        if name not in values:
            values[name] = field.get_default(call_default_factory=True, validated_data=values)
        object.__setattr__(record, name, values[name])
    if hasattr(record, "__post_init__"):
        record.__post_init__()
    return record


def _call_with_aliases(create: Callable[..., object], aliases: Mapping[str, str], /, **fields: object) -> object:
    return create(**{aliases.get(name, name): value for name, value in fields.items()})


def invalid_field(error: BaseException, source: RecordClass) -> object:
    """Return the first field that a pydantic error names, or None."""
    if not (type(error).__module__.startswith("pydantic_core") and type(error).__name__ == "ValidationError"):
        return None
    problems: Any = error
    location = next(iter(problems.errors()[0]["loc"]), None)
    return next((name for name, alias in source.aliases.items() if alias == location), location)
