"""Corporate actions: payments to an instrument's holders, which are announced, funded, and paid by the ledger.

Rules: ``corporate_actions/servicing.py``; codes and schemas: docs/reference/operations.md.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema.amendments import ChangedTerms, ReplacedDigest
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Day, Rate, Reference, Salt
from p2pledger.primitives.schema.fields import added_in
from p2pledger.primitives.schema.properties import SERVICING_ARTICLE, Amends, Command, Work
from p2pledger.primitives.schema.schemas import Operation, within
from p2pledger.primitives.text.rates import NO_RATE


@added_in(5, "AMORTISATION", "RIGHTS", "REORGANISATION")
class ActionKind(IntEnum):
    """The kind of payment. The numbers are stored in operations and rows, and never change their meaning."""

    INTEREST = 0
    """An interest payment on a bond."""
    DIVIDEND = 1
    """A cash dividend on a share."""
    REDEMPTION = 2
    """The repayment of a bond, whose units are destroyed."""
    AMORTISATION = 3
    """The repayment of a part of a bond's principal. The units remain."""
    RIGHTS = 4
    """A dividend in subscription rights, which are another security of the issuer."""
    REORGANISATION = 5
    """The kind of an action that ``announce_reorganisation`` creates. ``announce_action`` refuses it."""

    @property
    def has_ex_date(self) -> bool:
        """Whether the trade date decides who is entitled, rather than the settlement date."""
        return self in (ActionKind.DIVIDEND, ActionKind.RIGHTS)

    @property
    def pays_income(self) -> bool:
        """Whether holders of record get something that trades, repos and debts in the asset must pass on."""
        return self.has_ex_date or self in (ActionKind.INTEREST, ActionKind.AMORTISATION)


class Rounding(IntEnum):
    """How an account's entitlement is rounded to the money's smallest unit."""

    DOWN = 0
    HALF_UP = 1
    HALF_EVEN = 2


@dataclass(frozen=True, slots=True)
class AnnounceAction(Operation):
    """Announces a payment to the holders of an asset. The same salt corrects an earlier announcement. Signed by the
    issuer and the asset's depository.

    A holder gets ``amount`` for each ``per`` units held at the end of the record date. With a rate, ``amount`` is the
    principal, and is multiplied by ``rate`` * ``days`` / ``year_days``: half a year under 30/360 is 180 / 360, and a
    regular semi-annual coupon is 1 / 2. A negative rate pays and charges nothing.
    """

    code: ClassVar[int] = 85
    rules_version: ClassVar[int] = 4
    article = SERVICING_ARTICLE
    command = Command("asset action announce", "Announce or correct a corporate action.", after="list")
    winds_down = True
    retires_as = "action"
    amends = Amends(key=("by", "salt"), depends=(("amount", "money"), ("ex_day", "record_day")))

    by: Account
    """The issuer's account that funds the action."""
    salt: Salt
    kind: ActionKind
    """The type of corporate action."""
    asset: AssetName
    """The asset whose holders are paid."""
    per: Amount
    """The holding for which ``amount`` is paid."""
    money: AssetName
    """The asset in which holders are paid: money, or the rights."""
    amount: Amount
    """The payment for each ``per`` units or, with a rate, their principal."""
    record_day: Day
    """The record date. The holders at the end of this day are paid."""
    payment_day: Day
    """The payment date: a business day after the record date."""
    calendar: Annotated[str, within(0, 16)] = ""
    """The calendar that fixes the end of the record date and the payment time. Empty for UTC.
    Commands and the library default to the calendar of the security's register.
    """
    rounding: Rounding = Rounding.DOWN
    """How payments are rounded to the money's smallest unit."""
    rate: Rate = NO_RATE
    """The annual interest rate. It needs ``days`` and ``year_days``."""
    days: Annotated[int, within(0, 100_000)] = 0
    """The numerator of the day count fraction: the days of the interest period."""
    year_days: Annotated[int, within(0, 100_000)] = 0
    """The denominator of the day count fraction. Required with a rate. 0 pays ``amount`` as given."""
    ex_day: Day = 0
    """The ex-date of a dividend: buyers from this day on do not get it. 0 is the day after the record date."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""

    @property
    def id(self) -> bytes:
        """The identifier of the corporate action."""
        return object_id(self.code, self.by, self.salt)

    @property
    def first_ex_day(self) -> int:
        return self.ex_day or self.record_day + 1


@dataclass(frozen=True, slots=True)
class WithdrawAction(Operation):
    """Withdraws a corporate action before the end of its record date. Signed like the announcement."""

    code: ClassVar[int] = 86
    rules_version: ClassVar[int] = 4
    article = SERVICING_ARTICLE
    command = Command("asset action withdraw", "Withdraw an action before its record date ends.", after="fund")
    runs_in_stop = True
    winds_down = True

    action: Reference


@dataclass(frozen=True, slots=True)
class FundAction(Operation):
    """Funds a corporate action. Any surplus is returned after all holders are paid."""

    code: ClassVar[int] = 87
    rules_version: ClassVar[int] = 4
    article = SERVICING_ARTICLE
    command = Command("asset action fund", "Pay in the proceeds for the holders.", after="outturns")
    winds_down = True

    action: Reference
    money: AssetName
    """The asset in which the action pays, or one of the assets that a reorganisation delivers."""
    amount: Amount


@dataclass(frozen=True, slots=True)
class ServiceBond(Operation):
    """Lets the ledger announce and pay all coupons of a bond, and redeem it. Signed by the issuer and the asset's
    depository.

    The terms are those of a loan (PAM or an amortising type), and give the payments for ``per`` units of the asset.
    """

    code: ClassVar[int] = 94
    rules_version: ClassVar[int] = 4
    article = SERVICING_ARTICLE
    command = Command("tx raw service-bond", "See 'contract service'.")
    work = Work(15_000, per_byte=3)  # It reads rows that its bytes do not show.
    winds_down = True
    amends = Amends(key=("asset",), own=("by",), lists=("publishers",))

    by: Account
    """The issuer's account from which payments are drawn."""
    asset: AssetName
    """The bond."""
    per: Amount
    """The holding for which the terms give the payments."""
    terms: Annotated[bytes, within(1, 4_096)]
    """The canonical encoding of the terms (see 'p2pledger docs contracts')."""
    record_days: Annotated[int, within(1, 30)] = 1
    """Business days from the record date to the payment date."""
    rounding: Rounding = Rounding.DOWN
    """How payments are rounded to the money's smallest unit."""
    publishers: Annotated[tuple[Account, ...], within(0, 4)] = ()
    """The sources of rates, in order of precedence."""
    greatest_age: Annotated[int, within(0, 10_000)] = 0
    """The number of days after its date for which a published value stays valid."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


ACTION_OPERATIONS: Final = (AnnounceAction, WithdrawAction, FundAction, ServiceBond)
"""The operations of corporate actions, with codes 85 to 87 and 94."""
