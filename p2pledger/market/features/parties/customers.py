"""A customer's view of her brokers: what they hold for her, and the tasks that only they can do."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from p2pledger.market.conditions.parties import customer_of, holder_of, sub_accounts_of
from p2pledger.market.features.parties.indexes import SHARES
from p2pledger.market.holdings import queries
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.budget import cursor_of, page_of
from p2pledger.market.reading.frozen import frozen_amount, frozen_share
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.responses.customers import CustomerHolding, CustomerHoldings
from p2pledger.primitives.responses.views import TaskLine

_OWN_TASKS: Final = frozenset({"wait", "restricted", "cast_ballot", "appeal_order"})
"""The tasks of a sub-account that need no answer, or that its customer answers with her own key."""


def customer_holdings(read: Reading, fields: Fields) -> CustomerHoldings:
    """A customer's holdings in sub-accounts and omnibus accounts. A broker sees only those that it keeps."""
    party, after = fields.binary("party", 32), cursor_of(fields)
    lines = sorted(holdings_at_brokers(read, party), key=lambda line: line.account + line.asset)
    return CustomerHoldings(*page_of(lines, lambda line: line.account + line.asset, after))


def holdings_at_brokers(read: Reading, party: bytes) -> Iterator[CustomerHolding]:
    yield from sub_account_holdings(read, sorted(sub_accounts_of(read.books, party)))
    for key, share in read.indexed(SHARES, {party}):
        if read.scope.looks_through(account := key[:32], asset := key[32:48], party):
            yield share_holding(read, account, asset, party, share.amount)


def sub_account_holdings(read: Reading, accounts: Sequence[bytes]) -> Iterator[CustomerHolding]:
    """Yield the holdings of sorted sub-accounts, as far as the reader may know their customers."""
    for line in queries.holdings_of_all(read.version, accounts):
        account, asset, units = line.account, line.asset, line.holding
        if read.scope.looks_through(account, asset):
            place, frozen = (account, holder_of(read.books, account), False, asset), frozen_amount(read, asset, account)
            yield CustomerHolding(*place, read.decimals(asset), units.free, units.locked, frozen)


def share_holding(read: Reading, omnibus: bytes, asset: bytes, customer: bytes, amount: int) -> CustomerHolding:
    broker, frozen = holder_of(read.books, omnibus), frozen_share(read, omnibus, asset, customer, amount)
    return CustomerHolding(omnibus, broker, True, asset, read.decimals(asset), amount, 0, frozen)


def broker_to_ask(read: Reading, party: bytes, line: TaskLine) -> bytes:
    """Return the broker that must sign for a party's task; empty if the party can act, or the reader is that broker."""
    if line.what in _OWN_TASKS or line.account == party or customer_of(read.books, line.account) != party:
        return b""
    broker = holder_of(read.books, line.account)
    return b"" if read.scope.signs_for(broker) else broker


def task_for_customer(read: Reading, party: bytes, line: TaskLine) -> TaskLine:
    """Return a task as a party reads it. If it needs her broker's signature, it tells her to ask the broker."""
    if not (broker := broker_to_ask(read, party, line)):
        return line
    return replace(line, sentence=f"{line.sentence}. Only your broker can act: ask {read.called(broker)}")
