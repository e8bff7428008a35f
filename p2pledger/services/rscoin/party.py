"""A party's session with the ledger, for the notes of one money."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from decimal import Decimal
from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.ledger import Ledger
from p2pledger.client.api.ledger_base import fetch_ledger_names
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.preparing.party_cache import fetch_names
from p2pledger.client.api.preparing.references import names_with_accounts
from p2pledger.client.api.sending.signing import keys_for, policy_keys
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.idempotency import NO_KEY
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.keys import Keypair, parse_public_key
from p2pledger.primitives.market.rscoin import scheme_id
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.notation.values import Names, parse_scalar
from p2pledger.primitives.responses.rscoin import RscoinScheme
from p2pledger.primitives.schema import fields
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.amounts import amount_of, number_text
from p2pledger.services.rscoin.protocol import Period

KEY_PREFIX: Final = "key:"


async def account_named(client: Client, names: Names, who: str) -> bytes:
    if who not in names.accounts:
        names = await fetch_names(client, [who])
    return bytes(parse_scalar(fields.Account("party"), who, await names_with_accounts(client, names, who)))


async def key_named(client: Client, names: Names, who: str) -> bytes:
    """Return the key of ``key:HEX``, or the only key of a party's account.

    Notes of a mistyped key are lost for good, so a key needs its check digits. Raises InvalidInput ``bad_key``.
    """
    if who.startswith(KEY_PREFIX):
        key = parse_public_key(who.removeprefix(KEY_PREFIX))
        if "-" not in who:
            hint = "Ask the payee for the line 'for policy' of 'p2pledger keys show', or Keypair.checked_public_key"
            raise InvalidInput(f"key {key.hex()} has no check digits", hint=hint, code="bad_key")
        return key
    keys = await policy_keys(client, await account_named(client, names, who))
    if len(keys) != 1:
        raise InvalidInput(
            f"the account of {who} does not have exactly one key",
            hint="Ask for its key with the check digits, and write key:HEX",
            code="no_single_key",
        )
    return keys[0]


def asset_named(names: Names, asset: str) -> bytes:
    identifier = bytes(parse_scalar(fields.AssetName("asset"), asset, names))
    if identifier not in names.decimals:
        raise InvalidInput(f"there is no asset {asset_text(identifier)}", code="unknown_asset")
    return identifier


async def follow_bank_keys(client: Client, bank: bytes, keys: set[bytes], named: bytes = b"") -> None:
    """Keep in ``keys`` those that sign alone for the bank, or only the ``named`` one while its policy has it."""
    while True:
        await trio.sleep(1)
        with suppress(P2PLedgerError):  # Notes circulate without the ledger.
            await client.reconnect()
            threshold, policy, _ = (await client.party(bank)).policy
            keys.clear()
            keys.update(key for key, weight in policy if (key == named if named else weight >= threshold))


@dataclass(frozen=True, slots=True)
class Party:
    """An account with the keys that sign for it. The first of them owns its notes, and speaks to mintettes."""

    client: Client
    names: Names
    account: bytes
    keypairs: Sequence[Keypair]
    asset: bytes
    note_key: Keypair | None = None
    """A former key of the account, to use its notes instead."""

    @classmethod
    async def of(cls, ledger: Ledger, who: str, asset: str, *keypairs: Keypair) -> Party:
        """Resolve a party. Raises InvalidInput for an unknown name, or ``no_key`` if the keys cannot sign for it."""
        return await cls.among(ledger, who, asset, keypairs)

    @classmethod
    async def among(cls, ledger: Ledger, who: str, asset: str, keypairs: Iterable[Keypair]) -> Party:
        """Like ``of``. Of the keys of a large folder, it reads only the party's."""
        client, names = ledger.client, await fetch_ledger_names(ledger, [who])
        account = await account_named(client, names, who)
        return cls(
            client, names, account, await keys_for(client, [account], keypairs, names), asset_named(names, asset)
        )

    @property
    def keypair(self) -> Keypair:
        return self.note_key or self.keypairs[0]

    @property
    def scheme_id(self) -> bytes:
        return scheme_id(self.client.genesis.network_id, self.asset)

    async def scheme(self) -> RscoinScheme:
        """Return the current period. Raises RequestFailed ``no_rscoin`` before the first."""
        return (await self.client.view(RscoinScheme, "rscoin", self.asset)).statement

    async def scheme_if_any(self) -> RscoinScheme | None:
        try:
            return await self.scheme()
        except RequestFailed as error:
            if error.code != "no_rscoin":
                raise
            return None

    def period_of(self, scheme: RscoinScheme) -> Period:
        """Return a scheme's current period. Raises InvalidInput ``no_rscoin`` if the scheme has ended."""
        if not scheme.mintettes:
            raise InvalidInput("the central bank has withdrawn the RSCoin notes of this money", code="no_rscoin")
        return Period(self.scheme_id, scheme.period, scheme.mintettes, scheme.roots)

    async def send(self, operation: Operation, *, once: str = NO_KEY) -> Outcome:
        return await self.client.transact([operation], self.account, self.keypairs, once=once)

    def units(self, amount: str | int | Decimal) -> int:
        """Return the smallest units of a decimal amount."""
        if isinstance(amount, bool | float):
            raise InvalidInput("an amount must be a string, an int or a Decimal", code="bad_amount")
        text = number_text(amount)
        return int(parse_scalar(fields.Amount("amount"), text, self.names, self.asset))

    def amount(self, units: int) -> Decimal:
        return amount_of(units, self.names.decimals[self.asset])
