"""A wallet: it buys, pays, receives and redeems notes, with one party's key.

Each call locks the wallet's folder, follows the ledger into a new period, and finishes the payments that an earlier
call left pending. Its purse is written durably before a mintette sees a payment (``purse.py``).
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from decimal import Decimal
from pathlib import Path

from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.sending.business_rules import require_business_rules
from p2pledger.engine.storage.errors import DamagedStore
from p2pledger.engine.storage.files import write_durably
from p2pledger.primitives.chain.idempotency import NO_KEY, require_key
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.market.rscoin import IssueRscoin, RedeemRscoin
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.rscoin import RscoinRedemption
from p2pledger.services.rscoin.committee import TIMEOUT_S, Committee, committee_of
from p2pledger.services.rscoin.journal import locked
from p2pledger.services.rscoin.party import Party, key_named
from p2pledger.services.rscoin.protocol import (
    Output,
    Receipt,
    Refusal,
    RscoinFailed,
    decoded,
    encoded,
    note_of,
    owner_of,
    total_of,
)
from p2pledger.services.rscoin.purse import Purse, Sent, Status


@dataclass(frozen=True, slots=True)
class Balance:
    """A wallet's balance.

    ``pending`` are the inputs of payments without an outcome. ``redeemable`` can be collected now, and ``redeeming``
    in the next period. ``key`` owns the notes. ``ends_ms`` is 0, or the time from which the bank may end them.
    """

    period: int
    key: str
    spendable: Decimal
    pending: Decimal
    redeeming: Decimal
    redeemable: Decimal
    ends_ms: int


@dataclass(frozen=True, slots=True)
class Paid:
    """A settled payment. ``receipt`` is for the payee; it is empty if the period ended before the wallet had one."""

    id: str
    receipt: bytes


def receipt_of(data: bytes) -> Receipt:
    """Decode a receipt. Raises InvalidInput ``bad_receipt`` if it is malformed."""
    try:
        return decoded(Receipt, data)
    except PeerFault as fault:
        raise InvalidInput("this is not a receipt", why=fault.what, code="bad_receipt") from None


def has_notes(folder: Path, key: bytes) -> bool:
    """Return whether a key's wallets in this folder had notes to spend when they were last used."""
    for path in folder.glob(f"*-{key.hex()[:16]}/purse"):
        try:
            if decoded(Purse, path.read_bytes()).notes:
                return True
        except PeerFault:
            return True  # A damaged wallet may have some.
    return False


class Wallet:
    """The notes of one party's key in one money. Amounts are strings, ints or Decimals, in units of the money."""

    def __init__(self, party: Party, folder: str | Path, *, timeout_s: float = TIMEOUT_S) -> None:
        self._party, self._timeout_s, self._key = party, timeout_s, party.keypair.public_key
        self._folder = Path(folder) / f"{party.scheme_id.hex()[:16]}-{self._key.hex()[:16]}"
        self._purse, self._ends_ms = Purse(), 0

    async def issue(self, amount: str | int | Decimal, *, once: str = NO_KEY) -> Outcome:
        """Buy a note with money on the ledger. The wallet has it in the next period. ``once``: an idempotency key."""
        party = self._party
        operation = IssueRscoin(party.account, party.asset, party.units(amount), self._key)
        return (await party.send(operation, once=once)).check()

    async def balance(self) -> Balance:
        async with self._current():
            purse = self._purse
        pending = [note for each in purse.pending for note in each.payment.inputs]
        claims = [each.note for each in purse.claims if note_of(each.note).account == self._party.account]
        parts = purse.notes, pending, purse.maturing, claims
        spendable, unsettled, redeeming, redeemable = (self._party.amount(total_of(each)) for each in parts)
        return Balance(purse.period, self._key.hex(), spendable, unsettled, redeeming, redeemable, self._ends_ms)

    async def pay(self, payee: str, amount: str | int | Decimal, *, once: str = NO_KEY) -> Paid:
        """Pay a party, or ``key:HEX``. A second call with the same ``once`` finishes the first payment.

        Raises InvalidInput ``insufficient_notes``, or RscoinFailed ``payment_pending``: the payment may still settle.
        """
        party = self._party
        key = await key_named(party.client, party.names, payee)
        return await self._pay(Output(key, party.units(amount)), once)

    async def receive(self, receipt: bytes) -> Decimal:
        """Verify a receipt, take its notes, and return their amount.

        Raises InvalidInput ``bad_receipt``, ``other_period``, ``not_the_payee`` or ``already_received``.
        """
        shown = receipt_of(receipt)
        async with self._current() as committee:
            if shown.period != committee.period.id:
                hint = "The notes of earlier periods are in the balance without their receipts"
                raise InvalidInput("the receipt does not belong to the current period", hint=hint, code="other_period")
            if (payment := shown.proven(committee.period)) is None:
                raise InvalidInput("this payment lacks the commitments of three mintettes", code="bad_receipt")
            own = [note for note in payment.outputs if owner_of(note) == self._key and note_of(note).is_spendable]
            if not own:
                raise InvalidInput("the payment has no note for this wallet", code="not_the_payee")
            if payment.id in self._purse.received:
                raise InvalidInput("the wallet has received this payment before", code="already_received")
            self._store(self._purse.taking(shown, self._key))
        return self._party.amount(total_of(own))

    async def redeem(self, amount: str | int | Decimal, *, once: str = NO_KEY) -> Paid:
        """Set notes aside for the party's account. ``collect`` gets the money once the period is closed.

        They can never be spent again, so this raises InvalidInput ``not_redeemable`` if the account may not be paid.
        """
        return await self._pay(Output(self._key, self._party.units(amount), self._party.account), once)

    async def collect(self) -> Decimal:
        """Redeem on the ledger the notes that earlier periods set aside, and return the amount.

        Raises RscoinFailed ``redemption_owed`` if the account may not be paid now, and the ledger owes it the money.
        """
        party, total, refusal = self._party, 0, ""
        async with self._current():
            for claim in self._purse.claims:
                if (note := note_of(claim.note)).account != party.account:
                    continue
                proof = note.id, note.owner, claim.index, claim.path
                why = await self._refusal(note.amount)
                outcome = await party.send(RedeemRscoin(party.account, party.asset, note.amount, *proof))
                if outcome.code != Reason.NOTE_REDEEMED:  # An earlier call was interrupted after it.
                    outcome.check()
                    total, refusal = total + note.amount, refusal or why
                self._store(replace(self._purse, claims=tuple(each for each in self._purse.claims if each != claim)))
        if refusal:
            hint = "It is paid as soon as the account may receive it. See: p2pledger market obligation list"
            raise RscoinFailed(
                "the redeemed money cannot be paid yet, and is owed to the account",
                why=refusal,
                hint=hint,
                code="redemption_owed",
            )
        return party.amount(total)

    async def _refusal(self, amount: int) -> str:
        """Return why the ledger would not pay this amount to the party's account now, or nothing if it would."""
        party = self._party
        answer = await party.client.view(RscoinRedemption, "rscoin_redemption", party.asset, party.account, amount)
        return ": ".join(filter(None, (answer.statement.reason, answer.statement.rule)))

    async def _pay(self, output: Output, once: str) -> Paid:
        require_key(once)
        if not output.amount:
            raise InvalidInput("the amount is zero", code="zero_amount")
        await require_business_rules(self._party.client)
        async with self._current() as committee:
            earlier = [each for each in self._purse.sent if once and each.once == once and each.status != Status.LAPSED]
            sent, is_final, refusal = earlier[0] if earlier else None, bool(earlier), None
            if sent is not None and note_of(sent.payment.outputs[0])[1:] != output:
                raise InvalidInput(
                    f"the idempotency key {once!r} was already used for a different payment", code="once_used"
                )
            if sent is None and output.account == self._party.account and (why := await self._refusal(output.amount)):
                hint = "The notes can still be spent. Pay them to a party that may hold the money"
                raise InvalidInput("the account cannot receive the money", why=why, hint=hint, code="not_redeemable")
            while not is_final and refusal is None:
                purse, sent, is_final = self._purse.paying(committee.period, self._party.keypair, output, str(once))
                self._store(purse)
                refusal = await self._settle(committee, sent)
        assert sent is not None
        sent = next(each for each in self._purse.sent if each.data == sent.data)
        if not is_final:
            raise RscoinFailed("the wallet could not merge its notes", why=str(refusal), code="no_quorum")
        if sent.status is Status.PENDING:
            hint = "Do not pay again: the wallet retries it, and it lapses if the period ends without it"
            raise RscoinFailed("the payment is pending", why=refusal or "", hint=hint, code="payment_pending")
        return Paid(sent.payment.id.hex(), sent.receipt)

    async def _settle(self, committee: Committee, sent: Sent) -> Refusal | None:
        payment = sent.payment
        settlement = await committee.settle([payment], receipts=self._purse.receipts_of(payment.inputs))
        if not settlement.refused:
            self._store(self._purse.settled(sent, settlement.receipt(payment), self._key))
        return settlement.refused.get(payment.id)

    @asynccontextmanager
    async def _current(self) -> AsyncIterator[Committee]:
        with locked(self._folder, "a wallet"):
            self._load()
            scheme = await self._party.scheme()
            period, self._ends_ms = self._party.period_of(scheme), scheme.ends_ms
            if period.number < self._purse.period:
                raise RscoinFailed("the node has not reached the wallet's period", code="stale_node")
            async with committee_of(period, self._party.keypair, self._timeout_s) as committee:
                if period.number > self._purse.period:
                    self._store(self._purse.in_period(period.number, *await committee.own_notes()))
                for sent in self._purse.pending:
                    await self._settle(committee, sent)
                yield committee

    def _load(self) -> None:
        path = self._folder / "purse"
        try:
            self._purse = decoded(Purse, path.read_bytes()) if path.exists() else Purse()
        except PeerFault:
            hint = "Move it away. The wallet finds all its notes again in the next period"
            raise DamagedStore("the wallet's file is damaged", where=str(path), hint=hint) from None

    def _store(self, purse: Purse) -> None:
        write_durably(self._folder / "purse", encoded(purse), mode=0o600)
        self._purse = purse
