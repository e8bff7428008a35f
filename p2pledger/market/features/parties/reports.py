"""The tasks about a party's standing: its expulsion, permissions that bar it, and claims that expire."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from functools import cached_property
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.claims import Claim
from p2pledger.market.conditions.instruments import holds_until
from p2pledger.market.conditions.membership import is_expelled, wind_down_reason
from p2pledger.market.conditions.parties import customer_of, holder_of
from p2pledger.market.conditions.permissions import Permission, permissions_of
from p2pledger.market.conditions.rulebook import name_of
from p2pledger.market.features.parties.indexes import SHARES
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.market.parties import Effect
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.text.dates import DAY_MS, time_text
from p2pledger.primitives.text.display import escape_invisible

EXPIRY_NOTICE_MS: Final = 30 * DAY_MS
"""How long before and after its expiry a claim or an accreditation is listed."""
_MAX_CLAIMS: Final = 256


class HolderSearch:
    """Finds a holder of an asset among some accounts, for the tasks that concern all of its holders."""

    def __init__(self, read: Reading, accounts: set[bytes]) -> None:
        self._read, self._accounts = read, sorted(accounts)
        self._found: dict[bytes, bytes] = {}

    def find(self, asset: bytes) -> bytes:
        """Return an account that holds the asset, directly or in an omnibus account; empty if none does."""
        if asset not in self._found:
            self._found[asset] = self._search(asset)
        return self._found[asset]

    def _search(self, asset: bytes) -> bytes:
        state, accounts, at = self._read.version, self._accounts, 0
        while at < len(accounts):  # It skips to the next holder, so the shorter of both lists bounds the work.
            if self._read.books.holding(asset, accounts[at]).total:
                return accounts[at]
            following = state.scan(Table.HOLDINGS, asset, asset + accounts[at], 1)
            at = bisect_left(accounts, following[0][0][16:], at + 1) if following else len(accounts)
        return self._customers.get(asset, b"")

    @cached_property
    def _customers(self) -> dict[bytes, bytes]:
        shares = ((key[:32], key[32:48], key[48:]) for key, _ in self._read.indexed(SHARES, set(self._accounts)))
        may_know = self._read.scope.looks_through
        return {asset: customer for omnibus, asset, customer in shares if may_know(omnibus, asset, customer)}


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the restrictions on these accounts' parties, and notices of expiring claims."""
    for account in sorted(accounts):
        if customer_of(read.books, account):
            yield from _sub_account_tasks(read, account, accounts)
            continue
        party = holder_of(read.books, account)
        if (account == party or party not in accounts) and is_expelled(read.books, account):
            sentence = f"{read.called(account)} is expelled, and may only wind down its business"
            yield TaskLine("restricted", b"", account, 0, sentence)
        yield from _claim_tasks(read, account)
    for name, row in permissions_of(read.books):
        if row.party in accounts and row.effect is Effect.DENY and holds_until(row.until_ms, read.block.time_ms):
            yield TaskLine("restricted", b"", row.party, row.until_ms, _denial_text(read, name, row))


def _sub_account_tasks(read: Reading, account: bytes, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield a customer's notice of its broker's restriction. The broker has one task for all its sub-accounts."""
    if holder_of(read.books, account) in accounts or read.scope.hides_customer(account):
        return
    if (reason := wind_down_reason(read.books, account)) is not None:
        why = "its omnibus account is frozen" if reason is Reason.ORDER_STOPS else "its broker or owner is expelled"
        yield TaskLine("restricted", b"", account, 0, f"the sub-account may only wind down its business: {why}")


def _claim_tasks(read: Reading, account: bytes) -> Iterator[TaskLine]:
    for key, claim in islice(read.books.rows(Claim, account), _MAX_CLAIMS):
        if claim.until_ms and abs(claim.until_ms - read.block.time_ms) <= EXPIRY_NOTICE_MS:
            topic = escape_invisible(key[32:48].rstrip(b"\0").decode())
            state = "expires" if holds_until(claim.until_ms, read.block.time_ms) else "has expired"
            sentence = f'the claim "{topic}" {state}: if you need it, ask {read.called(key[48:])} to renew it'
            yield TaskLine("renew_claim", b"", account, claim.until_ms, sentence)


def _denial_text(read: Reading, name: str, row: Permission) -> str:
    operations = ", ".join(name_of(code) or str(code) for code in row.operations)
    text = f'the permission "{name}" bars {read.called(row.party)} from {operations}'
    if row.most_amount:
        text += f" above {row.most_amount:,} smallest units"
    if row.instrument_class:
        text += f" in class {row.instrument_class}"
    if row.register:
        text += " in register " + row.register.rstrip(b"\0").decode()
    if row.from_ms > read.block.time_ms:
        text += f", starting {time_text(row.from_ms)}"
    return escape_invisible(text)
