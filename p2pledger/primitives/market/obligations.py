"""The operations that end an obligation. Rules: ``obligations/rules.py``; schemas: docs/reference/operations.md."""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Reference
from p2pledger.primitives.schema.properties import ArticleTerms, Command
from p2pledger.primitives.schema.schemas import OPTIONAL, Operation

_DEBTS_ARTICLE: Final = ArticleTerms(27, "parties pay, set off and write off their own debts")


@dataclass(frozen=True, slots=True)
class PayObligation(Operation):
    """Pays an obligation, or a part of it, from any account of the debtor's party."""

    code: ClassVar[int] = 132
    rules_version: ClassVar[int] = 5
    article = _DEBTS_ARTICLE
    command = Command("market obligation pay", "Pay an obligation, in full or in part.", after="list")
    winds_down = True

    source: Account
    """The account that pays: the debtor, or another account of its party."""
    obligation: Reference
    asset: AssetName
    amount: Amount


@dataclass(frozen=True, slots=True)
class SetOffObligations(Operation):
    """Reduces two mutual obligations in one asset by the smaller amount. Either side may declare it."""

    code: ClassVar[int] = 133
    rules_version: ClassVar[int] = 5
    article = _DEBTS_ARTICLE
    command = Command("market obligation set-off", "Set off two mutual obligations.")
    winds_down = True
    refers_to: ClassVar = {"against": "obligation"}

    by: Account
    """The debtor of either obligation."""
    obligation: Reference
    against: Reference
    """The opposite obligation."""


@dataclass(frozen=True, slots=True)
class WriteOffObligation(Operation):
    """Forgives an amount of an obligation. If it is owed to a customer of an omnibus account, that customer signs
    too.
    """

    code: ClassVar[int] = 134
    rules_version: ClassVar[int] = 5
    article = _DEBTS_ARTICLE
    command = Command("market obligation write-off", "Forgive an amount of an obligation.")
    winds_down = True

    creditor: Account
    """The account that is owed."""
    obligation: Reference
    asset: AssetName
    amount: Amount
    customer: Annotated[Account, OPTIONAL] = b""
    """The customer, if the debt is owed to a customer of an omnibus account."""


OBLIGATION_OPERATIONS: Final[tuple[type[Operation], ...]] = (PayObligation, SetOffObligations, WriteOffObligation)
