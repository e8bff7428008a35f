"""The operations of relayers. Anybody may send them: they carry their own proof, and need no signer but a fee payer."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.finality import ValidatorSetProof
from p2pledger.market.conditions.cross_ledger import (
    Awaiting,
    Checkpoint,
    LedgerLink,
    LinkStatus,
    TradeStatus,
    VoteRow,
    record_vote,
    require_link,
    trade_of,
)
from p2pledger.market.features.cross_ledger.light_client import (
    ForeignRows,
    accept_header,
    accept_validators,
    accountable_chain,
    stored_headers,
)
from p2pledger.market.features.cross_ledger.packing import VOTE_ROWS
from p2pledger.market.features.cross_ledger.units import conclude
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.cross_ledger import CheckpointLink, RelayValidators, RelayVotes, ReportFork
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation


class _Unsigned:
    def must_sign(self, books: Books, operation: Operation) -> Iterator[bytes]:
        return iter(())


class RelayVotesRule(_Unsigned):
    """Records proved votes of a linked ledger, and finishes the trades that they decide.

    who may     anybody
    signed by   nobody
    needs       a live link; a final header of a current epoch, within the trust period; a valid proof and a local
                earmark for every vote; something new. Votes that are applied already do not hinder the others
    changes     the header is stored; a trade settles once all votes are earmarked, and returns on one refusal; the
                foreign checkpoint advances
    refuses     unknown_ledger, link_not_live, wrong_ledger, unknown_epoch, stale_proof, forged_proof, unknown_trade,
                conflicting_proof (the last three naming the vote), replayed_proof
    """

    def execute(self, books: Books, operation: RelayVotes, block: BlockContext) -> None:
        ledger = operation.ledger
        height = require_link(books, ledger).height
        header = accept_header(books, block, ledger, operation.headers, operation.certificate)
        is_new = header.height > height and not operation.votes
        if operation.votes or operation.checkpoint_ms or operation.checkpoint_path:
            rows = ForeignRows(header, operation.tables)
            is_new |= _apply_checkpoint(books, block, operation, rows)
            is_new |= _apply_votes(books, block, operation, rows)
        if not is_new:
            raise Refused(Reason.REPLAYED_PROOF)


def _apply_votes(books: Books, block: BlockContext, operation: RelayVotes, rows: ForeignRows) -> bool:
    """Apply the proved votes, and return whether any was new.

    A repeated vote is skipped. If it refused the rest, one front-runner could stall every batch.
    """
    is_new = False
    for number, each in enumerate(operation.votes):
        if not each.vote or not rows.has(VoteRow.key(each.trade), VOTE_ROWS[each.vote], each.path):
            raise Refused(Reason.FORGED_PROOF, f"vote {number}")
        row = trade_of(books, each.trade)
        if row is None or (position := row.position_of(operation.ledger)) is None:
            raise Refused(Reason.UNKNOWN_TRADE, f"vote {number}")
        if (known := row.votes[position]) and known != each.vote:
            raise Refused(Reason.CONFLICTING_PROOF, f"vote {number}")
        if not known and row.status is TradeStatus.EARMARKED:
            conclude(books, block, record_vote(books, row, position, each.vote))
            is_new = True
    return is_new


def _apply_checkpoint(books: Books, block: BlockContext, operation: RelayVotes, rows: ForeignRows) -> bool:
    """Apply the proved checkpoint, and return whether it has advanced.

    It is capped at this ledger's time, so a wrong foreign clock cannot set it in the future.
    """
    if not operation.checkpoint_ms and not operation.checkpoint_path:
        return False
    row = Checkpoint(operation.checkpoint_ms).encode()
    if not rows.has(Checkpoint.key(block.spec.genesis_hash), row, operation.checkpoint_path):
        raise Refused(Reason.FORGED_PROOF, "checkpoint")
    link, time_ms = require_link(books, operation.ledger), min(operation.checkpoint_ms, block.time_ms)
    if time_ms > link.checkpoint_ms:
        books.put(LedgerLink, LedgerLink.key(operation.ledger), replace(link, checkpoint_ms=time_ms))
    return time_ms > link.checkpoint_ms


class RelayValidatorsRule(_Unsigned):
    """Records the validators of a linked ledger's next epoch.

    who may     anybody
    signed by   nobody
    needs       a live link; a validator-set proof that the newest known epoch has certified
    changes     the link's newest epoch, and its validators; headers of earlier epochs than the certifying one are stale
    refuses     unknown_ledger, link_not_live, wrong_ledger, unknown_epoch, replayed_proof, stale_proof, forged_proof,
                conflicting_proof
    """

    def execute(self, books: Books, operation: RelayValidators, block: BlockContext) -> None:
        turn = ValidatorSetProof(operation.proof, operation.headers, operation.certificate)
        accept_validators(books, block, operation.ledger, turn)


class ReportForkRule(_Unsigned):
    """Freezes the link to a ledger that has finalised two blocks at one height.

    who may     anybody
    signed by   nobody
    needs       a link that is neither frozen nor closed; two different final headers of one height, by validators that
                served within the trust period. Closing blocks do not count
    changes     the link accepts no earmarks and no proofs until governance renews it
    refuses     unknown_ledger, link_not_live, wrong_ledger, unknown_epoch, stale_proof, forged_proof, no_fork
    """

    def execute(self, books: Books, operation: ReportFork, block: BlockContext) -> None:
        ledger, link = operation.ledger, require_link(books, operation.ledger)
        if link.status is not LinkStatus.OPEN:
            raise Refused(Reason.LINK_NOT_LIVE, f"{link.state_at(block.time_ms)}: {link.name}")
        chain = accountable_chain(books, block, ledger, link)
        header, final = chain.final_header(operation.headers, operation.certificate), stored_headers(books, ledger)
        if operation.other_headers:
            other = chain.final_header(operation.other_headers, operation.other_certificate)
            final = {other.height: other.id}
        if final.get(header.height, header.id) == header.id:
            raise Refused(Reason.NO_FORK)
        books.put(LedgerLink, LedgerLink.key(ledger), replace(link, status=LinkStatus.FROZEN))


class CheckpointLinkRule(_Unsigned):
    """Records the deadline before which no trade awaits a linked ledger's vote.

    who may     anybody
    signed by   nobody
    needs       a link in any status
    changes     the checkpoint: the block's time, or the earliest deadline of a trade that awaits that ledger's vote
    refuses     unknown_ledger
    """

    def execute(self, books: Books, operation: CheckpointLink, block: BlockContext) -> None:
        require_link(books, operation.ledger)
        first = next(books.rows(Awaiting, Awaiting.prefix(operation.ledger)), None)
        time_ms = block.time_ms if first is None else min(block.time_ms, int.from_bytes(first[0][33:41], "big"))
        books.put(Checkpoint, Checkpoint.key(operation.ledger), Checkpoint(time_ms))
