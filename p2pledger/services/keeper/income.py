"""Distributes the coupons and redemptions that a pool has received in public.

1. The keeper *collects* the money, which stays in the pool's account. That transaction's salt carries the record time.
2. The register finds the collection in the blocks, and shares it by the notes of that time, rounding down. A redemption
   is shared by the notes that were redeemed since the collection before.
3. The pool's account enters the money's pool with the total, and pays each holder. A holder without tickets is paid
   once it has lodged some. The share of a note that the keeper cannot read is paid in public once its owner has
   withdrawn it.
4. The rest of the rounding goes to the issuer.

A public payment shows the holding. So while the money has no open pool, each share waits in the pool's account, which
the keeper's creditors cannot reach, until its holder asks for it. The notes of a redeemed bond wait likewise: their
owners can withdraw the money themselves.

The blocks show which steps are done: a public payment by its salt, and one in notes by the ticket of its change. Both
derive from the collection, so a crash or the loss of the store repeats none of them. Each income and each collection
fails and is retried on its own.

Who was paid in notes is known only to the keys that collected. A successor therefore finishes its predecessor's
collections only if it has these keys. It pays nothing of a collection whose notes it reads differently than the
collector did, because it would not recognise the earlier payments.

A collection from rules version 5 is in the keeper's own account. It is not paid out while a debt or a regulatory order
could take it there.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from hashlib import sha256
from typing import Final, NamedTuple

import trio

from p2pledger.client.api.outcomes import Refused as LedgerRefused
from p2pledger.client.confidential import group
from p2pledger.client.confidential.messages import MAX_INCOME_LINES, WaitingIncome, WaitingShare
from p2pledger.client.confidential.notes import NoteContents
from p2pledger.client.confidential.wallet import Wallet, change_ticket
from p2pledger.engine.rpc.connection import TimedOut
from p2pledger.market.conditions.concerns import account_flags, is_concerned
from p2pledger.market.features.confidential.openings import OVERDUE_MS
from p2pledger.market.rule import Refused, require_asset
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.market.confidential import (
    MAX_NAMED_NOTES,
    PayPoolIncome,
    RedeemNotes,
    pool_account,
    pool_income_id,
    pooled_asset,
)
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.services.keeper.compliance import require_unheld
from p2pledger.services.keeper.register import IN_NOTES, PASSED_ON, paid_by_hand
from p2pledger.services.keeper.signing import Keeper

_LOG: Final = logging.getLogger("p2pledger.keeper")
_BACKOFF_S: Final = Backoff(2.0, 120.0)
"""The pauses after failures. A refused transaction costs its fee too."""
_HELD_AT: Final = "made_ms < ?2 AND (spent_ms IS NULL OR spent_ms >= ?2)"


@dataclass(frozen=True, slots=True)
class _Collection:
    id: bytes
    asset: bytes
    money: bytes
    amount: int
    record_ms: int
    """The record time of the income; 0 for a redemption."""
    payer: bytes
    """The account that has the money: the pool's, or the keeper's if it was collected under rules version 5."""
    collector: bytes
    """The account of the keeper that collected the income."""
    unread: int | None
    """The number of entitled notes that the collector could not read; None under rules version 5."""

    def salt(self, claimant: bytes = b"") -> bytes:
        return ((PASSED_ON if pooled_asset(self.payer) else b"") + sha256(self.id + claimant).digest())[:16]

    def reference(self, account: bytes = b"") -> str:
        return f"income {(self.id + account).hex()}"

    def is_public(self, claimant: _Claimant) -> bool:
        """Return whether a claimant is paid by a public transfer without asking for it.

        That applies to a pool's account, which cannot receive a note, and to the owner of a note that was already
        opened in public.
        """
        return bool(claimant.note or pooled_asset(claimant.account))

    def takes_notes(self, claimant: _Claimant) -> bool:
        """Return whether a claimant can be paid in notes. The collecting keeper lodges no tickets."""
        return not self.is_public(claimant) and claimant.account != self.collector


class _Claimant(NamedTuple):
    """A holder entitled to income.

    ``note`` is empty for the notes that the keeper can read, or names one unreadable note that was opened in public.
    """

    account: bytes
    note: bytes = b""


class _Shares(NamedTuple):
    """A collection's division. ``rest`` is what rounding and the ``hidden`` units of unknown owners leave."""

    owed: dict[_Claimant, int]
    unpaid: list[_Claimant]
    rest: int
    hidden: int


class Distributor:
    def __init__(self, keeper: Keeper) -> None:
        self._keeper, self._db = keeper, keeper.register.db
        self._retries: dict[bytes, tuple[float, float]] = {}
        """For each step that has failed: the time of its next attempt, and the pause before it."""
        self._unpaid: dict[bytes, dict[_Claimant, int]] = {}
        """The unpaid shares of each collection, for the holders' queries."""
        self._asked: dict[bytes, set[bytes]] = {}
        """The holders that want a collection's share in public. A wallet repeats its request until it is paid."""
        self._idle: dict[bytes, tuple[bool, int]] = {}
        """The collections that only wait for a pool or a request, each with its ``_circumstances`` of that time."""

    @property
    def failing_steps(self) -> int:
        """The collections, distributions and redemptions whose last attempt has failed, and that are still tried."""
        return sum(trio.current_time() < retry_at + _BACKOFF_S.limit for retry_at, _ in self._retries.values())

    async def run_once(self) -> None:
        """Run all steps that are ready."""
        if self._db.execute("SELECT 1 FROM outbox WHERE id NOT IN (SELECT id FROM attempts)").fetchone():
            return  # A payment from before a restart is still undecided.
        for asset, pool in list(self._keeper.register.pools.items()):
            if pool.redemption and pool.units:
                await self._try(asset, b"", partial(self._redeem, asset))
            for line in pool.income:
                if line.action != pool_income_id(line.money):
                    await self._try(asset, line.action, partial(self._collect, asset, line.action))
        for collection in self._collections():
            if self._idle.get(collection.id) != self._circumstances(collection):
                await self._try(collection.asset, collection.id, partial(self._distribute, collection))

    async def report_waiting(self, account: bytes, asset: bytes, *, in_public: bool) -> WaitingIncome:
        """Return a holder's oldest unpaid shares. With ``in_public``, release those that cannot be paid in notes."""
        claimant, lines = _Claimant(account), list[WaitingShare]()
        async with self._keeper.current():
            for collection in (each for each in self._collections() if each.asset == asset):
                if collection.id not in self._unpaid:
                    with suppress(InvalidInput):  # The distribution reports it.
                        self._divide(collection)
                share = self._unpaid.get(collection.id, {}).get(claimant)
                if not share or len(lines) == MAX_INCOME_LINES:
                    continue
                in_notes = self._has_open_pool(collection.money) and collection.takes_notes(claimant)
                lines.append(WaitingShare(collection.money, share, in_notes))
                if in_public and not in_notes and account not in self._asked.setdefault(collection.id, set()):
                    self._asked[collection.id].add(account)
                    self._retries.pop(asset + collection.id, None)
        return WaitingIncome(tuple(lines))

    def _collections(self) -> list[_Collection]:
        rows = self._db.execute(
            "SELECT id, asset, money, amount, record_ms, collector, unread"
            " FROM collections LEFT JOIN segregated ON id = collection ORDER BY height"
        )
        found = []
        for identifier, asset, money, amount, record_ms, collector, unread in rows.fetchall():
            payer = pool_account(asset) if collector else self._keeper.account
            terms = int.from_bytes(amount, "big"), record_ms, payer, collector or payer, unread
            found.append(_Collection(identifier, asset, money, *terms))
        return found

    def _circumstances(self, collection: _Collection) -> tuple[bool, int]:
        return self._has_open_pool(collection.money), len(self._asked.get(collection.id, ()))

    async def _try(self, asset: bytes, subject: bytes, step: Callable[[], Awaitable[None]]) -> None:
        """Run a step unless it is pausing. Each failure doubles its pause, and delays no other step."""
        retry_at, pause_s = self._retries.get(asset + subject, (0.0, 0.0))
        if pause_s and trio.current_time() < retry_at:
            return
        try:
            await step()
        except P2PLedgerError as error:
            _LOG.warning("the income of %s waits: %s", asset_text(asset), error)
            pause_s = _BACKOFF_S.after(pause_s)
            self._retries[asset + subject] = trio.current_time() + pause_s, pause_s
        else:
            self._retries.pop(asset + subject, None)

    async def _collect(self, asset: bytes, action: bytes) -> None:
        keeper = self._keeper
        async with keeper.current():
            line = next((each for each in keeper.pool(asset).income if each.action == action), None)
            if line is None:
                return
            record_ms = 0 if line.is_redemption else line.record_ms
            units, _ = self._units(asset, record_ms, b"")
            unread = self._count_unread(asset, record_ms, b"")
        if not units:
            raise _by_hand("the keeper does not know the notes on which the income was paid")
        if line.left != line.received:
            raise _by_hand("a part has been paid by hand")
        gap = "SELECT 1 FROM gaps WHERE asset = ? AND to_ms >= ?"
        if line.is_redemption and self._db.execute(gap, [asset, line.overdue_ms - OVERDUE_MS]).fetchone():
            raise _by_hand("the register may lack some of the redeemed notes")
        operation = PayPoolIncome(keeper.account, asset, action, line.money, line.left, pool_account(asset))
        salt = IN_NOTES + unread.to_bytes(2, "big") + record_ms.to_bytes(6, "big")
        (await keeper.transact([operation], salt)).check()

    async def _require_unclaimed(self, money: bytes) -> None:
        account = self._keeper.account
        if await self._keeper.read(lambda books, _: is_concerned(books, account_flags(books, account), money, account)):
            what = (
                f"the keeper's own debts or a regulatory order could take the {asset_text(money)} before it is paid out"
            )
            raise InvalidInput(what, hint="Pay each holder with: p2pledger confidential raw pay-income")

    async def _redeem(self, asset: bytes) -> None:
        async with self._keeper.current():
            pool = self._keeper.pool(asset)
            self._keeper.register.hidden_units(asset)  # The ledger deletes empty notes with the pool's last unit.
        if not self._has_open_pool(pool.money):
            return
        notes: list[tuple[bytes, NoteContents]] = []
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
            total, blinder = sum(each.amount for _, each in part), group.scalar_sum(each.blinder for _, each in part)
            operation = RedeemNotes(pool.asset, tuple(note for note, _ in part), total, blinder)
            (await self._keeper.transact([operation])).check()

    def _count_unread(self, asset: bytes, record_ms: int, collection: bytes) -> int:
        """Return how many entitled notes the keeper cannot read, capped at 65,535 to fit the collection's salt."""
        entitled = _HELD_AT if record_ms else "redeemed_in = ?2"
        query = f"SELECT count(*) FROM notes WHERE asset = ?1 AND contents IS NULL AND {entitled}"
        return min(int(self._db.execute(query, [asset, record_ms or collection]).fetchone()[0]), 0xFFFF)

    def _units(self, asset: bytes, record_ms: int, collection: bytes) -> tuple[Counter[_Claimant], int]:
        """Return the units of each claimant at a record time or in a redemption, and the units of unknown owners.

        Raises InvalidInput if not even their total is known. The caller holds the register.
        """
        query, hidden = "SELECT id, account, amount, contents IS NULL, spent_ms FROM notes WHERE asset = ?1 AND ", 0
        if record_ms:
            query += _HELD_AT
            gap = "SELECT 1 FROM gaps WHERE asset = ?1 AND from_ms < ?2 AND ?2 <= to_ms"
            if self._db.execute(gap, [asset, record_ms]).fetchone():
                raise _by_hand("the keeper's register lacks the history of the notes around the record date")
            hidden = self._keeper.register.hidden_units(asset)
            later = "SELECT 1 FROM notes WHERE asset = ? AND spent_ms IS NULL AND amount IS NULL AND made_ms >= ?"
            if self._db.execute(later, [asset, record_ms]).fetchone():
                raise _by_hand("a note from after the record date is encrypted to a key that is not here")
        else:
            query += "redeemed_in = ?2"
        units = Counter[_Claimant]()
        for note, account, amount, is_sealed, spent_ms in self._db.execute(query, [asset, record_ms or collection]):
            if account is not None:
                units[_Claimant(account, note if is_sealed else b"")] += int.from_bytes(amount, "big")
            elif amount is not None:
                hidden += int.from_bytes(amount, "big")
            elif spent_ms is not None:
                raise _by_hand("a spent note is encrypted to a key that is not here")
        return +units, hidden

    async def _distribute(self, collection: _Collection) -> None:
        if not self._has_sent(collection.salt()):
            async with self._keeper.current():
                unread = self._count_unread(collection.asset, collection.record_ms, collection.id)
            if collection.unread in (None, unread):
                circumstances = self._circumstances(collection)
                if not await self._pay_all(collection):
                    self._idle[collection.id] = circumstances
                    return
            else:
                _LOG.warning(
                    "the income of %s that transaction %s collected is not resumed: it was shared with other keys than"
                    " are here. Rebuild the store with the collector's keys, or pay any unpaid holders by hand",
                    asset_text(collection.asset),
                    collection.id.hex(),
                )
        for remembered in self._unpaid, self._asked, self._idle:
            remembered.pop(collection.id, None)
        with self._db:
            self._db.execute("DELETE FROM collections WHERE id = ?", [collection.id])
            self._db.execute("DELETE FROM segregated WHERE collection = ?", [collection.id])
            self._db.execute("DELETE FROM money_tickets WHERE money NOT IN (SELECT money FROM collections)")

    def _divide(self, collection: _Collection) -> _Shares:
        """Share a collection among its claimants. The caller holds the register."""
        units, hidden = self._units(collection.asset, collection.record_ms, collection.id)
        total = units.total() + hidden
        shares = +Counter({each: collection.amount * held // total for each, held in units.items()})
        owed = {each: share for each, share in shares.items() if each.account != collection.payer}
        unpaid = {each: share for each, share in owed.items() if not self._is_paid(collection, each, share)}
        self._unpaid[collection.id] = unpaid
        return _Shares(owed, list(unpaid), collection.amount - shares.total(), hidden)

    def _amount_to_enter(self, collection: _Collection, owed: dict[_Claimant, int]) -> int:
        """Return the total of the shares that must become notes; 0 if it has entered the money's pool."""
        secret = [each for each in owed if collection.takes_notes(each) and not self._was_sent(collection, each)]
        total = sum(owed[each] for each in secret)
        by_hand = sum(owed[each] for each in secret if self._has_sent(paid_by_hand(collection.id, each.account)))
        # The payments by hand may have come before the entry or after it.
        has_entered = any(self._is_paid(collection, _Claimant(b""), each) for each in (total, total - by_hand))
        return 0 if has_entered else total - by_hand

    async def _pay_all(self, collection: _Collection) -> bool:
        """Make the payments that show no holding, or were asked for. Return whether no share waits."""
        keeper, money = self._keeper, collection.money
        async with keeper.current():
            owed, unpaid, rest, hidden = self._divide(collection)
            to_enter, pool = self._amount_to_enter(collection, owed), keeper.register.all_pools.get(money)
            in_notes = {each for each in unpaid if collection.takes_notes(each) and self._has_open_pool(money)}
        requested = self._asked.get(collection.id, ())
        payable = [
            each for each in unpaid if each in in_notes or collection.is_public(each) or each.account in requested
        ]
        payable.sort(key=lambda each: group.derive(keeper.register.seeds[0], b"order", collection.id + b"".join(each)))
        wallet = Wallet(keeper.client, collection.payer, keeper.keypairs, keeper=keeper.account)
        if in_notes and to_enter:
            (await wallet.enter(money, to_enter, once=collection.reference())).check()
        elif payable and pool is not None and pool.status == "closing":
            if collection.payer == keeper.account:
                await self._require_unclaimed(money)
            for outcome in await wallet.withdraw(money):
                outcome.check()
        failures: list[str] = []
        for claimant in payable:
            account, share = claimant.account, owed[claimant]
            try:
                if claimant in in_notes:
                    (await wallet.transfer(account, money, share, once=collection.reference(account))).check()
                else:
                    await self._send(collection, account, share, collection.salt(b"".join(claimant)))
            except (InvalidInput, LedgerRefused, TimedOut) as error:  # One holder must not delay the others.
                failures.append(f"account {account.hex()[:16]}: {error}")
            else:
                del self._unpaid[collection.id][claimant]
        if failures:
            raise InvalidInput(f"{len(failures)} of {len(owed)} holders are not paid yet", why=failures[0])
        if hidden:
            what = "the owners of notes that the keeper cannot read are not paid yet"
            raise InvalidInput(what, hint="Each is paid after: p2pledger confidential withdraw")
        if waiting := len(unpaid) - len(payable):
            text = "the income of %s waits for a pool of %s, or for the requests of %d holders"
            _LOG.info(text, asset_text(collection.asset), asset_text(money), waiting)
            return False
        issuer = await keeper.read(lambda books, _: require_asset(books, collection.asset).issuer)
        if rest and issuer != collection.payer and not self._has_sent(paid_by_hand(collection.id, issuer)):
            await self._send(collection, issuer, rest, collection.salt())
        _LOG.info("the income of %s is paid to %d holders", asset_text(collection.asset), len(owed))
        return True

    def _has_open_pool(self, money: bytes) -> bool:
        pool = self._keeper.register.all_pools.get(money)
        return pool is not None and pool.status == "open"

    def _has_sent(self, salt: bytes) -> bool:
        return self._db.execute("SELECT 1 FROM own_salts WHERE salt = ?", [salt]).fetchone() is not None

    def _was_sent(self, collection: _Collection, claimant: _Claimant) -> bool:
        """Return whether the service has paid a claimant in public."""
        return self._has_sent(collection.salt(b"".join(claimant)))

    def _is_paid(self, collection: _Collection, claimant: _Claimant, amount: int) -> bool:
        """Return whether the blocks show that a claimant has been paid.

        If the claimant's account is empty, return whether the collection's total has entered the money's pool.
        """
        account, query = claimant.account, "SELECT 1 FROM money_tickets WHERE digest = ?"
        if self._was_sent(collection, claimant) or self._has_sent(paid_by_hand(collection.id, account)):
            return True
        payment = collection.payer, account, collection.money, amount, collection.reference(account)
        seeds = self._keeper.register.seeds if not claimant.note else ()
        return any(self._db.execute(query, [change_ticket(seed, *payment)]).fetchone() for seed in seeds)

    async def _send(self, collection: _Collection, target: bytes, amount: int, salt: bytes) -> None:
        account, money = self._keeper.account, collection.money
        operation: Operation = Transfer(account, target, money, amount)
        if collection.payer != account:
            operation = PayPoolIncome(account, collection.asset, pool_income_id(money), money, amount, target)
        (await self._keeper.transact([operation], salt)).check()
        with self._db:  # The register may follow a node that lacks this block yet.
            self._db.execute("INSERT OR IGNORE INTO own_salts VALUES (?)", [salt])


def _by_hand(why: str) -> InvalidInput:
    return InvalidInput(
        "the pool's income cannot be distributed automatically",
        why=why,
        hint="Pay it with: p2pledger confidential raw pay-income",
    )
