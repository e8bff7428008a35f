"""Domain-separation tags, and a function that hashes one tagged value (docs/reference/protocol/encoding.md)."""

from __future__ import annotations

from hashlib import sha256
from typing import Final

from p2pledger.primitives.accelerators import accelerate

TRANSACTION_TAG: Final = b"p2pl.tx1"
TRANSACTION_SIGN_TAG: Final = b"p2pl.ts1"
BUNDLE_NODE_TAG: Final = b"p2pl.bn1"
BUNDLE_SIGN_TAG: Final = b"p2pl.bu1"
BATCH_TAG: Final = b"p2pl.ba1"
BATCH_SIGN_TAG: Final = b"p2pl.bs1"
BLOCK_TAG: Final = b"p2pl.bl1"
VOTE_TAG: Final = b"p2pl.vo1"
VALIDATORS_TAG: Final = b"p2pl.vs1"
ACCOUNT_TAG: Final = b"p2pl.ac1"
GENESIS_TAG: Final = b"p2pl.ge1"
FOUNDING_TAG: Final = b"p2pl.fo1"
CONTACT_TAG: Final = b"p2pl.co1"
HELLO_TAG: Final = b"p2pl.he1"
DELEGATION_TAG: Final = b"p2pl.dl1"
SEAL_TAG: Final = b"p2pl.se1"
KEY_ACCOUNT_TAG: Final = b"p2pl.ak1"
STAKE_TAG: Final = b"p2pl.sk1"
SEATS_TAG: Final = b"p2pl.sv1"
KERNEL_TAG: Final = b"p2pl.kn1"
MODIFIER_TAG: Final = b"p2pl.md1"
SEED_TAG: Final = b"p2pl.sd1"
COMMITMENT_TAG: Final = b"p2pl.cm1"
PAYLOAD_TAG: Final = b"p2pl.py1"
PAYLOAD_HEAD_TAG: Final = b"p2pl.ph1"
BATCH_HEAD_TAG: Final = b"p2pl.bh1"
LEGS_TAG: Final = b"p2pl.lg1"
LOOKALIKE_TAG: Final = b"p2pl.lk1"
MATCHING_TAG: Final = b"p2pl.mt1"
OBJECT_TAG: Final = b"p2pl.ob1"
PUBLIC_SALT_TAG: Final = b"p2pl.ps1"
RULES_TAG: Final = b"p2pl.ru1"
PROPOSAL_TAG: Final = b"p2pl.pr1"
DRAFT_TAG: Final = b"p2pl.dr1"
POSTED_DRAFT_TAG: Final = b"p2pl.pd1"
APPROVAL_TAG: Final = b"p2pl.ap1"
APPROVAL_STEP_TAG: Final = b"p2pl.as1"
KEY_CHECK_TAG: Final = b"p2pl.kc1"
CONTRACT_TAG: Final = b"p2pl.ct1"
CROSS_TRADE_TAG: Final = b"p2pl.xt1"
CROSS_PART_TAG: Final = b"p2pl.xp1"
CROSS_SALT_TAG: Final = b"p2pl.xs1"
WEB_TOKEN_TAG: Final = b"p2pl.wt1"
RESTART_TAG: Final = b"p2pl.rt1"
RESTART_SIGN_TAG: Final = b"p2pl.rs1"
RESTART_REPORT_TAG: Final = b"p2pl.rr1"
NODE_KEY_TAG: Final = b"p2pl.nk1"
NOTE_TAG: Final = b"p2pl.nt1"
POOL_TAG: Final = b"p2pl.pl1"
TICKET_TAG: Final = b"p2pl.tk1"
TICKET_SIGN_TAG: Final = b"p2pl.tg1"
WALLET_TAG: Final = b"p2pl.wl1"
CONSENT_TAG: Final = b"p2pl.cs1"
GOSSIP_NETWORK_TAG: Final = b"p2pl.gn1"
ENVELOPE_TAG: Final = b"p2pl.gs1"
ENTRY_TAG: Final = b"p2pl.en1"
IDEMPOTENCY_TAG: Final = b"p2pl.ik1"
CONTRACT_TEXT_TAG: Final = b"p2pl.lt1"

ZERO_HASH: Final = bytes(32)


@accelerate("hash")
def tagged_hash(tag: bytes, data: bytes) -> bytes:
    """Return the SHA-256 of an 8-byte domain tag followed by ``data``."""
    return sha256(tag + data).digest()
