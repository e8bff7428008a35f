"""A proof of one holding, checked offline from the genesis alone (simplex; docs/reference/protocol/proofs.md).

A counterparty can check such a file without asking a node or trusting anybody:

    holding proof = [1, bytes(finality proof), account, asset, [bytes(row proof), ...]]

The finality proof (``finality.py``) shows that a header is final; the header carries the root of the state after its
parent; and these rows are proved present or absent under that root, in this order:

    row            says
    ASSETS         that the asset exists, and whether a regulatory order or a stop applies to it
    HOLDINGS       the account's free and encumbered units
    ACCOUNTS       that the account exists, and whether it is under an order or is an omnibus account
    OWNERS         whose account it is, if it is not a party's own
    ACCOUNTS       of that owner: whether it is under an order (the account's row again if it has no other owner)
    INSTRUMENTS    whether the asset was described, and whether it is a native holding or a mirror of another register

The proof describes the state after one block. It does not promise that the units are still there: for that, have them
locked, or settle by delivery versus payment.

An amount is *unencumbered* only if the free part of the holding covers it, and neither the asset nor the account nor
its owner is under a regulatory order. Such an order sets a flag in the proved rows.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from p2pledger.engine.ledger import proofs
from p2pledger.engine.ledger.finality import MAX_FINALITY_BYTES, Finality, TrustedGenesis, check_finality
from p2pledger.engine.ledger.tables import Account, Asset, Holding, Table, holding_key
from p2pledger.market.conditions.instruments import InstrumentRow
from p2pledger.market.conditions.parties import Owner
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag
from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.names import asset_text

MAX_HOLDING_PROOF_BYTES: Final = MAX_FINALITY_BYTES + 8 * 1024 * 1024
_ROWS: Final = 6
_OWNERS: Final = 3
"""The position, among a holding proof's rows, of the row that names the account's owner."""


@dataclass(frozen=True, slots=True)
class HoldingProof:
    """The proof file with its parts still encoded. ``check_holding`` verifies it."""

    finality: bytes
    account: bytes
    asset: bytes
    rows: tuple[bytes, ...]

    def encode(self) -> bytes:
        return encode((1, self.finality, self.account, self.asset, self.rows))

    @classmethod
    def decode(cls, data: bytes) -> HoldingProof:
        """Decode a proof file. Raise PeerFault ``malformed``, ``too_large`` or ``unknown_version``."""
        values = decode(data, limit_bytes=MAX_HOLDING_PROOF_BYTES, what="holding proof")
        fields = Fields(values, what="holding proof", count=5, version=1)
        finality = fields.binary("finality", most=MAX_FINALITY_BYTES)
        account, asset = fields.binary("account", 32), fields.binary("asset", 16)
        rows = fields.binaries("rows", most=_ROWS)
        if len(rows) != _ROWS:
            raise PeerFault(f"a holding proof must contain {_ROWS} rows, not {len(rows)}", code="malformed")
        return cls(finality, account, asset, rows)


@dataclass(frozen=True, slots=True)
class ProvedHolding:
    """A verified holding: the account's units after the block of ``height``, and any restrictions on them."""

    finality: Finality
    height: int
    account: bytes
    owner: bytes
    asset: bytes
    decimals: int
    name: str
    """The asset's name."""
    free: int
    encumbered: int
    nature: str
    """``native`` or ``mirror`` (a copy of an external register); empty if the asset has no reference data."""
    obstacles: tuple[str, ...]
    """Reasons, such as a regulatory order, why even the free units do not count as unencumbered. Normally empty."""

    def is_unencumbered(self, amount: int) -> bool:
        """Return whether this amount is free of all locks, reservations and regulatory orders."""
        return not self.obstacles and 0 < amount <= self.free

    def why_not(self, amount: int) -> str:
        """Return why an amount is not unencumbered, as a sentence; empty if it is unencumbered."""
        if self.obstacles:
            return "; ".join(self.obstacles)
        if self.is_unencumbered(amount):
            return ""
        return "an amount of zero proves nothing" if not amount else f"only {self.free} of {amount} units are free"


def rows_to_prove(account: bytes, owner: bytes, asset: bytes) -> tuple[tuple[int, bytes], ...]:
    """Return (table, key) of the rows that a holding proof contains, in order."""
    return (
        (Table.ASSETS, asset),
        (Table.HOLDINGS, holding_key(asset, account)),
        (Table.ACCOUNTS, account),
        (Table.OWNERS, account),
        (Table.ACCOUNTS, owner),
        (Table.INSTRUMENTS, asset),
    )


def owner_in(account: bytes, row: bytes | None) -> bytes:
    """Return an account's owner from its row of OWNERS. An account without that row owns itself."""
    return account if row is None else Owner.decode(row).owner


def proved_owner(root: bytes, account: bytes, rows: Sequence[bytes]) -> bytes:
    """Return an account's owner from a file's row proofs, or raise PeerFault ``bad_proof`` or ``wrong_row``."""
    return owner_in(account, proved_row(root, rows[_OWNERS], (Table.OWNERS, account)))


def proved_row(root: bytes, data: bytes, wanted: tuple[int, bytes]) -> bytes | None:
    """Verify a row proof and return the row. Raise PeerFault ``wrong_row`` unless it is the ``wanted`` (table, key)."""
    table, key, row = proofs.verify(root, data)
    if (table, key) != wanted:
        raise PeerFault(f"the proof is for the wrong row (one of table {Table(table).name})", code="wrong_row")
    return row


def check_holding(data: bytes, genesis_hash: TrustedGenesis) -> ProvedHolding:
    """Verify a holding proof, and return the holding. With ``genesis_hash`` None, the file's own genesis is trusted.

    Raise PeerFault with a code of ``check_finality``, or ``bad_proof`` if a row is not under the final header's root,
    ``wrong_row`` if it is not the row expected in its place, or ``unknown_holding`` if the asset or the account is
    proved not to exist.
    """
    proof = HoldingProof.decode(data)
    return holding_under(check_finality(proof.finality, genesis_hash), proof.account, proof.asset, proof.rows)


def holding_under(finality: Finality, holder: bytes, held: bytes, proved: Sequence[bytes]) -> ProvedHolding:
    """Verify a holding's row proofs against a final header's state root, and return the holding.

    Raise PeerFault ``bad_proof``, ``wrong_row`` or ``unknown_holding``.
    """
    root = finality.header.parent_state_root
    owner = proved_owner(root, holder, proved)
    wanted = rows_to_prove(holder, owner, held)
    rows = [proved_row(root, data, place) for data, place in zip(proved, wanted, strict=True)]
    if rows[0] is None or rows[2] is None:
        what = f"asset {asset_text(held)}" if rows[0] is None else f"account {holder.hex()}"
        raise PeerFault(f"there is no {what}", code="unknown_holding")
    asset, account = Asset.decode(rows[0]), Account.decode(rows[2])
    holding = Holding() if rows[1] is None else Holding.decode(rows[1])
    nature = "" if rows[5] is None else InstrumentRow.decode(rows[5]).nature.name.lower()
    return ProvedHolding(
        finality,
        finality.header.height - 1,
        holder,
        owner,
        held,
        asset.decimals,
        asset.name,
        holding.free,
        holding.locked,
        nature,
        _obstacles(asset, account, None if rows[4] is None else Account.decode(rows[4]), nature),
    )


def _obstacles(asset: Asset, account: Account, owner: Account | None, nature: str) -> tuple[str, ...]:
    """Return the reasons why none of a holding's units is unencumbered, as sentences."""
    found: Sequence[tuple[bool, str]] = (
        (bool(asset.flags & AssetFlag.ORDERED), "the asset is under a regulatory order"),
        (bool(account.flags & AccountFlag.ORDERED), "the account is under a regulatory order"),
        (owner is not None and bool(owner.flags & AccountFlag.ORDERED), "its owner is under a regulatory order"),
        (bool(asset.flags & AssetFlag.INACTIVE), "the asset is not active"),
        (bool(asset.flags & AssetFlag.QUARANTINED), "the issuing bank is in quarantine"),
        (bool(account.flags & AccountFlag.OMNIBUS), "the account holds for others: title is with its beneficiaries"),
        (nature == "mirror", "the holding mirrors another register and carries no title"),
    )
    return tuple(sentence for stands, sentence in found if stands)
