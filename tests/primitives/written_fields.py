"""Random fields of any operation as a program writes them, and faulty variants."""

from p2pledger.primitives.notation.operations import format_value
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.schema import schemas
from p2pledger.primitives.schema.fields import Account, Amount, AssetName, Blob
from tests.core import form_values

ODD_VALUES = [
    *[
        "",
        " ",
        "0",
        "00",
        "0.00",
        "1",
        "7",
        "1.5",
        "1.50",
        "1.500",
        "1.005",
        "1.",
        "1,000.25",
        "150 units",
        "1.5 units",
    ],
    *[
        "-1",
        "９",
        " 2 ",
        "1e3",
        "9" * 20,
        str(2**64 - 1),
        "x",
        "all",
        "never",
        "on",
        "2026-03-02",
        "1772445600",
        "é" * 30,
    ],
    *["a\tb", "a\0b", "alice", " alice", "alice,bob", "cny", "EUR@ICBC", "ab" * 32, "abcdef123456", "transfer"],
    *[True, 0, 5, 1.5, b"", bytes(16), bytes(32), [], ["alice", "alice"], {}],
]


def written_fields(kind, rng, parties, assets):
    def write(field):
        match field:
            case schemas.Record() | schemas.Row():
                return {part.name: write(part) for part in field.form}
            case schemas.ListOf() if field.ascending and field.least > 1:
                pass
            case schemas.ListOf():
                return [write(field.item) for _ in range(max(field.least, min(field.most, 2 - field.ascending)))]
            case Account():
                return rng.choice(parties)
            case AssetName():
                return rng.choice(assets)
            case Amount() if field.counted:
                return rng.choice([field.zero or "0", "25 units", "1,000 units", "150 units"])
            case Amount():
                return rng.choice([field.zero or "0", "25", "1,000", "150 units"])
            case Blob():
                return rng.randbytes(max(field.least, 1)).hex()
        return format_value(field, form_values.value(field, rng), Names())

    return {field.name: write(field) for field in kind.form}


def mutate(value, rng):
    """Return a copy of a table or list with one part changed, added or removed, at any depth."""
    copy = value.copy()
    key = rng.choice(list(value) if isinstance(value, dict) else range(len(value)))
    part, choice = value[key], rng.random()
    if choice < 0.2:
        del copy[key]
    elif choice < 0.25:
        return {**copy, "colour": "1"} if isinstance(copy, dict) else [*copy, part]
    elif choice < 0.4 and isinstance(part, dict):
        copy[key] = list(part.values())
    elif choice < 0.85 and part and isinstance(part, dict | list):
        copy[key] = mutate(part, rng)
    else:
        copy[key] = rng.choice(ODD_VALUES)
    return copy
