"""The operation that gives a security its face value. Rule: ``market/features/instruments/face_values.py``."""

from __future__ import annotations

from typing import ClassVar

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.schema.amendments import ChangedTerms, ReplacedDigest
from p2pledger.primitives.schema.field_types import Account, AssetName, Price
from p2pledger.primitives.schema.properties import OWN_REGISTER_ARTICLE, Amends, Command, Work
from p2pledger.primitives.schema.schemas import Operation


@dataclass(frozen=True, slots=True)
class SetFaceValue(Operation):
    """Sets the face value of one unit of a security. Signed by ``by``, its depository.

    Imports and gateways convert face amounts and prices in percent with it. It changes no holding and no open trade.
    """

    code: ClassVar[int] = 159
    rules_version: ClassVar[int] = 7
    article = OWN_REGISTER_ARTICLE
    command = Command("asset set-face-value", "Set the face value of one unit of a bond.")
    work = Work(800)
    amends = Amends(key=("asset",), own=("by",))

    by: Account
    """The depository of the asset's register."""
    asset: AssetName
    face_value: Price
    """The face amount of one whole unit, in the security's currency. 0 removes it."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""
