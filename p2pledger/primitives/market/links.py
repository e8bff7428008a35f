"""Operations between registers: links, transfers over them (crossings), and the reconciliation of mirror assets.

Rules, in ``market/features/``: ``links/rules.py`` and ``instruments/mirrors.py``; codes and schemas:
docs/reference/operations.md.
"""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema.amendments import ChangedTerms, ReplacedDigest
from p2pledger.primitives.schema.field_types import (
    Account,
    Amount,
    AssetName,
    Day,
    Digest,
    Instrument,
    RegisterCode,
    Salt,
    TimeMs,
)
from p2pledger.primitives.schema.properties import (
    OWN_ACCOUNTS_ARTICLE,
    OWN_REGISTER_ARTICLE,
    Amends,
    ArticleTerms,
    Command,
    Work,
)
from p2pledger.primitives.schema.schemas import Operation, in_smallest_units, zero_is

_LINKING_ARTICLE: Final = ArticleTerms(15, "depositories link their own register only", keeper=True)


@dataclass(frozen=True, slots=True)
class AgreeLink(Operation):
    """Lets units of an instrument move from one register to another. Signed by both depositories.

    At most ``limit`` units may be held at ``target`` through the link. An ``until_ms`` of 0 means no expiry. Agreeing
    again changes the terms.
    """

    code: ClassVar[int] = 72
    rules_version: ClassVar[int] = 1
    article = _LINKING_ARTICLE
    command = Command("asset link agree", "Link two registers for an instrument.")
    amends = Amends(key=("source", "target", "instrument"))

    source: RegisterCode
    """The register that units leave."""
    target: RegisterCode
    """The register that units enter."""
    instrument: Instrument
    """The security's ISIN."""
    limit: Annotated[Amount, in_smallest_units(of="instrument")]
    """The maximum amount held at ``target`` through the link."""
    until_ms: Annotated[TimeMs, zero_is("never")] = 0
    """The link's expiry."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class EndLink(Operation):
    """Closes a link to new transfers. Signed by ``depository``, which keeps either of the two registers."""

    code: ClassVar[int] = 73
    rules_version: ClassVar[int] = 1
    article = _LINKING_ARTICLE
    command = Command("asset link end", "Close a link to new transfers.")
    winds_down = True

    depository: Account
    """The depository of either register."""
    source: RegisterCode
    """The register that units leave."""
    target: RegisterCode
    """The register that units enter."""
    instrument: Instrument
    """The security's ISIN."""


@dataclass(frozen=True, slots=True)
class Cross(Operation):
    """Moves free units of an account to another register under a standing link. Signed by ``account``."""

    code: ClassVar[int] = 74
    rules_version: ClassVar[int] = 1
    article = OWN_ACCOUNTS_ARTICLE
    command = Command("asset link cross", "Move units to another register.")
    work = Work(1_500)
    winds_down = True
    retires_as = "crossing"

    account: Account
    """The account that holds the units, in both registers."""
    asset: AssetName
    """The asset, named with the register that the units leave."""
    register: RegisterCode
    """The register that the units enter."""
    amount: Amount
    salt: Salt

    @property
    def id(self) -> bytes:
        """The identifier of the transfer between registers that this operation creates."""
        return object_id(self.code, self.account, self.salt)

    @property
    def target(self) -> bytes:
        """The asset that the units become: the same instrument in the target register."""
        return self.asset[:12] + self.register


@dataclass(frozen=True, slots=True)
class Reconcile(Operation):
    """Reports the end-of-day total of the external register that a mirror asset reflects. Signed by the mirror's
    depository.
    """

    code: ClassVar[int] = 75
    rules_version: ClassVar[int] = 1
    article = OWN_REGISTER_ARTICLE
    command = Command("asset link reconcile", "State an external register's end-of-day total.")
    work = Work(800)
    winds_down = True

    asset: AssetName
    """The mirror asset, which reflects the external register."""
    day: Day
    """The date (UTC) of the report."""
    total: Amount
    """The total that the external register holds at the end of that day."""
    statement: Digest
    """The hash of the external register's statement."""


LINK_OPERATIONS: Final = (AgreeLink, EndLink, Cross, Reconcile)
"""The operations between registers, with codes 72 to 75."""
