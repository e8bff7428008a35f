"""The names that an account gives to the keys of its policy, such as those of its clerks."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated
from unicodedata import ucd_3_2_0 as unicode

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.schema.field_types import PublicKey
from p2pledger.primitives.schema.schemas import within


@dataclass(frozen=True, slots=True)
class KeyName:
    """The name of a key's holder."""

    key: PublicKey
    """A key of the policy."""
    name: Annotated[str, within(1, 64)]
    """The name that the account's readers see in place of the key."""


def fold_name(name: str) -> str:
    """Return the form in which names are compared. The Unicode version is fixed, so that all nodes agree."""
    return " ".join(unicode.normalize("NFKC", unicode.normalize("NFKC", name).casefold()).split())


def find_name_fault(named: Sequence[KeyName]) -> str:
    """Return why these names could mislead a reader; empty if they cannot."""
    for each in named:
        categories = {unicode.category(character)[0] for character in each.name.replace(" ", "")}
        if not categories or categories & {"C", "Z"}:
            return "a name is blank, or has an invisible or unknown character"
    if len({each.key for each in named}) < len(named):
        return "a key is named twice"
    return "two keys have the same name" if len({fold_name(each.name) for each in named}) < len(named) else ""
