"""A linked ledger that votes for every trade. Its state holds only the rows to prove, and one validator signs it."""

from __future__ import annotations

from hashlib import sha256
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger import proofs
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table
from p2pledger.market.conditions.cross_ledger import Checkpoint, VoteRow
from p2pledger.market.features.cross_ledger.packing import checkpoint_key, pack_votes, vote_key
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.validators import Validator, Validators
from p2pledger.primitives.chain.versions import FIRST_RULES
from p2pledger.primitives.chain.votes import Certificate, VoteKind, vote_message
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.changes import LinkLedger
from p2pledger.primitives.market.cross_ledger import RelayVotes, TradeVote

FOREIGN: Final = sha256(b"a foreign ledger").digest()
_KEY: Final = Keypair.from_seed(FOREIGN)
_VALIDATORS: Final = Validators(0, (Validator(_KEY.public_key, 1, "foreign"),))
LINK: Final = LinkLedger("foreign", FOREIGN, 1_000_000, _VALIDATORS.members)


def foreign_vote(trade: bytes, ledger: bytes, height: int, time_ms: int) -> RelayVotes:
    """Return the operation that relays the simulated foreign ledger's vote for a trade to ``ledger``.

    It proves that the foreign ledger has earmarked the trade, and that no trade with a deadline before ``time_ms``
    awaits a vote of ``ledger``.
    """
    rows = {
        vote_key(trade): VoteRow(TradeVote.EARMARKED).encode(),
        checkpoint_key(ledger): Checkpoint(time_ms).encode(),
    }
    with core.empty_state(dict(KEY_WIDTHS)).branch() as branch:
        for key, row in rows.items():
            branch.put(Table.LEDGER_LINKS, key, row)
        state = branch.commit()
    header = Header(
        network_id=FOREIGN[:8],
        epoch=0,
        view=height,
        height=height,
        parent=ZERO_HASH,
        time_ms=time_ms,
        proposer=_KEY.public_key,
        batches_root=ZERO_HASH,
        parent_state_root=state.root(),
        parent_receipts_root=ZERO_HASH,
        validators_hash=_VALIDATORS.hash,
        protocol_version=FIRST_RULES,
    )
    vote = 0, height, VoteKind.FINALISE, header.id
    certificate = Certificate(*vote, ((0, _KEY.sign(vote_message(header.network_id, *vote))),))
    proved = (proofs.prove(state, Table.LEDGER_LINKS, key) for key in rows)
    return pack_votes(FOREIGN, (header.encode(),), certificate.encode(), proved)
