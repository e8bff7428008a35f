"""Operations of escrow: units set aside for a beneficiary, who gets them when all conditions are met.

Rules: ``escrow/rules.py``; codes and schemas: docs/reference/operations.md.
"""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema import fields
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Digest, Reference, Salt, TimeMs
from p2pledger.primitives.schema.properties import OWN_ACCOUNTS_ARTICLE, Command, Work
from p2pledger.primitives.schema.schemas import ASCENDING, OPTIONAL, Operation, within

_MAX_SIGNERS: Final = 16


_Signer = Annotated[bytes, fields.Account("signer")]


@dataclass(frozen=True, slots=True)
class OpenEscrow(Operation):
    """Places units in escrow for a beneficiary. At least one condition is required, and all given ones must be met.

    The conditions are: ``threshold`` of the ``signers`` sign the fulfilment; the block's time is at least ``after_ms``;
    its height is at least ``after_height``; the fulfilment reveals the SHA-256 preimage of ``preimage_hash``.
    """

    code: ClassVar[int] = 82
    rules_version: ClassVar[int] = 1
    article = OWN_ACCOUNTS_ARTICLE
    command = Command("account escrow open", "Put units in escrow.")
    work = Work(1_500)
    retires_as = "escrow"

    account: Account
    """The account that owns the units."""
    salt: Salt
    asset: AssetName
    amount: Amount
    beneficiary: Account
    """The account that receives the units on fulfilment."""
    signers: Annotated[tuple[_Signer, ...], within(0, _MAX_SIGNERS), ASCENDING] = ()
    """Condition: the accounts of which ``threshold`` must sign the fulfilment."""
    threshold: Annotated[int, within(0, _MAX_SIGNERS)] = 0
    """The number of ``signers`` that must sign. Required if there are any."""
    after_ms: TimeMs = 0
    """Condition: the earliest time of fulfilment."""
    after_height: int = 0
    """Condition: the earliest block height of fulfilment."""
    preimage_hash: Annotated[Digest, OPTIONAL] = b""
    """Condition: the SHA-256 hash of a secret that the fulfilment must reveal."""
    expires_ms: TimeMs = 0
    """Required: the deadline for fulfilment, after which the units are returned."""

    @property
    def id(self) -> bytes:
        """The identifier of the escrow that this operation creates."""
        return object_id(self.code, self.account, self.salt)


@dataclass(frozen=True, slots=True)
class FulfilEscrow(Operation):
    """Releases an escrow to its beneficiary once its conditions are met."""

    code: ClassVar[int] = 83
    rules_version: ClassVar[int] = 1
    article = OWN_ACCOUNTS_ARTICLE
    command = Command("account escrow fulfil", "Meet the conditions, and pay the beneficiary.")
    work = Work(1_500)
    runs_in_stop = True
    winds_down = True

    escrow: Reference
    signers: Annotated[tuple[_Signer, ...], within(0, _MAX_SIGNERS), ASCENDING] = ()
    """The escrow's signers who sign this fulfilment."""
    preimage: Annotated[bytes, within(0, 256)] = b""
    """The secret, if the escrow has a hash condition."""


@dataclass(frozen=True, slots=True)
class ReturnEscrow(Operation):
    """Returns escrowed units to their owner before expiry. Signed by the beneficiary."""

    code: ClassVar[int] = 84
    rules_version: ClassVar[int] = 1
    article = OWN_ACCOUNTS_ARTICLE
    command = Command("account escrow return", "As the beneficiary, return the units.")
    work = Work(1_500)
    winds_down = True

    escrow: Reference
    by: Account
    """The beneficiary."""


ESCROW_OPERATIONS: Final = (OpenEscrow, FulfilEscrow, ReturnEscrow)
"""The operations of escrows, with codes 82 to 84."""
