"""Opens a sub-account for each party whose row names a broker, and before that the broker's omnibus account.

Only the broker's own import opens a sub-account. Its salt is random, because its identifier must not reveal the
customer, and the ledger refuses a second sub-account of the same customer.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.preparing.sub_accounts import find_all_sub_accounts, find_sub_accounts
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.conditions.parties import Owner, PartyAccount
from p2pledger.primitives.market.opening_holdings import salt_of
from p2pledger.primitives.market.parties import AccountKind, OpenSubAccount, RegisterAccount, Tier
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role
from p2pledger.services.importing.market import Market
from p2pledger.services.importing.sending import Job, Sender, pages_of, refusal
from p2pledger.services.importing.staging import BadCell, Row, Staging, State

_MAX_CHECKED: Final = 100


async def warn_of_own_accounts(market: Market, traders: Iterable[bytes]) -> list[str]:
    """Warn if trades name the own account of a customer who has a sub-account at the importing broker."""
    brokers = [each for each in market.own[:1] if Role.DEPOSITORY not in market.parties[each].roles]
    investors = sorted(each for each in traders if market.is_end_customer(each) and each not in market.absent)
    pairs = {f"{x.hex()}/{y.hex()}": (x, y) for x in brokers for y in investors[:_MAX_CHECKED] if x != y}
    for text, found in (await find_all_sub_accounts(market.client, pairs)).items() if pairs else ():
        if found:
            broker, customer = map(market.name, pairs[text])
            return [f"a trade uses the own account of {customer}. For the sub-account, write {broker}/{customer}"]
    return []


class _Customer(NamedTuple):
    row: Row
    broker: bytes
    opening: OpenSubAccount


class Customers:
    """The sub-accounts that an import opens."""

    def __init__(self, market: Market, staging: Staging) -> None:
        self._market, self._staging = market, staging
        self._customers: list[_Customer] = []
        self._omnibus: dict[bytes, bytes] = {}
        self._registrations: dict[bytes, RegisterAccount] = {}
        """The omnibus accounts that the ledger lacks, by broker."""

    def depository(self, sponsor: bytes = b"") -> bytes:
        """Return the sponsor if it keeps a register, or else the only or the local depository; empty if none is."""
        market = self._market
        keepers = {each for each in market.keepers.values() if each in market.parties}
        keepers = {each for each in keepers if Role.DEPOSITORY in market.parties[each].roles}
        choices = (sponsor, *keepers) if len(keepers) == 1 else (sponsor, *market.own)
        return next((each for each in choices if each in keepers), b"")

    async def check(self, row: Row, customer: bytes, broker_name: str, sponsor_name: str) -> bool:
        """Check a party's broker, and return whether its sub-account is new. Raises ``BadCell``."""
        market = self._market
        broker = await market.account("broker", broker_name)
        roles = market.parties[broker].roles if broker in market.parties else ()
        if {Role.BROKER, Role.BANK}.isdisjoint(roles):
            raise BadCell("broker", f"{broker_name} is neither a broker nor a bank")
        if broker == customer:
            raise BadCell("broker", "a party cannot be its own customer")
        if market.absent.isdisjoint((broker, customer)):
            if await find_sub_accounts(market.client, f"{broker.hex()}/{customer.hex()}"):
                return False
        if broker not in self._omnibus:
            self._omnibus[broker] = await self._find_omnibus(broker, market.known_account(sponsor_name))
        opening = OpenSubAccount(self._omnibus[broker], os.urandom(16), customer)
        self._customers.append(_Customer(row, broker, opening))
        market.add_sub_account(broker, opening)
        return True

    async def _find_omnibus(self, broker: bytes, sponsor: bytes) -> bytes:
        """Return a broker's omnibus account. If it has none, plan to register its own account as one."""
        name, owners = self._market.name(broker), await self._read_owners(broker)
        found = [account for account, owner in owners.items() if owner.kind is AccountKind.OMNIBUS]
        if broker in found or len(found) == 1:
            return broker if broker in found else found[0]
        if found:
            raise BadCell(
                "broker", f"{name} has several omnibus accounts. Choose one with 'p2pledger account open-sub'"
            )
        if broker in owners or not (custodian := self.depository(sponsor)):
            how = "Open one with 'p2pledger account open'" if broker in owners else "Name its depository as the sponsor"
            register = "'p2pledger account register --kind omnibus'"
            raise BadCell(
                "broker", f"{name} has no omnibus account. {how}, {'and' if broker in owners else 'or'} run {register}"
            )
        await self._market.read_policy(custodian)
        self._registrations[broker] = RegisterAccount(broker, broker, custodian, Tier.BROKER, AccountKind.OMNIBUS)
        return broker

    async def _read_owners(self, broker: bytes) -> dict[bytes, Owner]:
        """Return the registered accounts of a broker that this session may read. Its own omnibus account is enough."""
        owners: dict[bytes, Owner] = {}

        async def read(account: bytes) -> None:
            if data := (await self._market.client.row(Owner.table, account)).value:
                owners[account] = Owner.decode(data)

        if broker in self._market.absent:
            return owners
        try:
            await read(broker)
            if broker not in owners or owners[broker].kind is not AccountKind.OMNIBUS:
                for account in await self._list_accounts(broker):
                    await read(account)
        except RequestFailed as error:
            if error.code not in ("not_entitled", "not_ready"):  # A network without transactions has no proofs.
                raise
        return owners

    async def _list_accounts(self, broker: bytes) -> list[bytes]:
        """Return a broker's accounts. A closed network lists only those that hold something."""
        client, accounts = self._market.client, [bytes(32)]
        if not self._market.reads_all:
            return list({line.account for line in (await client.positions(broker)).statement.lines})
        while True:
            lines = (await client.rows(PartyAccount.table, after=broker + accounts[-1])).lines
            if not (page := [key[32:] for key, _ in lines if key.startswith(broker)]):
                return accounts[1:]
            accounts += page

    def warnings(self) -> Iterator[str]:
        market = self._market
        for broker in self._omnibus:
            if not market.keys_of(broker):
                yield f"the customers of {market.name(broker)} wait until it imports their rows with its own keys"

    async def enter(self, sender: Sender) -> None:
        """Register the omnibus accounts, then open the sub-accounts of the parties that are registered by now."""
        market, staging = self._market, self._staging
        failed = {row.id for row in staging.rows("parties", State.FAILED)}
        first = {each.broker: each.row for each in reversed(self._customers) if each.row.id not in failed}
        registrations = []
        for broker, operation in self._registrations.items():
            # An import that can sign for neither side leaves the account to those that can.
            if broker in first and any(map(market.keys_of, signers := (broker, operation.custodian))):
                registrations.append(Job(first[broker], salt_of("omnibus", broker), (operation,), signers, signers))

        def registered(job: Job, outcome: Outcome) -> None:
            if outcome.ok:
                del self._registrations[job.needs[0]]
            else:
                staging.fail(job.row, "broker", refusal(outcome, self._market))

        def opened(job: Job, outcome: Outcome) -> None:
            [opening] = job.operations
            assert isinstance(opening, OpenSubAccount)
            if not outcome.ok:
                again = ". Run the import again" * (outcome.code == Reason.ALREADY_REGISTERED)
                return staging.fail(job.row, "broker", refusal(outcome, self._market) + again)
            market.absent.discard(opening.id)
            return staging.mark(job.row, State.ENTERED)

        await sender.enter(pages_of(registrations), registered)
        unfinished, openings = staging.unfinished("parties"), []
        for row, broker, opening in self._customers:
            if row.id in unfinished:
                continue
            if broker in self._registrations or not market.keys_of(broker):
                staging.mark(row, State.WAITING)
            else:
                salt = salt_of("sub-account", broker, opening.customer)
                openings.append(Job(row, salt, (opening,), (broker,), (broker, opening.customer)))
        await sender.enter(pages_of(openings), opened)
