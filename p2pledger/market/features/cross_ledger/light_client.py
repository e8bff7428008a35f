"""The light client of a linked ledger: verifies its headers, validators and rows by ``ledger/finality.py``.

Trust starts with the validators that governance names, and passes from epoch to epoch by validator-set proofs. It ends
a *trust period* after the newest header, because the keys of idle or former validators may be stolen. For the same
reason, headers count only in the two newest epochs, and in the older one only until the newer has begun. Evidence of a
fork counts in every epoch whose validators served within the trust period.

All foreign bytes are hostile, even those that a quorum has signed.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger import proofs
from p2pledger.engine.ledger.books import Books, decode_row
from p2pledger.engine.ledger.finality import ValidatorSetProof, check_headers, check_validator_proof
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.cross_ledger import (
    ForeignHeaders,
    ForeignSet,
    LedgerLink,
    require_link,
    set_key,
)
from p2pledger.market.features.cross_ledger.packing import STEP
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.restarts import VIEWS_PER_RESTART, Restart
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.codec import decode
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.cross_ledger import PROOF_STEP_BYTES, TABLES_BYTES
from p2pledger.primitives.reasons import Reason

MAX_HEADERS: Final = 16
MAX_SETS: Final = 16
_REASONS: Final = {
    "wrong_network": Reason.WRONG_LEDGER,
    "abandoned_block": Reason.STALE_PROOF,
    "stale_epoch": Reason.STALE_PROOF,
}


def _checked[T](check: Callable[[], T]) -> T:
    """Run a check of foreign bytes, and turn its PeerFault into a refusal.

    The refusal is raised outside the ``except`` block: a refusal whose context comes from the core would stop the node.
    """
    try:
        return check()
    except PeerFault as fault:
        code = fault.code
    raise Refused(_REASONS.get(code, Reason.FORGED_PROOF), code.replace("_", " "))


@lru_cache(maxsize=64)
def _validators(row: bytes, epoch: int) -> Validators:
    return Validators(epoch, decode_row(ForeignSet, row).members)


class ForeignChain:
    """Presents a linked ledger to the finality checks, as both ``finality.Chain`` and ``ValidatorSets``.

    It serves the validators from ``first_epoch`` on.
    """

    restarts: tuple[Restart, ...] = ()

    def __init__(self, books: Books, ledger: bytes, link: LedgerLink, first_epoch: int) -> None:
        self.hash, self.network_id, self.parameters = ledger, ledger[:8], Parameters(epoch_blocks=link.epoch_blocks)
        self._books, self._link, self._first_epoch = books, link, first_epoch

    def excludes(self, header: Header) -> bool:
        return header.view < self._link.restarts * VIEWS_PER_RESTART

    def __len__(self) -> int:
        return self._link.epoch + 1

    def __getitem__(self, epoch: int) -> Validators:
        if epoch < self._first_epoch:
            raise PeerFault(f"epoch {epoch} is over", code="stale_epoch")
        epochs = self._link.set_epochs
        row = self._books.read(ForeignSet.table, set_key(self.hash, epochs[bisect_right(epochs, epoch) - 1]))
        assert row is not None, "the state is broken: a link has lost its validators"
        return _validators(row, epoch)

    def __iter__(self) -> Iterator[Validators]:
        return iter(())  # Naming a former validator would take signature checks that no bytes have paid for.

    def first_header(self, headers: tuple[bytes, ...]) -> Header:
        """Decode the first of these headers without verifying it. Refuse one of another network, or of an epoch whose
        validators are not proved yet.
        """
        header = _checked(lambda: Header.of(decode(headers[0], limit_bytes=len(headers[0]), what="header")))
        if header.network_id != self.network_id:
            raise Refused(Reason.WRONG_LEDGER, "wrong network")
        if header.epoch > self._link.epoch:
            raise Refused(Reason.UNKNOWN_EPOCH, f"validators are proved up to epoch {self._link.epoch}")
        return header

    def final_header(self, headers: tuple[bytes, ...], certificate: bytes) -> Header:
        """Verify a chain of headers and the certificate of its last one, and return the first header, which is then
        final.
        """
        self.first_header(headers)
        return _checked(lambda: check_headers(headers, certificate, self, self)).header


def require_live(books: Books, block: BlockContext, ledger: bytes) -> LedgerLink:
    """Return a link, or refuse with ``unknown_ledger`` or ``link_not_live``."""
    link = require_link(books, ledger)
    if (state := link.state_at(block.time_ms)) != "live":
        raise Refused(Reason.LINK_NOT_LIVE, f"{state}: {link.name}")
    return link


def stored_headers(books: Books, ledger: bytes) -> dict[int, bytes]:
    """Return the identifiers of the stored headers by height."""
    return dict((books.row(ForeignHeaders, ForeignHeaders.key(ledger)) or ForeignHeaders()).headers)


def accept_header(
    books: Books, block: BlockContext, ledger: bytes, headers: tuple[bytes, ...], certificate: bytes
) -> Header:
    """Return the first of these foreign headers, verifying it unless it is already stored.

    A new header is stored, and extends the trust period.
    """
    link = require_live(books, block, ledger)
    chain, stored = ForeignChain(books, ledger, link, link.min_epoch), stored_headers(books, ledger)
    header = chain.first_header(headers)
    is_stored = stored.get(header.height) == header.id
    if not is_stored:
        chain.final_header(headers, certificate)
    if header.time_ms + link.trust_period_ms < block.time_ms:
        raise Refused(Reason.STALE_PROOF, "older than the trust period")
    if not is_stored:
        _store(books, block, ledger, link, header)
    return header


def _store(books: Books, block: BlockContext, ledger: bytes, link: LedgerLink, header: Header) -> None:
    stored = stored_headers(books, ledger)
    if stored.setdefault(header.height, header.id) != header.id:
        raise Refused(Reason.CONFLICTING_PROOF, f"another header of height {header.height} is final")
    books.put(ForeignHeaders, ForeignHeaders.key(ledger), ForeignHeaders(tuple(sorted(stored.items())[-MAX_HEADERS:])))
    trusted_ms = max(link.trusted_ms, min(header.time_ms, block.time_ms))  # The foreign clock may be ahead.
    link = replace(link, trusted_ms=trusted_ms, min_epoch=header.epoch, height=max(link.height, header.height))
    books.put(LedgerLink, LedgerLink.key(ledger), link)


def accept_validators(books: Books, block: BlockContext, ledger: bytes, turn: ValidatorSetProof) -> None:
    """Add the next epoch. Only a set that differs from the last one is stored."""
    link = require_live(books, block, ledger)
    chain = ForeignChain(books, ledger, link, link.min_epoch)
    header = chain.first_header(turn.headers)
    if header.epoch < link.epoch:
        raise Refused(Reason.REPLAYED_PROOF, f"validators are proved up to epoch {link.epoch}")
    validators, epochs = _checked(lambda: check_validator_proof(turn, chain, chain)), link.set_epochs
    if validators.members != (former := chain[link.epoch].members):
        books.put(ForeignSet, set_key(ledger, epochs[-1]), ForeignSet(former, block.time_ms))
        books.put(ForeignSet, set_key(ledger, validators.epoch), ForeignSet(validators.members))
        if len(epochs := (*epochs, validators.epoch)) > MAX_SETS:
            books.put(ForeignSet, set_key(ledger, epochs[0]), None)
    link = replace(link, set_epochs=epochs[-MAX_SETS:], min_epoch=link.epoch, epoch=validators.epoch)
    if header.height > (header.epoch + 1) * link.epoch_blocks:  # A closing block is no part of the chain.
        books.put(LedgerLink, LedgerLink.key(ledger), link)
    else:
        _store(books, block, ledger, link, header)


def accountable_chain(books: Books, block: BlockContext, ledger: bytes, link: LedgerLink) -> ForeignChain:
    """Return a linked ledger's chain with every epoch for which evidence of a fork is still accepted."""
    for epoch in link.set_epochs:
        row = books.row(ForeignSet, set_key(ledger, epoch))
        if row is not None and (not row.replaced_ms or block.time_ms <= row.replaced_ms + link.trust_period_ms):
            break
    return ForeignChain(books, ledger, link, min(epoch, link.min_epoch))


class ForeignRows:
    """Verifies that rows exist in a foreign ledger's table LEDGER_LINKS, against one header. Absence is never
    proved.
    """

    def __init__(self, header: Header, tables: bytes) -> None:
        if len(tables) != TABLES_BYTES:
            raise Refused(Reason.FORGED_PROOF, "six hashes of tables are needed")
        self._root = header.parent_state_root
        self._tables = tuple([tables[at : at + 32] for at in range(0, TABLES_BYTES, 32)])

    def has(self, key: bytes, row: bytes, path: bytes) -> bool:
        if len(path) % PROOF_STEP_BYTES:
            return False
        proof = core.Proof((key, row), tuple(STEP.iter_unpack(path)), self._tables)
        return core.state_verify(self._root, Table.LEDGER_LINKS, key, row, proof)


def proved_row(header: Header, proof: bytes) -> tuple[int, bytes, bytes | None]:
    """Return the table, key and value of an ordinary row proof."""
    return _checked(lambda: proofs.verify(header.parent_state_root, proof))
