"""Operations on money: authorising issuers, attesting its backing, and paying customers of other banks.

*Base money* is the central bank's own. *Bank money* is a promise of one bank and an asset of its own: ``CNY@ICBC`` and
``CNY@CCB`` are two. Rules, in ``market/``: ``conditions/money.py`` and ``features/payments/rules.py``; codes and
schemas: docs/reference/operations.md.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema.amendments import ChangedTerms, ReplacedDigest
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Digest, Reference, Salt, TimeMs
from p2pledger.primitives.schema.properties import OWN_ACCOUNTS_ARTICLE, Amends, ArticleTerms, Command, Role, Work
from p2pledger.primitives.schema.schemas import OPTIONAL, Operation, since, within


class MoneyKind(IntEnum):
    """The kind of institution that is liable for a money: the central bank or a commercial bank."""

    BASE = 0
    """Central bank money. Only the central bank issues it, and banks hold their reserves in it."""
    BANK = 1
    """A commercial bank's money. It is backed by attested deposits, and paid to other banks' customers through
    reserves.
    """


_AUTHORISING_ARTICLE: Final = ArticleTerms(32, "central banks authorise money", roles=(Role.CENTRAL_BANK,))


@dataclass(frozen=True, slots=True)
class AuthoriseMoney(Operation):
    """Authorises an asset as money. Signed by the central bank, and for bank money also by the bank and its reserve
    account.

    For base money, ``reserve_asset``, ``reserve_account`` and ``attestor`` are empty and ``greatest_age_ms`` is 0.
    """

    code: ClassVar[int] = 65
    rules_version: ClassVar[int] = 1
    article = _AUTHORISING_ARTICLE
    command = Command("money authorise", "Admit an asset as money.")
    amends = Amends(key=("asset",), own=("central_bank",))

    central_bank: Account
    """The central bank of the currency."""
    asset: AssetName
    kind: MoneyKind
    """Whether the asset is the central bank's own money (base), or a commercial bank's."""
    reserve_asset: Annotated[AssetName, OPTIONAL] = b""
    """The base money in which the bank holds its reserves. Required for bank money."""
    reserve_account: Annotated[Account, OPTIONAL] = b""
    """The bank's account that holds the reserves. Required for bank money."""
    attestor: Annotated[Account, OPTIONAL] = b""
    """The independent party that attests the bank's deposits. Required for bank money."""
    greatest_age_ms: int = 0
    """How long an attestation stays valid, in milliseconds. Required for bank money."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class Attest(Operation):
    """Attests the deposits that back a bank's money at a given time. Signed by the money's attestor."""

    code: ClassVar[int] = 66
    rules_version: ClassVar[int] = 1
    article = ArticleTerms(33, "the attestor of a money attests its deposits")
    command = Command("money attest", "Attest the deposits that back a bank's money.")
    work = Work(800)
    winds_down = True

    asset: AssetName
    """The bank's money."""
    value: Amount
    """The total of the deposits that back the bank's money."""
    as_of_ms: TimeMs
    """The time at which the deposits were measured."""
    document: Digest
    """The hash of the attestor's report."""


@dataclass(frozen=True, slots=True)
class PayAcross(Operation):
    """Pays a customer of another bank: burns the payer's money, moves reserves, and mints the payee's. Signed by
    ``payer``.

    If reserves are short, the payment is queued until ``expires_ms`` (0: one day), and then returned. A payment that
    may not wait is refused instead, which suits an exchange within one transaction.
    """

    code: ClassVar[int] = 67
    rules_version: ClassVar[int] = 1
    article = OWN_ACCOUNTS_ARTICLE
    command = Command("money pay", "Pay a customer of another bank.")
    work = Work(1_500)
    retires_as = "payment"

    payer: Account
    """The account that pays."""
    payee: Account
    """The account that is paid."""
    source_asset: AssetName
    """The money of the payer's bank."""
    target_asset: AssetName
    """The money of the payee's bank."""
    amount: Amount
    salt: Salt
    expires_ms: TimeMs = 0
    """When the payment is returned if it is still queued. Omit it to wait one day."""
    may_wait: bool = True
    """Whether the payment is queued if reserves are short, instead of refused."""

    @property
    def id(self) -> bytes:
        """The identifier of the payment that this operation creates."""
        return object_id(self.code, self.payer, self.salt)

    def one_way_deliverer(self) -> bytes | None:
        return self.payer


@dataclass(frozen=True, slots=True)
class ReleasePayment(Operation):
    """Retries a queued payment now. Signed by ``account``: the payer, or the payer's bank."""

    code: ClassVar[int] = 68
    rules_version: ClassVar[int] = 1
    article = OWN_ACCOUNTS_ARTICLE
    command = Command("money release-payment", "Retry a queued payment now.")
    work = Work(15_000, per_byte=3)  # It reads rows that its bytes do not show.
    winds_down = True

    account: Account
    """The payer, or the payer's bank."""
    payment: Reference


@dataclass(frozen=True, slots=True)
class CancelPayment(Operation):
    """Returns a queued payment to its payer. Signed by ``account``: the payer, or the payer's bank."""

    code: ClassVar[int] = 69
    rules_version: ClassVar[int] = 1
    article = OWN_ACCOUNTS_ARTICLE
    command = Command("money cancel-payment", "Return a queued payment to its payer.")
    winds_down = True

    account: Account
    """The payer, or the payer's bank."""
    payment: Reference


class LockedTrades(IntEnum):
    """How the quarantine of a bank's money treats irrevocable (locked) trades that are payable in that money."""

    SETTLE = 0
    HOLD = 1
    """The trades do not settle during the quarantine, and all of their legs stay reserved."""


@dataclass(frozen=True, slots=True)
class Quarantine(Operation):
    """Blocks all new use of a failed bank's money, or lifts the block. Signed by ``authority``."""

    code: ClassVar[int] = 70
    rules_version: ClassVar[int] = 1
    article = ArticleTerms(
        37,
        "central banks and supervisors quarantine a bank's money",
        roles=(Role.CENTRAL_BANK, Role.REGULATOR),
        fixed=True,
    )
    command = Command("money quarantine", "Quarantine a failed bank's money, or lift that.")
    runs_in_stop = True
    amends = Amends(key=("asset",), own=("authority", "on", "document"))

    authority: Account
    """The central bank of the currency, or a regulator."""
    asset: AssetName
    """The bank's money."""
    on: bool
    """Whether the money is in quarantine."""
    document: Digest
    """The hash of the decision."""
    locked_trades: Annotated[LockedTrades, since(4)] = LockedTrades.SETTLE
    """Whether locked trades that are payable in the money still settle, or are held while the quarantine lasts."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class SetPaymentPolicy(Operation):
    """Sets whether payments in a currency must use authorised money. Signed by its central bank."""

    code: ClassVar[int] = 71
    rules_version: ClassVar[int] = 1
    article = _AUTHORISING_ARTICLE
    command = Command("money set-policy", "Restrict a currency to authorised money.")
    work = Work(15_000, per_byte=3)  # It reads rows that its bytes do not show.

    central_bank: Account
    """The central bank of the currency."""
    currency: Annotated[str, within(3, 3)]
    """The currency's code (ISO 4217)."""
    on: bool
    """Whether payments must use authorised money."""


MONEY_OPERATIONS: Final = (
    AuthoriseMoney,
    Attest,
    PayAcross,
    ReleasePayment,
    CancelPayment,
    Quarantine,
    SetPaymentPolicy,
)
"""The operations on money, with codes 65 to 71."""
