"""Stores and serves the names of an account's keys. They are for display only: no rule depends on them."""

from __future__ import annotations

from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.reading.access import Reading
from p2pledger.market.rule import Refused
from p2pledger.primitives.chain.key_names import KeyName, find_name_fault, fold_name
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.signing import KeyNameLine, KeyNames


@dataclass(frozen=True, slots=True)
class KeyNamesRow(PartRow):
    """The named keys of an account's policy in ascending order, keyed by account."""

    table: ClassVar[Table] = Table.DRAFTS
    kind: ClassVar[int] = 11

    names: tuple[tuple[bytes, str], ...]


def key_names_of(books: Books, account: bytes) -> dict[bytes, str]:
    row = books.row(KeyNamesRow, KeyNamesRow.key(account))
    return dict(row.names) if row else {}


def update_key_names(books: Books, account: bytes, policy: Policy, named: tuple[KeyName, ...] = ()) -> None:
    """Store new names, and drop those of keys that have left the policy. A name that is given again moves."""
    keys = dict(policy.keys)
    if any(each.key not in keys for each in named):
        raise Refused(Reason.BAD_KEY_NAME, "a named key is not in the policy")
    if fault := find_name_fault(named):
        raise Refused(Reason.BAD_KEY_NAME, fault)
    before, given = key_names_of(books, account), {fold_name(each.name) for each in named}
    names = {key: name for key, name in before.items() if key in keys and fold_name(name) not in given}
    names |= {each.key: each.name for each in named}
    if names != before:
        books.put(KeyNamesRow, KeyNamesRow.key(account), KeyNamesRow(tuple(sorted(names.items()))) if names else None)


def key_names(read: Reading, fields: Fields) -> KeyNames:
    """The names that an account has given to its keys."""
    account = fields.binary("account", 32)
    read.scope.require("the keys of", [account])
    return KeyNames(tuple(KeyNameLine(*each) for each in key_names_of(read.books, account).items()))
