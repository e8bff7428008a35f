"""The rules that issue and revoke claims about a party, and name trusted claim issuers."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Party
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.claims import COUNTRY, Claim, Trusted, topic_key
from p2pledger.market.conditions.instruments import holds_until
from p2pledger.market.conditions.membership import acting_for, require_unexpelled
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.reading.readers import ENTITLED, READERS
from p2pledger.market.rule import BlockContext, Refused, Rule
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.parties import IssueClaim, RevokeClaim, TrustIssuer, is_valid_country
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation


class TrustIssuerRule:
    """Grants or withdraws trust in an issuer's claims on a topic.

    who may     a regulator, an operator or a depository
    signed by   by
    needs       an issuer that is a party
    changes     trust begins or ends for all of the issuer's claims on the topic, including earlier ones
    refuses     not_permitted, unknown_party, unknown_record (if there is no trust to withdraw)
    """

    def must_sign(self, books: Books, operation: TrustIssuer) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: TrustIssuer, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        if books.row(Party, operation.issuer) is None:
            raise Refused(Reason.UNKNOWN_PARTY)
        key = topic_key(operation.topic) + operation.issuer
        if not operation.on and books.row(Trusted, key) is None:
            raise Refused(Reason.UNKNOWN_RECORD, rule=f"trust in {operation.topic}")
        books.put(Trusted, key, Trusted(holder_of(books, operation.by)) if operation.on else None)


class IssueClaimRule:
    """Issues or replaces a claim about a party.

    who may     a party that is trusted on the topic
    signed by   issuer
    needs       a party or an account as the subject; a future expiry, or none; for the topic ``country``, a country
                code as the value
    changes     the claim, from this block on
    refuses     not_permitted, unknown_account, bad_party
    """

    def must_sign(self, books: Books, operation: IssueClaim) -> Iterator[bytes]:
        yield operation.issuer

    def execute(self, books: Books, operation: IssueClaim, block: BlockContext) -> None:
        permissions.require(books, block, operation.issuer, operation.code)
        key = topic_key(operation.topic)
        if books.row(Trusted, key + operation.issuer) is None:
            raise Refused(Reason.NOT_PERMITTED, rule=f"only those trusted in {operation.topic} state it")
        if books.account(operation.subject) is None:
            raise Refused(Reason.UNKNOWN_ACCOUNT)
        if operation.topic == COUNTRY and not is_valid_country(operation.value):
            raise Refused(Reason.BAD_PARTY, rule="country (ISO 3166-1 alpha-2)")
        if not holds_until(operation.until_ms, block.time_ms):
            raise Refused(Reason.BAD_PARTY, rule="until_ms has passed")
        is_closing = (operation.topic, operation.value, operation.subject) == (READERS, ENTITLED, operation.issuer)
        if is_closing and block.spec.anyone_may_call and block.has(Gate.CALLERS_STAY_OPEN):
            raise Refused(Reason.NOT_PERMITTED, rule="closing would lock out callers: anyone may call")
        row = Claim(operation.value, block.time_ms, operation.until_ms)
        books.put(Claim, operation.subject + key + operation.issuer, row)


class RevokeClaimRule:
    """Revokes a claim.

    who may     the party that issued it, trusted or not, or its successor if a vote has named one
    signed by   issuer
    needs       a claim by the issuer with this subject and topic
    changes     the claim is deleted
    refuses     not_permitted, expelled, unknown_record
    """

    def must_sign(self, books: Books, operation: RevokeClaim) -> Iterator[bytes]:
        yield acting_for(books, operation.issuer)

    def execute(self, books: Books, operation: RevokeClaim, block: BlockContext) -> None:
        permissions.require(books, block, acting_for(books, operation.issuer), operation.code)
        if operation.topic == READERS and block.has(Gate.EXPELLED_KEEPERS_YIELD):
            require_unexpelled(books, [operation.issuer])
        key = operation.subject + topic_key(operation.topic) + operation.issuer
        if books.row(Claim, key) is None:
            raise Refused(Reason.UNKNOWN_RECORD, rule=f"claim about {operation.topic}")
        books.put(Claim, key, None)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {TrustIssuer: TrustIssuerRule(), IssueClaim: IssueClaimRule(), RevokeClaim: RevokeClaimRule()}
)
