"""Contracts on the ledger: their agreement, their collateral, and published rates and prices.

Rules: ``contracts/rules.py``; codes and schemas: docs/reference/operations.md. Contract terms and their payments are
implemented in ``p2pledger/market/contracts``.
"""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema.amendments import ChangedTerms, ReplacedDigest
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Day, Digest, Rate, Reference, Salt
from p2pledger.primitives.schema.properties import Amends, ArticleTerms, Command, Work
from p2pledger.primitives.schema.schemas import OPTIONAL, Operation, SchemaRecord, since, within

_CONTRACTS_ARTICLE: Final = ArticleTerms(6, "owners make contracts, and publishers tell them prices")


@dataclass(frozen=True, slots=True)
class AgreeContract(Operation):
    """Creates a contract between two accounts, which the ledger then executes. Signed by both.

    The terms are written from the viewpoint of ``by``. Their currencies are assets of the ledger, such as ``CNY@ICBC``
    or a bond, and their calendar is a calendar of the ledger.
    """

    code: ClassVar[int] = 88
    rules_version: ClassVar[int] = 4
    article = _CONTRACTS_ARTICLE
    command = Command("tx raw agree-contract", "See 'contract agree'.")
    work = Work(15_000, per_byte=3)  # It reads rows that its bytes do not show.
    retires_as = "contract"

    by: Account
    """The side from whose viewpoint the terms are written."""
    other: Account
    """The counterparty."""
    salt: Salt
    terms: Annotated[bytes, within(1, 4_096)]
    """The canonical encoding of the terms (see 'p2pledger docs contracts')."""
    publishers: Annotated[tuple[Account, ...], within(0, 4)] = ()
    """The sources of prices and rates, in order of precedence."""
    greatest_age: Annotated[int, within(0, 10_000)] = 0
    """The number of days after its date for which a published value stays valid for margin and close-outs. Before rules
    version 10, fixings use it too.
    """
    text_hash: Annotated[Digest, OPTIONAL, since(9)] = b""
    """The SHA-256 of the contract's legal text (see 'p2pledger docs legal-text')."""

    @property
    def id(self) -> bytes:
        """The identifier of the contract."""
        return object_id(self.code, self.by, self.salt)


@dataclass(frozen=True, slots=True)
class SecureContract(Operation):
    """Pledges units as collateral for the account's debts under a contract."""

    code: ClassVar[int] = 89
    rules_version: ClassVar[int] = 4
    article = _CONTRACTS_ARTICLE
    command = Command("contract secure", "Pledge collateral for a contract.", after="portfolio")
    winds_down = True

    contract: Reference
    by: Account
    """The side that pledges."""
    asset: AssetName
    amount: Amount


@dataclass(frozen=True, slots=True)
class ReleaseCollateral(Operation):
    """Releases collateral that the counterparty has pledged."""

    code: ClassVar[int] = 90
    rules_version: ClassVar[int] = 4
    article = _CONTRACTS_ARTICLE
    command = Command("contract release-collateral", "Return the counterparty's collateral.")
    winds_down = True

    contract: Reference
    by: Account
    """The secured side."""
    asset: AssetName
    amount: Amount


@dataclass(frozen=True, slots=True)
class ExerciseContract(Operation):
    """Exercises a right: calls a loan (CLM), or exercises an option early."""

    code: ClassVar[int] = 91
    rules_version: ClassVar[int] = 4
    article = _CONTRACTS_ARTICLE
    command = Command("contract exercise", "Exercise an option, or call a loan.", after="agree-margin")
    runs_in_stop = True
    winds_down = True

    contract: Reference
    by: Account
    """The lender, or the buyer of the option."""


@dataclass(frozen=True, slots=True)
class EndContract(Operation):
    """Terminates a contract early, without further payments. Signed by both sides."""

    code: ClassVar[int] = 92
    rules_version: ClassVar[int] = 4
    article = _CONTRACTS_ARTICLE
    command = Command("contract end", "Terminate a contract early.")
    winds_down = True

    contract: Reference


@dataclass(frozen=True, slots=True)
class PublishValue(Operation):
    """Publishes a price or rate for a day. It applies to contracts that name this account as a publisher."""

    code: ClassVar[int] = 93
    rules_version: ClassVar[int] = 4
    article = _CONTRACTS_ARTICLE
    command = Command("market publish-value", "Publish a price or a rate for a date.", after="obligation")
    work = Work(800)
    runs_in_stop = True
    winds_down = True

    by: Account
    """The publisher."""
    name: Annotated[str, within(1, 64)]
    """The name that contracts use, such as ``SHIBOR-3M``, or ``ASSET/MONEY`` for a price or an exchange rate. An
    asset's name alone gives its price in its own currency (see 'p2pledger docs prices').
    """
    day: Day
    """The date for which the value holds."""
    value: Annotated[str, within(1, 44)]
    """A plain number such as ``0.018``, in its shortest form. A price is that of one unit, never per 100."""


@dataclass(frozen=True, slots=True)
class CorrectValue(Operation):
    """Corrects a published price or rate. The earlier value stays visible, and nothing final is undone."""

    code: ClassVar[int] = 152
    rules_version: ClassVar[int] = 7
    article = _CONTRACTS_ARTICLE
    command = Command("market correct-value", "Correct a published price or rate.", after="publish-value")
    work = Work(1_500)
    runs_in_stop = True
    winds_down = True

    by: Account
    """The publisher."""
    name: Annotated[str, within(1, 64)]
    """The name under which the value was published."""
    day: Day
    """The date for which the value was published."""
    value: Annotated[str, within(1, 44)]
    """The right value, as a plain number in its shortest form."""
    reason: Annotated[str, within(1, 140)]
    """Why the value is corrected. Its readers see this."""


@dataclass(frozen=True, slots=True)
class Eligible(SchemaRecord):
    """An asset that counts as collateral, at its published price less a haircut."""

    asset: AssetName
    haircut: Rate
    """The fraction of the asset's value that does not count as collateral."""


@dataclass(frozen=True, slots=True)
class AgreeMargin(Operation):
    """Adds daily valuation and margin calls to a contract. Signed by both sides."""

    code: ClassVar[int] = 95
    rules_version: ClassVar[int] = 4
    article = _CONTRACTS_ARTICLE
    command = Command("contract agree-margin", "Agree on daily valuation and margining.", after="release-collateral")
    amends = Amends(
        key=("contract",),
        own=("text_hash",),
        depends=(("threshold", "money"), ("minimum_transfer", "money")),
        lists=("eligible",),
    )

    contract: Reference
    money: AssetName
    """The money in which the contract is valued."""
    threshold: Amount = 0
    """The exposure that may remain without collateral."""
    minimum_transfer: Amount = 0
    """The minimum transfer amount: smaller amounts are neither called nor returned."""
    mark: Annotated[str, within(0, 64)] = ""
    """The name of the published value that gives the contract's market value to the side that was ``by`` in its
    agreement. Required except for a loan, which is otherwise valued at the amount lent.
    """
    eligible: Annotated[tuple[Eligible, ...], within(0, 16)] = ()
    """The assets accepted as collateral in addition to the money."""
    text_hash: Annotated[Digest, OPTIONAL, since(9)] = b""
    """The SHA-256 of the legal text that restates the contract with this margin. Required once it has any text."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


CONTRACT_OPERATIONS: Final = (
    AgreeContract,
    SecureContract,
    ReleaseCollateral,
    ExerciseContract,
    EndContract,
    PublishValue,
    AgreeMargin,
    CorrectValue,
)
"""The operations of contracts, with codes 88 to 93, 95 and 152."""
