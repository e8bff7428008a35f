"""The view that finds a customer's sub-accounts."""

from __future__ import annotations

from itertools import islice

from p2pledger.market.conditions.parties import customer_of, holder_of, sub_account_of, sub_accounts_of
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.responses.identifiers import MAX_MATCHES, IdentifierLine, Identifiers


def sub_accounts(read: Reading, fields: Fields) -> Identifiers:
    """A customer's sub-account of an omnibus account, or those at a broker, if the reader may look through them."""
    broker, customer = fields.binary("account", 32), fields.binary("party", 32)
    is_sub_account = customer_of(read.books, broker) == customer  # A sub-account names itself.
    named = broker if is_sub_account else sub_account_of(read.books, broker, customer)
    found = (
        [named] if named else [x for x in sub_accounts_of(read.books, customer) if holder_of(read.books, x) == broker]
    )
    known = islice(filter(read.scope.looks_through, found), MAX_MATCHES)
    return Identifiers(tuple(IdentifierLine(each, "account", read.owner_name(each)) for each in known))
