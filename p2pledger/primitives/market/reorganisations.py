"""Reorganisations: corporate actions that replace an asset's units, or add to them.

Rules: ``corporate_actions/reorganisation_rules.py``; codes and schemas: docs/reference/operations.md.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.actions import AnnounceAction
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema import fields
from p2pledger.primitives.schema.field_types import Account, AssetName, Day, Price, Reference, Salt
from p2pledger.primitives.schema.properties import OWN_ACCOUNTS_ARTICLE, SERVICING_ARTICLE, Command
from p2pledger.primitives.schema.schemas import OPTIONAL, Operation, SchemaRecord, since, within

MAX_OPTIONS: Final = 3


class ReorganisationKind(IntEnum):
    """The kind of reorganisation. The numbers are stored, and never change their meaning."""

    SPLIT = 0
    """Each holding is multiplied by a ratio, which is below 1 in a reverse split."""
    STOCK_DIVIDEND = 1
    """Holders receive more of the same asset."""
    SPIN_OFF = 2
    """Holders keep their units, and receive other assets."""
    MERGER = 3
    """All units are exchanged for other assets."""
    PARTIAL_CALL = 4
    """A number of units is repaid, drawn evenly from all positions."""
    TENDER = 5
    """Holders may sell their units to the announcing account."""
    CONVERSION = 6
    """Holders may exchange their units for other assets."""
    EXERCISE = 7
    """Holders of rights may subscribe for new units. Unused rights lapse."""


@dataclass(frozen=True, slots=True)
class Outturn(SchemaRecord):
    """The proceeds of a reorganisation in one asset: ``new`` whole units for each ``old`` whole units held, rounded
    down.
    """

    min_parts: ClassVar[int] = 3
    asset: AssetName
    new: Price
    """The units or money received, with up to eight decimals."""
    old: Annotated[int, within(1, 10**12)] = 1
    """The number of whole units held for which ``new`` is received."""
    fraction_price: Price = 0
    """The price of one new unit at which fractions are paid in ``money``. At 0 they are forfeited. Required if the
    ratio makes fractions of a security.
    """
    option: Annotated[int, within(1, MAX_OPTIONS)] = 1
    """The number of the option to which this outturn belongs, if holders have a choice."""


@dataclass(frozen=True, slots=True)
class AnnounceReorganisation(Operation):
    """Announces a split, stock dividend, spin-off, merger, partial call, tender, conversion or exercise of rights.

    It takes effect at the end of the record date, which is also the deadline for elections. Signed by the announcing
    account, the issuer (except for a tender) and the depositories of all securities that it names.
    """

    code: ClassVar[int] = 167
    rules_version: ClassVar[int] = 5
    article = SERVICING_ARTICLE
    command = Command("asset action reorganise", "Announce a split, merger, tender or the like.", after="announce")
    winds_down = True
    retires_as = "action"

    by: Account
    """The account that provides the outturns, and receives tendered units and subscription money."""
    salt: Salt
    kind: ReorganisationKind
    """The type of reorganisation."""
    asset: AssetName
    """The asset whose units change."""
    record_day: Day
    """The record date: the last day on which the old units exist and holders can elect."""
    outturns: Annotated[tuple[Outturn, ...], within(1, 8)]
    """The assets that holders receive; in a split or stock dividend, the asset itself. An entry needs its fraction
    price if its ratio makes fractions. Its option may be omitted.
    """
    units: Annotated[int, fields.Amount("units", of="asset", zero="all")] = 0
    """The units that a partial call repays, or the most that a tender accepts. Required for both."""
    min_units: Annotated[int, fields.Amount("min_units", of="asset")] = 0
    """The minimum number of units for a tender. The tender lapses if fewer are tendered."""
    money: Annotated[AssetName, OPTIONAL] = b""
    """The money in which fractions and the subscription price are paid."""
    price: Price = 0
    """The subscription price of one new unit. Required for an exercise of rights; 0 makes the units free."""
    default: Annotated[int, within(0, MAX_OPTIONS)] = 0
    """The option for holders who do not elect.

    If omitted, they get option 1 in a merger, lose unexercised rights, and otherwise keep their units.
    """
    calendar: Annotated[str, within(0, 16)] = ""
    """The calendar that fixes the end of the record date. Empty for UTC.
    Commands and the library default to the calendar of the security's register.
    """
    ex_day: Annotated[Day, since(9)] = 0
    """The ex-date of a stock dividend: buyers from this day on do not get it.

    Omit it for the day after the record date.
    """

    @property
    def id(self) -> bytes:
        """The identifier of the corporate action, which ``fund_action`` and ``withdraw_action`` take too."""
        return object_id(AnnounceAction.code, self.by, self.salt)

    @property
    def has_ex_period(self) -> bool:
        """Whether units trade without the bonus before the record date has ended."""
        return 0 < self.ex_day <= self.record_day

    def is_ex_on(self, day: int) -> bool:
        """Return whether it has an ex period, and the trades and prices of this day are without the bonus."""
        return self.has_ex_period and self.ex_day <= day

    @property
    def options(self) -> int:
        """The number of options."""
        return max(each.option for each in self.outturns)

    @property
    def is_elective(self) -> bool:
        """Whether holders have a choice."""
        return self.kind >= ReorganisationKind.TENDER or self.options > 1

    @property
    def is_mandatory(self) -> bool:
        """Whether the reorganisation changes the units of holders who do not elect."""
        return self.kind not in (ReorganisationKind.TENDER, ReorganisationKind.CONVERSION) or bool(self.default)

    @property
    def default_option(self) -> int:
        """The option of holders who do not elect; 0 if they get nothing."""
        return self.default or int(self.kind < ReorganisationKind.TENDER)


@dataclass(frozen=True, slots=True)
class Elect(Operation):
    """Elects an option of a reorganisation for some units, which are set aside with any subscription money.

    It replaces the account's earlier election of that option. Zero units withdraw it.
    """

    code: ClassVar[int] = 168
    rules_version: ClassVar[int] = 5
    article = OWN_ACCOUNTS_ARTICLE
    command = Command("asset action elect", "Choose an option of a reorganisation.")
    runs_in_stop = True
    winds_down = True

    by: Account
    """The account that holds the units."""
    action: Reference
    """The reorganisation."""
    asset: AssetName
    """The asset whose units change."""
    units: Annotated[int, fields.Amount("units", of="asset")]
    """The units for which this option is elected, in total."""
    option: Annotated[int, within(1, MAX_OPTIONS)] = 1
    """The number of the option."""


REORGANISATION_OPERATIONS: Final = (AnnounceReorganisation, Elect)
"""The operations of reorganisations, with codes 167 and 168."""
