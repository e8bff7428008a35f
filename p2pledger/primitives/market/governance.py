"""Operations of governance: proposals, votes and decrees, and how customers leave an expelled custodian.

``changes.py`` lists the possible changes; the rules are in ``market/features/governance/``.
"""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.hashing import NODE_KEY_TAG, PROPOSAL_TAG, tagged_hash
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema import fields
from p2pledger.primitives.schema.field_types import Account, AssetName, PublicKey, Reference, Salt, Signature
from p2pledger.primitives.schema.properties import ArticleTerms, Command, Work
from p2pledger.primitives.schema.schemas import OPTIONAL, Operation, SchemaRecord, within

MAX_OPTIONS: Final = 8
MAX_CHANGES: Final = 64
"""The maximum number of changes in all options of a proposal together."""
MAX_CHANGE_BYTES: Final = 4_096
NO_CHANGE: Final = 0
"""The number of the option "no change", which every proposal has. The other options count from 1."""

_Change = Annotated[bytes, fields.Blob("change", 1, MAX_CHANGE_BYTES)]
_Title = Annotated[str, within(1, 200)]


@dataclass(frozen=True, slots=True)
class Option(SchemaRecord):
    """One alternative of a proposal: encoded changes that are made together or not at all."""

    name: Annotated[str, within(1, 32)]
    """The name by which voters choose the option."""
    changes: Annotated[tuple[_Change, ...], within(1, MAX_CHANGES)]
    """The encoded changes."""


_GOVERNING_ARTICLE: Final = ArticleTerms(9, "members govern by vote", fixed=True)
_PORTING_ARTICLE: Final = ArticleTerms(10, "customers leave an expelled custodian", fixed=True)


@dataclass(frozen=True, slots=True)
class Propose(Operation):
    """Puts changes to the network to a vote. They are not enacted before ``height``. Signed by ``by``.

    ``p2pledger network proposal make`` builds it from a file.
    """

    code: ClassVar[int] = 20
    rules_version: ClassVar[int] = 4
    article = _GOVERNING_ARTICLE
    command = Command("tx raw propose", "See 'network proposal make'.", after="cancel-recovery")
    work = Work(50_000, per_byte=3)
    runs_in_stop = True
    is_urgent = True

    by: Account
    """The voter who makes the proposal."""
    salt: Salt
    title: _Title
    """The title that voters see."""
    options: Annotated[tuple[Option, ...], within(1, MAX_OPTIONS)]
    """The alternatives to vote on."""
    height: Annotated[int, within(0, 2**62)] = 0
    """The earliest block height at which the changes are enacted. 0 sets none."""

    @property
    def id(self) -> bytes:
        """The proposal's identifier. It covers the whole text, so a vote cannot count for another proposal."""
        return tagged_hash(PROPOSAL_TAG, encode(self.values()))


@dataclass(frozen=True, slots=True)
class CastVote(Operation):
    """Votes on a proposal by ranking its options, best first. Option 0 is no change: rank 1 for yes, 0 for no, or
    nothing to abstain. Signed by ``by``.
    """

    code: ClassVar[int] = 21
    rules_version: ClassVar[int] = 4
    article = _GOVERNING_ARTICLE
    command = Command("tx raw cast-vote", "See 'network proposal vote'.")
    runs_in_stop = True
    is_urgent = True

    by: Account
    """The voter."""
    proposal: Reference
    ranking: Annotated[tuple[Annotated[int, fields.Number("option", 0, MAX_OPTIONS)], ...], within(0, MAX_OPTIONS + 1)]
    """Option numbers, best first; 0 is no change. Omit it to abstain."""


@dataclass(frozen=True, slots=True)
class WithdrawProposal(Operation):
    """Withdraws an open proposal. Signed by ``by``, the proposer."""

    code: ClassVar[int] = 18
    rules_version: ClassVar[int] = 4
    article = _GOVERNING_ARTICLE
    command = Command("tx raw withdraw-proposal", "See 'network proposal withdraw'.", after="cast-vote")
    runs_in_stop = True
    is_urgent = True

    by: Account
    """The proposer."""
    proposal: Reference


@dataclass(frozen=True, slots=True)
class Decree(Operation):
    """Makes changes without a vote. Signed by ``by``, the designated operator.

    ``p2pledger network proposal decree`` builds it from a file.
    """

    code: ClassVar[int] = 22
    rules_version: ClassVar[int] = 4
    article = _GOVERNING_ARTICLE
    command = Command("tx raw decree", "See 'network proposal decree'.", after="withdraw-proposal")
    work = Work(50_000, per_byte=3)
    runs_in_stop = True
    is_urgent = True

    by: Account
    """The designated operator."""
    salt: Salt
    title: _Title
    """The title under which the decree is recorded."""
    changes: Annotated[tuple[_Change, ...], within(1, MAX_CHANGES)]
    """The encoded changes."""

    @property
    def id(self) -> bytes:
        return tagged_hash(PROPOSAL_TAG, encode(self.values()))


@dataclass(frozen=True, slots=True)
class PortAccount(Operation):
    """Gives an account of an expelled custodian a new custodian and new keys. Signed by the account's owner and the new
    custodian."""

    code: ClassVar[int] = 23
    rules_version: ClassVar[int] = 4
    article = _PORTING_ARTICLE
    command = Command("account port", "Move an account away from an expelled custodian.", after="release")

    account: Account
    """The account whose custodian was expelled."""
    custodian: Account
    """The new custodian."""
    policy: Policy
    """The new keys and threshold. Its version is ignored, so that the old keys cannot block the move by raising
    theirs.
    """
    upper: Annotated[Account, OPTIONAL] = b""
    """The new custodian's account at the next tier of custody. Required unless the custodian is a depository or a
    bank.
    """

    def is_allowed_for_expelled(self, signer: bytes) -> bool:
        return signer != self.custodian


@dataclass(frozen=True, slots=True)
class PortHolding(Operation):
    """Moves a customer's units out of an expelled member's omnibus account. A customer may also move restricted shares
    from any omnibus account into its own. Signed by the customer and the owner of the target.
    """

    code: ClassVar[int] = 24
    rules_version: ClassVar[int] = 4
    article = _PORTING_ARTICLE
    command = Command("account port-holding", "Move a customer's units out of an expelled member's omnibus.")

    account: Account
    """The omnibus account."""
    customer: Account
    """The customer whose whole share moves."""
    asset: AssetName
    target: Account
    """An account of the customer, or another omnibus account."""

    def is_allowed_for_expelled(self, signer: bytes) -> bool:
        return signer == self.customer  # It may leave as a customer, but takes no customers in.


@dataclass(frozen=True, slots=True)
class ReplaceNodeKey(Operation):
    """Gives a member's validator seat a new node key, without a vote. Signed by ``by``.

    ``p2pledger node recover`` builds it.
    """

    code: ClassVar[int] = 240
    rules_version: ClassVar[int] = 8
    article = _GOVERNING_ARTICLE
    command = Command("tx raw replace-node-key", "See 'node recover'.", after="decree")
    work = Work(50_000)
    runs_in_stop = True
    is_urgent = True

    by: Account
    """The member whose name the seat has."""
    old_key: PublicKey
    """The seat's present node key."""
    new_key: PublicKey
    """A node key that has never voted."""
    proof: Signature
    """The new key's signature of this replacement."""

    def message(self, network_id: bytes) -> bytes:
        """Return the bytes that the new key signs."""
        return NODE_KEY_TAG + encode((network_id, self.by, self.old_key, self.new_key))

    @classmethod
    def with_proof(cls, network_id: bytes, by: bytes, old_key: bytes, new: Keypair) -> ReplaceNodeKey:
        """Return the replacement, signed by the new key."""
        unsigned = cls(by, old_key, new.public_key, bytes(64))
        return cls(by, old_key, new.public_key, new.sign(unsigned.message(network_id)))


GOVERNANCE_OPERATIONS: Final = (WithdrawProposal, Propose, CastVote, Decree, PortAccount, PortHolding, ReplaceNodeKey)
