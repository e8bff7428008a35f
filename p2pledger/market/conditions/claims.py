"""Claims about a party, and the eligibility conditions for holding an asset.

A *claim* is one issuer's assertion about one subject and topic (qualified investor, sanctioned, country). It is valid
until it expires by block time, and while the network trusts the issuer for the topic. A ``country`` claim has a country
as its value and overrides the register of parties; any other claim is true by its presence.

Conditions are validated on a new transfer, instruction lock or issue. Later changes to claims do not affect a
commitment already made.

The core validates the same rows (``native/market/conditions.c``): keep both in sync.
"""

from __future__ import annotations

from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Party, Table, TableRow
from p2pledger.market.conditions.instruments import holds_until
from p2pledger.market.conditions.parties import holder_of, party_of
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason

COUNTRY: Final = "country"
"""The claim topic that states a party's country."""


@dataclass(frozen=True, slots=True)
class Claim(TableRow):
    """An issuer's claim about a subject on one topic (table CLAIMS). ``until_ms`` is 0 if it never expires."""

    table: ClassVar[Table] = Table.CLAIMS

    value: str
    since_ms: int
    until_ms: int


@dataclass(frozen=True, slots=True)
class Trusted(TableRow):
    """An issuer that is trusted for claims on a topic (table TRUSTED), and who granted that trust.

    Claims by other issuers are ignored.
    """

    table: ClassVar[Table] = Table.TRUSTED

    by: bytes


@dataclass(frozen=True, slots=True)
class HolderRules(TableRow):
    """The conditions for holding an asset (table HOLDER_RULES), with the fields of ``SetHolderRules``.

    ``version`` counts how often they were set.
    """

    table: ClassVar[Table] = Table.HOLDER_RULES

    version: int
    required: tuple[str, ...]
    refused: tuple[str, ...]
    countries: tuple[str, ...]
    most_holders: int
    most_share_ppm: int


def topic_key(topic: str) -> bytes:
    """Return a topic in UTF-8, padded with zeros to 16 bytes."""
    data = topic.encode()
    assert len(data) <= 16, "a topic is too long"
    return data.ljust(16, b"\0")


def claim_of(books: Books, block: BlockContext, subject: bytes, topic: str) -> Claim | None:
    """Return a subject's valid claim on a topic at the block's time; of several, the first by issuer."""
    key = topic_key(topic)
    for row_key, row in books.rows(Claim, subject + key):
        if holds_until(row.until_ms, block.time_ms) and books.row(Trusted, key + row_key[48:]) is not None:
            return row
    return None


def country_of(books: Books, block: BlockContext, party: bytes) -> str:
    """Return a party's country from a valid claim, or else from its registration; empty if it is unknown."""
    claim = claim_of(books, block, party, COUNTRY)
    if claim is not None:
        return claim.value
    entry = books.row(Party, party)
    return "" if entry is None else entry.country


def rule_name(asset: bytes, condition: str = "") -> str:
    """Return the rule name for a refusal under an asset's holder rules, with the condition that failed."""
    return f"holder rule of {asset_text(asset)}{f': {condition}' if condition else ''}"


def validate(books: Books, block: BlockContext, asset: bytes, party: bytes) -> None:
    """Refuse with ``ineligible``, naming the condition, unless a party or ownerless account may acquire an asset.

    A rule that refuses a topic also excludes accounts without a party. The asset's issuer is always eligible.
    ``holders.py`` checks the limits on the number of holders and on their shares.
    """
    rules = books.row(HolderRules, asset)
    if rules is None or holder_of(books, require_asset(books, asset).issuer) == party:
        return
    for topic in rules.required:
        if claim_of(books, block, party, topic) is None:
            raise Refused(Reason.INELIGIBLE, rule=rule_name(asset, topic))
    # An account without a party cannot be checked for sanctions, so a fresh account is no way around the rule.
    is_known = party_of(books, party) is not None
    for topic in rules.refused:
        if not is_known or claim_of(books, block, party, topic) is not None:
            raise Refused(Reason.INELIGIBLE, rule=rule_name(asset, f"not {topic}"))
    if rules.countries and country_of(books, block, party) not in rules.countries:
        raise Refused(Reason.INELIGIBLE, rule=rule_name(asset, COUNTRY))
