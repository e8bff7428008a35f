"""Standing offers, such as one share for 13,000 in cash, which settle as soon as they are taken."""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Reference, Salt, TimeMs
from p2pledger.primitives.schema.properties import OWN_ACCOUNTS_ARTICLE, Command, Work
from p2pledger.primitives.schema.schemas import OPTIONAL, Operation, since, within


@dataclass(frozen=True, slots=True)
class PlaceOffer(Operation):
    """Offers lots of one asset for another. The offered units are escrowed at once."""

    code: ClassVar[int] = 57
    rules_version: ClassVar[int] = 1
    article = OWN_ACCOUNTS_ARTICLE
    command = Command("market offer place", "Offer lots of one asset for another.")
    work = Work(1_500)

    by: Account
    """The maker of the offer."""
    salt: Salt
    gives: AssetName
    """The asset offered."""
    gives_amount: Amount
    """The amount offered in each lot."""
    takes: AssetName
    """The asset asked in return."""
    takes_amount: Amount
    """The price of each lot."""
    lots: Annotated[int, within(1, U64_MAX)]
    """The number of lots."""
    expires_ms: TimeMs
    """The last moment at which the offer can be taken."""
    taker: Annotated[Account, OPTIONAL]
    """The only account that may take the offer. If omitted, anybody may."""

    @property
    def id(self) -> bytes:
        """The identifier of the offer that this operation creates."""
        return object_id(self.code, self.by, self.salt)


@dataclass(frozen=True, slots=True)
class TakeOffer(Operation):
    """Takes lots of an offer. Both assets are exchanged atomically.

    It is refused unless the offer has exactly the totals ``pays``, ``pays_amount``, ``gets`` and ``gets_amount``. Give
    all or none: clients then fill in the offer's present totals.
    """

    code: ClassVar[int] = 58
    rules_version: ClassVar[int] = 1
    article = OWN_ACCOUNTS_ARTICLE
    command = Command("market offer take", "Take lots of an offer.")
    expects = ("pays", "pays_amount", "gets", "gets_amount")
    work = Work(1_500)

    offer: Reference
    by: Account
    """The account that takes the lots and pays their price."""
    lots: Annotated[int, within(1, U64_MAX)]
    """The number of lots to take."""
    pays: Annotated[AssetName, OPTIONAL, since(5)] = b""
    """The asset that the taker expects to pay."""
    pays_amount: Annotated[Amount, since(5)] = 0
    """The amount that the taker expects to pay for all these lots."""
    gets: Annotated[AssetName, OPTIONAL, since(5)] = b""
    """The asset that the taker expects to receive."""
    gets_amount: Annotated[Amount, since(5)] = 0
    """The amount that the taker expects to receive for all these lots."""
    cum_only: Annotated[bool, since(9)] = False
    """Whether to refuse the operation while the offered asset is ex, so that the taker owes no market claim."""


@dataclass(frozen=True, slots=True)
class WithdrawOffer(Operation):
    """Withdraws the remaining lots of an offer."""

    code: ClassVar[int] = 59
    rules_version: ClassVar[int] = 1
    article = OWN_ACCOUNTS_ARTICLE
    command = Command("market offer withdraw", "Withdraw the rest of an offer.")
    work = Work(1_500)
    runs_in_stop = True
    winds_down = True

    offer: Reference
    by: Account
    """The maker of the offer."""


OFFER_OPERATIONS: Final = (PlaceOffer, TakeOffer, WithdrawOffer)
