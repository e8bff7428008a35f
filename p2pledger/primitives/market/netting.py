"""Operations of netting: a market's settlement mode, its members, their collateral (*cover*), and defaults.

A *market* is the calendar that its instructions name. Rules: ``market/features/netting/``; docs/market/netting.md.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.contracts import Eligible
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema.amendments import ChangedTerms, ReplacedDigest
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, TimeOfDay
from p2pledger.primitives.schema.properties import Amends, ArticleTerms, Command
from p2pledger.primitives.schema.schemas import ASCENDING, OPTIONAL, Operation, in_smallest_units, within

_Market = Annotated[str, within(1, 16)]


class NettingMode(IntEnum):
    """What is netted: nothing, cash, or both cash and securities (models 1, 2 and 3 of delivery versus payment)."""

    GROSS = 0
    CASH = 1
    BOTH = 2


_NETTING_ARTICLE: Final = ArticleTerms(24, "markets set their netting, and members agree to it")


@dataclass(frozen=True, slots=True)
class SetNetting(Operation):
    """Sets whether and how a market nets its instructions. While it has members, only the times can change."""

    code: ClassVar[int] = 96
    rules_version: ClassVar[int] = 4
    article = _NETTING_ARTICLE
    command = Command("netting set", "Set a market's settlement mode and cycles.")
    amends = Amends(key=("market",), own=("by",), lists=("times", "eligible", "publishers"))

    by: Account
    """The creator of the market's calendar."""
    market: _Market
    """The name of the market's calendar."""
    mode: NettingMode
    """What is netted: nothing (gross), cash, or both cash and securities."""
    times: Annotated[tuple[TimeOfDay, ...], within(0, 96), ASCENDING] = ()
    """The local times at which cycles close, in addition to the calendar's settlement time."""
    money: Annotated[AssetName, OPTIONAL] = b""
    """The money in which net debit caps, cover and claims are stated. Required for cash netting, members or a central
    counterparty.
    """
    central_counterparty: Annotated[Account, OPTIONAL] = b""
    """The market's central counterparty, if it has one."""
    eligible: Annotated[tuple[Eligible, ...], within(0, 16)] = ()
    """The securities that count as cover in addition to the money, each with its haircut."""
    publishers: Annotated[tuple[Account, ...], within(0, 4)] = ()
    """The sources of prices, in order of precedence."""
    greatest_age: Annotated[int, within(0, 10_000)] = 0
    """The number of days after its date for which a published price stays valid."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class JoinMarket(Operation):
    """Makes an account a member of a market, or changes its cap. The member and the market's operator both sign."""

    code: ClassVar[int] = 97
    rules_version: ClassVar[int] = 4
    article = _NETTING_ARTICLE
    command = Command("netting join", "Admit a member, or change its net debit cap.")
    amends = Amends(key=("account", "market"))

    account: Account
    """The member's account."""
    market: _Market
    """The name of the market's calendar."""
    money: AssetName
    """The market's money."""
    cap: Annotated[Amount, in_smallest_units(of="money")] = 0
    """The net debit cap: the most that the member may owe in a cash cycle or to a central counterparty. It must keep
    cover of this value."""
    terms: Annotated[int, within(1, 2**32 - 1)] = 1
    """The version of the market's terms that the member accepts."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class PostCover(Operation):
    """Pledges money or eligible securities as cover for a member's debts in a market."""

    code: ClassVar[int] = 98
    rules_version: ClassVar[int] = 4
    article = _NETTING_ARTICLE
    command = Command("netting post-cover", "Pledge cash or securities as cover.", after="leave")
    winds_down = True

    account: Account
    """The account that pledges the cover."""
    market: _Market
    """The name of the market's calendar."""
    asset: AssetName
    amount: Amount


@dataclass(frozen=True, slots=True)
class WithdrawCover(Operation):
    """Withdraws collateral (cover) that the account's net debit cap does not require."""

    code: ClassVar[int] = 99
    rules_version: ClassVar[int] = 4
    article = _NETTING_ARTICLE
    command = Command("netting withdraw-cover", "Withdraw excess cover.")
    winds_down = True

    account: Account
    """The account that pledged the cover."""
    market: _Market
    """The name of the market's calendar."""
    asset: AssetName
    amount: Amount


@dataclass(frozen=True, slots=True)
class CloseCycle(Operation):
    """Closes a market's open netting cycle early."""

    code: ClassVar[int] = 100
    rules_version: ClassVar[int] = 4
    article = _NETTING_ARTICLE
    command = Command("netting close-cycle", "Close the open cycle early.")
    winds_down = True

    market: _Market
    """The name of the market's calendar."""
    cycle: Annotated[int, within(1, 2**32 - 1)]
    """The number of the open cycle."""


@dataclass(frozen=True, slots=True)
class DeclareDefault(Operation):
    """Declares a member in default. Its open trades are closed out, and its cover goes to its creditors."""

    code: ClassVar[int] = 101
    rules_version: ClassVar[int] = 4
    article = _NETTING_ARTICLE
    command = Command("netting declare-default", "Declare a member in default.")

    account: Account
    """The member in default."""
    market: _Market
    """The name of the market's calendar."""


@dataclass(frozen=True, slots=True)
class LeaveMarket(Operation):
    """Ends a membership and returns its cover. The member and the market's operator both sign."""

    code: ClassVar[int] = 102
    rules_version: ClassVar[int] = 4
    article = _NETTING_ARTICLE
    command = Command("netting leave", "End a membership and return its cover.", after="join")
    winds_down = True

    account: Account
    """The member that leaves."""
    market: _Market
    """The name of the market's calendar."""


NETTING_OPERATIONS: Final = (SetNetting, JoinMarket, PostCover, WithdrawCover, CloseCycle, DeclareDefault, LeaveMarket)
"""The operations of netting, with codes 96 to 102."""


def side_id(instruction: bytes, account: bytes) -> bytes:
    """Return the identifier of the instruction that replaces an account's side of a novated trade."""
    return object_id(SetNetting.code, account, instruction)
