"""The spellings of the options that are generated from an operation's fields.

A field's name often states its encoding, as ``until_ms`` does, although users type a time or ``365d``. Such an option
has a plain spelling.

- A time, such as ``until_ms``, is ``--until``.
- A date, such as ``trade_day``, is ``--trade-date``.
- A time of day, such as ``cut_off_minute``, is ``--cut-off-time``.
- The ``account`` or ``party`` that acts is ``--by``.
- The switch ``on`` is implied by its command, as in ``instruction hold``. ``--off`` reverses it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from p2pledger.primitives.notation.values import OPERATIONS_BY_NAME
from p2pledger.primitives.schema.fields import Day, Field, TimeMs, TimeOfDay

ACTORS: Final = {
    "affirm": "account",
    "allocate_block": "account",
    "allow_partial": "account",
    "set_priority": "account",
    "set_hold": "party",
    "authorise_venue": "account",
    "authorise_penalties": "account",
    "commit_units": "account",
    "join_market": "account",
    "leave_market": "account",
    "post_cover": "account",
    "withdraw_cover": "account",
    "release_payment": "account",
    "cancel_payment": "account",
    "cross": "account",
    "open_escrow": "account",
    "appeal": "party",
}
"""The field that names who acts, in operations that have no field ``by``.

An account that is the object of a command, as in ``account set-policy``, is not listed.
"""


def option_of(operation: str, field: Field) -> str:
    """Return the option that sets a field of an operation."""
    return option_name(_plain_name(operation, field))


def options_for(operation: str, fields: Mapping[str, object]) -> list[str]:
    """Return the words of a command line that sets these fields of an operation."""
    options = {field.name: option_of(operation, field) for field in OPERATIONS_BY_NAME[operation].form}
    return [word for name, value in fields.items() for word in (options.get(name, option_name(name)), str(value))]


def option_name(name: str) -> str:
    return f"--{name.replace('_', '-')}"


def _plain_name(operation: str, field: Field) -> str:
    name = field.name
    if name == "on":
        return "off"
    if name == ACTORS.get(operation):
        return "by"
    if isinstance(field, TimeMs):
        return name.removesuffix("_ms")
    if isinstance(field, TimeOfDay):
        return name.replace("minute", "time")
    if isinstance(field, Day):
        return name.replace("settle_", "settlement_").replace("day", "date")
    return name
