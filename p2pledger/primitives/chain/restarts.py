"""A restart by agreement: the members seat new validators after the old ones have lost their quorum (simplex).

    base --- path block --- ... --- last block --- restart block --- blocks of the new validators
    |        |                      |              |
    has a    final because the members sign the restart block, which descends from them
    finalisation

The *restart block* is empty, and no validator votes for it. Executing it checks the members' signatures and replaces
the validators (``market/execution/restarts.py``). A party accepts a restart by adding it to its genesis. That changes
the genesis hash, so sessions and proofs of the two sides exclude each other. The network identifier stays.

**No final block is lost.** Let W be the total weight of an epoch and Q its quorum. A set of validators is *blocking*
if it weighs more than W - Q, so that every quorum contains one of them. Each survivor stops for good, and then reports
the highest view that it finalised or voted to finalise. The last block is the notarised block of the highest such view
v, or the boundary block below it if it only closes an epoch (``cluster/restart_choice.py``). If the reporters are
blocking in that block's epoch:

1. A finalisation in a view u has the vote of a reporter, so u <= v. That includes a finalisation which the lost
   machines form later, since the reporters vote no more.
2. A view with a finalisation is never nullified, so every block that is notarised in a later view descends from its
   block (``consensus/simplex``). Hence the last block is, or descends from, every block that was or will be final.
3. An epoch begins only after the boundary block before it is final. So earlier epochs are covered by 2, and the next
   one matters only if the last block is a boundary block. The reporters must then be blocking there too.

This assumes that the reporters are truthful. A liar cannot add a block, because the last block needs a notarisation.
It can hide its vote, so the truthful reporters alone must be blocking. Without a blocking set the members may still
restart, and knowingly lose the blocks that only the lost machines had finalised.

**The old chain does not come back.** Views of the n-th restart begin at n * 2^40, which the old chain never reaches.
So a vote of one side says nothing on the other, a survivor keeps its key without contradicting itself, and one header
shows whether it is abandoned (``Restart.excludes``). Above the restart block, Simplex runs as from a genesis.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import pairwise
from typing import Final

from p2pledger.primitives.chain.blocks import MAX_BLOCK_BYTES, Block, Header
from p2pledger.primitives.chain.validators import Validator, Validators
from p2pledger.primitives.codec import Fields, Value, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration, PeerFault
from p2pledger.primitives.hashing import RESTART_SIGN_TAG, RESTART_TAG, tagged_hash
from p2pledger.primitives.keys import verify
from p2pledger.primitives.policies import Policy

VIEWS_PER_RESTART: Final = 2**40
"""The views reserved for each restart: thirty years at a thousand views a second."""
MAX_RESTARTS: Final = 256
MAX_PATH_BLOCKS: Final = 4_096
_MAX_VALIDATORS: Final = 1_024
_MAX_APPROVALS: Final = 65_536


def restart_commitment(genesis_hash: bytes, base_height: int, seats: Validators, record_hash: bytes) -> bytes:
    """Return the hash that a restart block has as its ``proof``, so that the block's id covers the whole restart."""
    named = [[seat.key, seat.weight, seat.name] for seat in seats.members]
    return tagged_hash(RESTART_TAG, encode((genesis_hash, base_height, named, record_hash)))


@dataclass(frozen=True, slots=True)
class Restart:
    """A restart of the chain with new validators, signed by the members. ``blocks`` are the blocks above the *base*, a
    block with a finalisation. The last of them is the restart block.

    ``record_hash`` commits to the reports and addresses in the members' file. ``approvals`` are (key, signature).
    """

    blocks: tuple[Block, ...]
    validators: Validators
    record_hash: bytes
    approvals: tuple[tuple[bytes, bytes], ...] = ()

    @property
    def header(self) -> Header:
        """The header of the restart block."""
        return self.blocks[-1].header

    @property
    def base_height(self) -> int:
        return self.blocks[0].height - 1

    @property
    def message(self) -> bytes:
        """The bytes that a member signs."""
        return RESTART_SIGN_TAG + self.header.id

    @property
    def genesis_hash(self) -> bytes:
        """The genesis hash after this restart: the network identifier, and the rest of the block's identifier."""
        return self.header.network_id + self.header.id[8:]

    def commits_to(self, genesis_hash: bytes) -> bool:
        """Return whether the restart block's ``proof`` matches this restart's other fields and the given genesis
        hash.
        """
        return self.header.proof == restart_commitment(
            genesis_hash, self.base_height, self.validators, self.record_hash
        )

    def excludes(self, header: Header) -> bool:
        """Return whether this restart has abandoned a block. The block must not be one that only closes an epoch."""
        if header.height > self.header.height:
            return header.view <= self.header.view
        if header.height == self.base_height:
            return header.id != self.blocks[0].header.parent
        if header.height < self.base_height:
            return header.view >= self.header.view  # Else the new validators could certify another past.
        return header.id != self.blocks[header.height - self.base_height - 1].id

    def approving_members(self, members: Mapping[str, Policy]) -> list[str]:
        """Return the names of the members whose policies the valid signatures satisfy."""
        message, known = self.message, {key for policy in members.values() for key, _ in policy.keys}
        keys = {
            key for key, signature in dict(self.approvals).items() if key in known and verify(key, signature, message)
        }
        return [
            name
            for name, policy in members.items()
            if policy.satisfied_by(key for key, _ in policy.keys if key in keys)
        ]

    def check(self, genesis_hash: bytes, number: int, epoch_blocks: int) -> None:
        """Raise BadConfiguration unless this can be restart ``number`` (from 1) of the genesis with this hash."""
        header, block = self.header, self.blocks[-1]
        links = [(low.id, low.height + 1) == (high.header.parent, high.height) for low, high in pairwise(self.blocks)]
        rules = (
            (header.network_id == genesis_hash[:8], "it belongs to another network"),
            (self.commits_to(genesis_hash), "it was changed, or does not follow this genesis"),
            (all(links) and self.base_height >= 0, "its blocks are not linked"),
            (not block.digests and not any(each.seal for each in self.blocks), "it has batches or seals"),
            (header.view == number * VIEWS_PER_RESTART, "its view is wrong"),
            (header.epoch == (header.height - 1) // epoch_blocks, "its epoch is wrong"),
            (header.validators_hash == self.validators.hash, "it names other validators"),
        )
        for holds, why in rules:
            if not holds:
                raise BadConfiguration(f"restart {number} is not valid", why=why, code="bad_restart")

    def values(self) -> tuple[Value, ...]:
        seats = tuple((seat.key, seat.weight, seat.name) for seat in self.validators.members)
        return tuple(block.encode() for block in self.blocks), seats, self.record_hash, self.approvals

    @classmethod
    def of(cls, values: object) -> Restart:
        """Read a restart from its decoded array. Raises PeerFault or BadConfiguration."""
        fields = Fields(values, what="restart", count=4)
        encoded = fields.binaries("blocks", most=MAX_PATH_BLOCKS + 1)
        if not encoded or max(map(len, encoded)) > MAX_BLOCK_BYTES:
            raise PeerFault("a restart has no blocks, or one that is too large", code="malformed")
        blocks, seats, approvals = tuple(map(Block.decode, encoded)), [], []
        for row in fields.array("validators", most=_MAX_VALIDATORS):
            seat = Fields(row, what="validator", count=3)
            seats.append(Validator(seat.binary("key", 32), seat.integer("weight"), seat.text("name", most=64)))
        record_hash = fields.binary("record_hash", 32)
        for row in fields.array("approvals", most=_MAX_APPROVALS):
            approval = Fields(row, what="approval", count=2)
            approvals.append((approval.binary("key", 32), approval.binary("signature", 64)))
        return cls(blocks, Validators(blocks[-1].header.epoch, tuple(seats)), record_hash, tuple(approvals))
