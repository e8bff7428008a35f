"""Distributes the coupons and redemptions that a pool has received in public.

1. The keeper *collects* the money into its own account. That transaction's salt carries the record time, and
   whether the money has an open pool.
2. The register finds the collection in the blocks, and shares it by the notes of that time, rounding down. A redemption
   is shared by the notes that were redeemed since the collection before.
3. The keeper's own wallet enters the money's pool with the total, and pays each holder. Money without an open pool is
   paid in public. A holder without tickets is paid once it has lodged some, or in public once that pool closes.
4. The rest of the rounding goes to the issuer.

The blocks show which steps are done: a public payment by its salt, and one in notes by the ticket of its change. Both
derive from the collection, so a crash or the loss of the store repeats none of them.
"""

from __future__ import annotations

import logging
from collections import Counter
from dataclasses import dataclass
from functools import partial
from hashlib import sha256
from typing import Any, Final

from p2pledger.client.api.client import Refused as LedgerRefused
from p2pledger.client.api.client import TimedOut
from p2pledger.client.confidential import group
from p2pledger.client.confidential.notes import Contents
from p2pledger.client.confidential.wallet import Wallet, change_ticket
from p2pledger.engine.ledger.rule import Refused, require_asset
from p2pledger.market.features.confidential.openings import OVERDUE_MS
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.market.confidential import MAX_NAMED_NOTES, PayPoolIncome, RedeemNotes
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.confidential import PoolLine
from p2pledger.services.keeper.compliance import require_unheld
from p2pledger.services.keeper.register import IN_NOTES, IN_PUBLIC
from p2pledger.services.keeper.signing import Keeper

_LOG: Final = logging.getLogger("p2pledger.keeper")


@dataclass(frozen=True, slots=True)
class _Collection:
    id: bytes
    asset: bytes
    money: bytes
    amount: int
    record_ms: int
    """0 for a redemption."""
    in_notes: bool

    def salt(self, account: bytes = b"") -> bytes:
        return sha256(self.id + account).digest()[:16]

    def reference(self, account: bytes = b"") -> str:
        return f"income {(self.id + account).hex()}"


class Distributor:
    def __init__(self, keeper: Keeper) -> None:
        self._keeper, self._db = keeper, keeper.register.db
        self._wallet = Wallet(keeper.client, keeper.account, keeper.keypairs)

    async def run_once(self) -> bool:
        """Do what can be done now. Return whether something failed, and has to be tried later."""
        if self._db.execute("SELECT 1 FROM outbox WHERE id NOT IN (SELECT id FROM attempts)").fetchone():
            return False  # A payment from before a restart is still undecided.
        steps = [partial(self._collect, asset) for asset in self._keeper.register.pools]
        results = [await self._tried(step, step.args[0]) for step in steps]
        query = "SELECT id, asset, money, amount, record_ms, in_notes FROM collections ORDER BY height"
        for identifier, asset, money, amount, record_ms, in_notes in self._db.execute(query).fetchall():
            collection = _Collection(identifier, asset, money, int.from_bytes(amount, "big"), record_ms, bool(in_notes))
            results.append(await self._tried(partial(self._distribute, collection), asset))
        return not all(results)

    async def _tried(self, step: partial[Any], asset: bytes) -> bool:
        try:
            await step()
        except P2PLedgerError as error:
            _LOG.warning("the income of %s waits: %s", asset_text(asset), error)
            return False
        return True

    async def _collect(self, asset: bytes) -> None:
        keeper = self._keeper
        if keeper.pool(asset).redemption:
            await self._redeem(keeper.pool(asset))
        for line in keeper.pool(asset).income:
            record_ms = 0 if line.is_redemption else line.record_ms
            if not self._units(asset, record_ms, b"") or line.left != line.received:
                raise _by_hand("the notes are unknown, or a part has been paid by hand")
            gap = "SELECT 1 FROM gaps WHERE asset = ? AND to_ms >= ?"
            if line.is_redemption and self._db.execute(gap, [asset, line.overdue_ms - OVERDUE_MS]).fetchone():
                raise _by_hand("the register may lack some of the redeemed notes")
            operation = PayPoolIncome(keeper.account, asset, line.action, line.money, line.left, keeper.account)
            way = IN_NOTES if self._has_open_pool(line.money) else IN_PUBLIC
            (await keeper.transact([operation], way + record_ms.to_bytes(8, "big"))).check()

    async def _redeem(self, pool: PoolLine) -> None:
        notes: list[tuple[bytes, Contents]] = []
        for note, contents, is_frozen in self._keeper.register.unspent(pool.asset):
            try:
                owner = contents.ticket.account
                await self._keeper.read(partial(require_unheld, asset=pool.asset, account=owner, remaining=0))
            except Refused:
                continue  # Money would escape an order over the bond.
            notes += [] if is_frozen else [(note, contents)]
        notes.sort(key=lambda note: note[0])
        parts = -(-len(notes) // MAX_NAMED_NOTES)
        for part in (notes[at::parts] for at in range(parts)):  # Equal parts: a small one would show its notes.
            total, blinder = sum(each.amount for _, each in part), group.total(each.blinder for _, each in part)
            operation = RedeemNotes(pool.asset, tuple(note for note, _ in part), total, blinder)
            (await self._keeper.transact([operation])).check()

    def _units(self, asset: bytes, record_ms: int, collection: bytes) -> Counter[bytes]:
        """Return each account's units at a record time, or in a redemption. Raises InvalidInput if one is unknown."""
        query = "SELECT account, amount FROM notes WHERE asset = ?1 AND "
        if record_ms:
            query += "made_ms < ?2 AND (spent_ms IS NULL OR spent_ms >= ?2)"
            gap = "SELECT 1 FROM gaps WHERE asset = ?1 AND from_ms < ?2 AND ?2 <= to_ms"
            if self._db.execute(gap, [asset, record_ms]).fetchone():
                raise _by_hand("the register has a gap at the record date")
        else:
            query += "redeemed_in = ?2"
        units = Counter[bytes]()
        for account, amount in self._db.execute(query, [asset, record_ms or collection]):
            if account is None:
                raise _by_hand("a note is sealed to a key that is not here")
            units[account] += int.from_bytes(amount, "big")
        return +units

    async def _distribute(self, collection: _Collection) -> None:
        if not self._has_sent(collection.salt()):
            await self._pay_all(collection)
        with self._db:
            self._db.execute("DELETE FROM collections WHERE id = ?", [collection.id])
            self._db.execute("DELETE FROM money_tickets WHERE money NOT IN (SELECT money FROM collections)")

    async def _pay_all(self, collection: _Collection) -> None:
        keeper, money = self._keeper, collection.money
        units = self._units(collection.asset, collection.record_ms, collection.id)
        shares = +Counter({account: collection.amount * held // units.total() for account, held in units.items()})
        rest = collection.amount - shares.total()
        shares.pop(keeper.account, None)
        async with keeper.current():
            in_notes = collection.in_notes and self._has_open_pool(money)
            unpaid = [item for item in shares.items() if not self._is_paid(collection, *item)]
        unpaid.sort(key=lambda item: group.derive(keeper.register.seeds[0], b"order", collection.id + item[0]))
        if unpaid and in_notes and not self._is_paid(collection, b"", shares.total()):
            (await self._wallet.enter(money, shares.total(), once=collection.reference())).check()
        elif unpaid and collection.in_notes and not in_notes:
            for outcome in await self._wallet.withdraw(money):
                outcome.check()
        failures: list[str] = []
        for account, share in unpaid:
            try:
                if in_notes:
                    (await self._wallet.transfer(account, money, share, once=collection.reference(account))).check()
                else:
                    await self._send(account, money, share, collection.salt(account))
            except (InvalidInput, LedgerRefused, TimedOut) as error:  # One holder must not delay the others.
                failures.append(f"account {account.hex()[:16]}: {error}")
        if failures:
            raise InvalidInput(f"{len(failures)} of {len(shares)} holders are not paid yet", why=failures[0])
        issuer = await keeper.read(lambda books, _: require_asset(books, collection.asset).issuer)
        if rest and issuer != keeper.account:
            await self._send(issuer, money, rest, collection.salt())
        _LOG.info("the income of %s is paid to %d holders", asset_text(collection.asset), len(shares))

    def _has_open_pool(self, money: bytes) -> bool:
        pool = self._keeper.register.all_pools.get(money)
        return pool is not None and pool.status == "open"

    def _has_sent(self, salt: bytes) -> bool:
        return self._db.execute("SELECT 1 FROM own_salts WHERE salt = ?", [salt]).fetchone() is not None

    def _is_paid(self, collection: _Collection, account: bytes, amount: int) -> bool:
        """Return whether the blocks show a holder's payment, or without ``account`` the entry of the total."""
        keeper, query = self._keeper, "SELECT 1 FROM money_tickets WHERE digest = ?"
        payment = keeper.account, account, collection.money, amount, collection.reference(account)
        tickets = (change_ticket(seed, *payment) for seed in keeper.register.seeds if collection.in_notes)
        return self._has_sent(collection.salt(account)) or any(self._db.execute(query, [t]).fetchone() for t in tickets)

    async def _send(self, target: bytes, money: bytes, amount: int, salt: bytes) -> None:
        (await self._keeper.transact([Transfer(self._keeper.account, target, money, amount)], salt)).check()
        with self._db:  # The register may follow a node that lacks this block yet.
            self._db.execute("INSERT OR IGNORE INTO own_salts VALUES (?)", [salt])


def _by_hand(why: str) -> InvalidInput:
    return InvalidInput("it cannot be shared", why=why, hint="Pay it with: p2pledger confidential raw pay-income")
