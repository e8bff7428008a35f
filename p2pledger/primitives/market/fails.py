"""Operations about trades that are late or settle in pieces: penalties, partial settlement, block allocation.

Rules: ``settlement/``; codes and schemas: docs/reference/operations.md; the manual: docs/market/settlement-fails.md.
"""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema.amendments import ChangedTerms, ReplacedDigest
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Rate, Reference
from p2pledger.primitives.schema.properties import Amends, ArticleTerms, Command, Role, Work
from p2pledger.primitives.schema.schemas import OPTIONAL, Operation, SchemaRecord, within
from p2pledger.primitives.text.rates import NO_RATE, read_rate


@dataclass(frozen=True, slots=True)
class PenaltyRate(SchemaRecord):
    """The penalty for one business day of delay in a category of securities."""

    category: Annotated[str, within(1, 24)]
    """The category's name."""
    rate: Rate
    """The penalty for each business day."""
    cfi: Annotated[str, within(0, 6)] = ""
    """Securities whose CFI code has this prefix belong to the category, unless the market assigns another."""


@dataclass(frozen=True, slots=True)
class Categorised(SchemaRecord):
    """Assigns one security to a penalty category. An empty category removes an earlier assignment."""

    asset: AssetName
    category: Annotated[str, within(0, 24)]
    """The name of the security's penalty category."""


SOVEREIGN_DEBT: Final = "sovereign_debt"
"""A category of this name and without a CFI prefix covers the codes of sovereign debt, which share no prefix."""

EU_2017_389: Final = (
    PenaltyRate("liquid_shares", read_rate("0.01%")),
    PenaltyRate("illiquid_shares", read_rate("0.005%"), "ES"),
    PenaltyRate("sme_non_debt", read_rate("0.0025%")),
    PenaltyRate(SOVEREIGN_DEBT, read_rate("0.001%")),
    PenaltyRate("other_debt", read_rate("0.002%"), "D"),
    PenaltyRate("sme_debt", read_rate("0.0015%")),
    PenaltyRate("other", read_rate("0.005%")),
)
"""The daily penalty rates in points 1 to 7 of the annex of Delegated Regulation (EU) 2017/389. Point 8 is
``SetFailRules.cash_rate``.
"""


_PARTS_AND_PENALTIES_ARTICLE: Final = ArticleTerms(26, "parties split their own trades and pay their own penalties")


@dataclass(frozen=True, slots=True)
class SetFailRules(Operation):
    """Sets a market's penalty rates, retry times and buy-in day for failing trades.

    The default rates are those of Regulation (EU) 2017/389: liquid_shares, illiquid_shares, sme_non_debt,
    sovereign_debt, other_debt, sme_debt and other.
    """

    code: ClassVar[int] = 123
    rules_version: ClassVar[int] = 4
    article = ArticleTerms(
        25, "who keeps a calendar sets its rules for fails", roles=(Role.OPERATOR, Role.DEPOSITORY, Role.VENUE)
    )
    command = Command("market penalties set-rules", "Set penalty rates, retries and the buy-in day.")
    amends = Amends(key=("calendar",), own=("by", "securities"), lists=("publishers", "rates"))

    by: Account
    """The calendar's creator."""
    calendar: Annotated[str, within(1, 16)]
    """The name of the market's calendar."""
    money: AssetName
    """The money in which reference prices are quoted and penalties paid."""
    publishers: Annotated[tuple[Account, ...], within(1, 4)]
    """The sources of reference prices, in order of precedence."""
    rates: Annotated[tuple[PenaltyRate, ...], within(1, 32)] = EU_2017_389
    """The daily penalty rate of each category. The last applies to securities of no other category."""
    securities: Annotated[tuple[Categorised, ...], within(0, 1_000)] = ()
    """Categories of single securities, added to the market's earlier ones."""
    cash_rate: Rate = NO_RATE
    """The annual penalty rate (360 days) for a lack of cash: the central bank's overnight rate, with a floor of 0%."""
    greatest_age: Annotated[int, within(0, 10_000)] = 0
    """The number of days after its date for which a published price stays valid."""
    buy_in_days: Annotated[int, within(0, 20)] = 4
    """Business days from the settlement date to the buy-in. 0 means no buy-in."""
    retry_minutes: Annotated[int, within(0, 1_440)] = 0
    """Minutes between timed retries of a failing trade until the cut-off, at least 5. 0 means once a business day."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class AuthorisePenalties(Operation):
    """Authorises the ledger to debit an account's penalties in a market, up to a daily limit."""

    code: ClassVar[int] = 124
    rules_version: ClassVar[int] = 4
    article = _PARTS_AND_PENALTIES_ARTICLE
    command = Command("market penalties authorise", "Authorise direct debits for penalties.")
    winds_down = True
    amends = Amends(key=("account", "calendar", "money"))

    account: Account
    """The account to debit."""
    calendar: Annotated[str, within(1, 16)]
    """The name of the market's calendar."""
    money: AssetName
    """The money of the market's penalties."""
    daily_limit: Amount
    """The most that may be debited in one day. 0 ends the mandate."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class AllowPartial(Operation):
    """Allows or forbids partial settlement of an account's trades: for one trade, one security, or all."""

    code: ClassVar[int] = 125
    rules_version: ClassVar[int] = 4
    article = _PARTS_AND_PENALTIES_ARTICLE
    command = Command("instruction allow-partial", "Allow or refuse partial settlement.")
    work = Work(800)
    winds_down = True
    amends = Amends(key=("account", "instruction", "asset"))

    account: Account
    """The account that gives or refuses its consent."""
    on: bool
    """Whether partial settlement is allowed."""
    instruction: Annotated[Reference, OPTIONAL] = b""
    """Limits the choice to this trade."""
    asset: Annotated[AssetName, OPTIONAL] = b""
    """Limits the choice to this security."""
    least: Amount = 0
    """The minimum quantity of a part. It needs ``asset``."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class SettlePart(Operation):
    """Settles part of a trade against its share of the cash. The rest stays open."""

    code: ClassVar[int] = 126
    rules_version: ClassVar[int] = 4
    article = _PARTS_AND_PENALTIES_ARTICLE
    command = Command("instruction settle-part", "Settle a part of a trade.")
    winds_down = True

    instruction: Reference
    by: Account
    """A participant in the trade."""
    asset: AssetName
    """The security that the trade delivers."""
    quantity: Amount
    """The quantity that settles now."""


@dataclass(frozen=True, slots=True)
class Allocation(SchemaRecord):
    """One account's share of a block trade."""

    account: Account
    """The sub-account."""
    quantity: Amount
    """The quantity allocated to the sub-account."""


@dataclass(frozen=True, slots=True)
class AllocateBlock(Operation):
    """Replaces a block trade by one trade for each sub-account, at the same price. Each settles or fails alone."""

    code: ClassVar[int] = 127
    rules_version: ClassVar[int] = 4
    article = _PARTS_AND_PENALTIES_ARTICLE
    command = Command("instruction allocate", "Allocate a block trade to sub-accounts.")
    work = Work(5_000, per_byte=15)

    instruction: Reference
    account: Account
    """The buyer or seller of the block."""
    asset: AssetName
    """The security that the block delivers."""
    allocations: Annotated[tuple[Allocation, ...], within(1, 128)]
    """The sub-accounts and their quantities, which must add up to the block."""
    agreed_by: Annotated[tuple[Account, ...], within(0, 16)] = ()
    """The trade's other sides that sign. A side need not sign if it allows parts of these sizes, all sub-accounts
    belong to the block account's party, and that account is no netting member.
    """


@dataclass(frozen=True, slots=True)
class SetPriority(Operation):
    """Sets whether an account's holdings serve a trade before its other trades."""

    code: ClassVar[int] = 136
    rules_version: ClassVar[int] = 8
    article = _PARTS_AND_PENALTIES_ARTICLE
    command = Command("instruction set-priority", "Serve a trade before an account's other trades.")
    work = Work(5_000)
    winds_down = True

    instruction: Reference
    account: Account
    """An account that delivers or pays in the trade."""
    high: bool
    """Whether the priority is high instead of normal."""


def part_id(instruction: bytes, number: int) -> bytes:
    """Return the identifier of a settled part or an allocation of an instruction. ``number`` counts from 1."""
    return object_id(SettlePart.code, instruction, number.to_bytes(16, "big"))


FAIL_OPERATIONS: Final = (SetFailRules, AuthorisePenalties, AllowPartial, SettlePart, AllocateBlock, SetPriority)
"""The operations for penalties, partial settlement and block allocation, with codes 123 to 127."""
