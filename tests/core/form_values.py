"""Values of any form, drawn from a seed: small, large and at the limits."""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.fields import Blob, Choice, Field, SigningPolicy, Switch, Text
from p2pledger.primitives.schema.schemas import ListOf, Operation, Record, Row, SchemaFields

LETTERS = ("a", "Z", "0", " ", "é", "中", "\U0001f4b0")


def operation(kind: type[Operation], rng: random.Random) -> Operation:
    """One of this kind, of right form; its meaning may be nonsense."""
    make: Callable[..., Operation] = kind
    return make(*values(kind.form, rng))


def values(form: SchemaFields, rng: random.Random) -> list[Any]:
    return [value(field, rng) for field in form]


def value(field: Field, rng: random.Random) -> Any:
    match field:
        case Record():
            return field.kind(*values(field.form, rng))
        case Row():
            return tuple(values(field.form, rng))
        case ListOf():
            return _items(field, rng)
        case SigningPolicy():
            keys = sorted(rng.randbytes(32) for _ in range(rng.choice((1, 2, 16))))
            return Policy(rng.randint(1, len(keys)), tuple((key, 1) for key in keys), rng.choice((1, 300)))
        case Switch():
            return rng.random() < 0.5
        case Choice():
            return rng.choice(list(field.members))
        case Text():
            return _text(field.least, field.most, rng)
    match field.shape:
        case ("bytes or nothing", width):
            return rng.choice((b"", rng.randbytes(width)))
        case ("bytes", least, most):
            return rng.randbytes(rng.choice((least, most, rng.randint(least, most))))
        case ("number", least, most):
            number = rng.choice((least, most, least + 1, rng.getrandbits(rng.choice((7, 8, 16, 32, 64)))))
            return min(max(number, least), most)
    raise NotImplementedError(field)


def _items(field: ListOf, rng: random.Random) -> tuple[Any, ...]:
    count = min(max(rng.choice((0, 1, 2, 3, 17)), field.least), field.most)
    items = [value(field.item, rng) for _ in range(count)]
    if isinstance(field.item, Blob) and count > 1:  # Together they have to fit a transaction.
        items = [item[: max(field.item.least, 256)] for item in items]
    if isinstance(field.item, Record) and count > 1:
        items = [replace(item, **_shortened(item, field.item.form)) for item in items]
    if field.ascending:
        chosen = {order(field.item.encode(item)): item for item in items}
        items = [chosen[key] for key in sorted(chosen)]
    return tuple(items)


def _shortened(record: Any, form: SchemaFields) -> dict[str, bytes]:
    return {each.name: getattr(record, each.name)[: max(each.least, 256)] for each in form if isinstance(each, Blob)}


def order(encoded: Any) -> Any:
    """By what an item of an ascending list is ordered."""
    while isinstance(encoded, tuple):
        encoded = encoded[0]
    return encoded


def _text(least: int, most: int, rng: random.Random) -> str:
    size = rng.choice((least, most, rng.randint(least, most)))
    text = ""
    while len(text.encode()) < size:
        letter = rng.choice(LETTERS)
        text += letter if len((text + letter).encode()) <= size else "x"
    return text
