"""The values by which an operation declares its article, its command and its work (see ``forms.Operation``)."""

from __future__ import annotations

from enum import StrEnum
from typing import Final, NamedTuple


class Role(StrEnum):
    """A party's role in the market. The texts are stored in the genesis and in the table PARTIES."""

    DEPOSITORY = "depository"
    VENUE = "venue"
    ISSUER = "issuer"
    BANK = "bank"
    CENTRAL_BANK = "central_bank"
    BROKER = "broker"
    INVESTOR = "investor"
    REGULATOR = "regulator"
    AUDITOR = "auditor"
    OPERATOR = "operator"


class ArticleTerms(NamedTuple):
    """An article of the rulebook (``market/conditions/rulebook.py``), which says who may send its operations.

    ``number``  its place in the rulebook. A new article takes the next one
    ``name``    what refusals and votes call it, in at most 64 bytes
    ``roles``   the roles that may send them in any register. Without roles or ``keeper``, any signer may
    ``keeper``  whether a depository may send them for its own register
    ``fixed``   whether permissions cannot restrict it, so that nobody can lock out operators or supervisors
    """

    number: int
    name: str
    roles: tuple[Role, ...] = ()
    keeper: bool = False
    fixed: bool = False


# The articles that operations of several modules share. Any other stands beside its operations.
OWN_ACCOUNTS_ARTICLE: Final = ArticleTerms(1, "owners dispose of their own accounts")
SERVICING_ARTICLE: Final = ArticleTerms(5, "issuers serve what they have issued")
VALIDATION_ARTICLE: Final = ArticleTerms(8, "validators keep the ledger")
OWN_REGISTER_ARTICLE: Final = ArticleTerms(14, "depositories write in their own register only", keeper=True)


class Command(NamedTuple):
    """The command that is generated from an operation's schema.

    ``path``     its words after ``p2pledger``: a group of ``cli/layout.py``, then its own name
    ``summary``  its line in the help of the group
    ``after``    the command that it follows there; empty for the top. By default it follows the group's operation with
                 the next lower code
    """

    path: str
    summary: str
    after: str | None = None


class Work(NamedTuple):
    """An operation's execution cost, in the units of ``chain/work.py``: a fixed part, and a part per encoded byte.

    Operations with lists or contract terms need ``per_byte``.
    """

    fixed: int
    per_byte: int = 0


class Amends(NamedTuple):
    """Declares that an operation or a governance change replaces the terms of a record (``amendments.py``).

    ``key``      the fields that identify the record
    ``own``      the fields that concern only the amendment itself, such as its sender. All other fields are terms
    ``depends``  pairs of a term and another that gives it its meaning, such as an amount and its asset. If the second
                 changes, the first must be named too, unless it is zero or empty
    ``lists``    the terms that are lists to which users add. A client does not drop an item because a new list omits
                 it (``client/api/preparing/amendments.py``)
    """

    key: tuple[str, ...]
    own: tuple[str, ...] = ()
    depends: tuple[tuple[str, str], ...] = ()
    lists: tuple[str, ...] = ()
