"""Proofs of finality: what a file shows by itself, and each way in which a file shows nothing."""

from __future__ import annotations

import random
from dataclasses import replace

import pytest

from p2pledger.engine.ledger.finality import FinalityProof, ValidatorSetProof, build_validator_proof, check_finality
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.primitives.chain.votes import Certificate, VoteKind
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import P2PLedgerError, PeerFault
from tests.engine.ledger.certified_chain import (
    CHAIN,
    EPOCH_BLOCKS,
    GENESIS,
    KEYS,
    finalisation,
    genesis_of,
    set_of,
)
from tests.primitives.samples import mutated_bytes


def check_refused(proof: FinalityProof | bytes, genesis_hash: bytes | None = GENESIS.hash) -> str:
    """The reason, by its code."""
    with pytest.raises(P2PLedgerError) as raised:
        check_finality(proof if isinstance(proof, bytes) else proof.encode(), genesis_hash)
    assert isinstance(raised.value, PeerFault)
    return raised.value.code


def test_every_block_of_six_epochs_can_be_shown_to_be_final() -> None:
    for height in range(1, 19):
        data = CHAIN.proof(height).encode()
        assert FinalityProof.decode(data).encode() == data
        found = check_finality(data, GENESIS.hash)
        assert (found.header, found.certified) == (CHAIN.headers[height], CHAIN.headers[height])
        assert found.validators == set_of((height - 1) // EPOCH_BLOCKS)
        assert found.genesis_hash == GENESIS.hash
        assert found.signers == tuple(seat.name for seat in found.validators.members[: found.validators.quorum])


def test_the_certificate_of_a_descendant_is_as_good_even_one_of_a_later_epoch() -> None:
    for height, certified in ((2, 3), (1, 3), (3, 5), (1, 18), (6, 7)):
        found = check_finality(CHAIN.proof(height, certified=certified).encode(), None)
        assert (found.header.height, found.certified.height) == (height, certified)


def test_a_validator_set_proof_may_use_any_certified_block_of_its_epoch() -> None:
    turns = [CHAIN.turn(6), CHAIN.turn(7, up_to=9), CHAIN.turn(11)]
    assert check_finality(CHAIN.proof(14, turns=turns).encode(), None).validators == set_of(4)


def test_a_boundary_block_may_be_final_by_closing_blocks_which_are_no_part_of_the_chain_themselves() -> None:
    boundary = CHAIN.headers[9]
    first = CHAIN.above(boundary, 2)
    second = CHAIN.above(first, 2)
    good = CHAIN.proof(9)
    closed = replace(
        good,
        headers=tuple(item.encode() for item in (boundary, first, second)),
        certificate=finalisation(second).encode(),
    )
    assert check_finality(closed.encode(), None).header == boundary
    assert check_refused(replace(closed, headers=closed.headers[1:])) == "closing_block"
    # A block of the next epoch on a closing block is nothing that anybody honest would sign.
    next_epoch = CHAIN.above(first, 3)
    beyond = replace(
        CHAIN.proof(10), headers=tuple(item.encode() for item in (boundary, first, next_epoch)),
        certificate=finalisation(next_epoch).encode(),
    )  # fmt: skip
    assert check_refused(beyond) == "wrong_epoch"


def test_too_few_duplicate_or_unknown_signers_are_refused() -> None:
    good, header = CHAIN.proof(8), CHAIN.headers[8]
    assert len(set_of(2)) == 5
    few = finalisation(header, (0, 1, 4))
    assert check_refused(replace(good, certificate=few.encode())) == "too_few_signers"
    pairs = finalisation(header).signatures
    twice = encode((1, 2, header.view, 3, header.id, (pairs[0], pairs[0], *pairs[1:3])))
    assert check_refused(replace(good, certificate=twice)) == "duplicate_signer"
    unordered = encode((1, 2, header.view, 3, header.id, tuple(reversed(pairs))))
    assert check_refused(replace(good, certificate=unordered)) == "malformed"
    unknown = Certificate(2, header.view, VoteKind.FINALISE, header.id, (*pairs, (5, bytes(64))))
    assert check_refused(replace(good, certificate=unknown.encode())) == "unknown_signer"


def test_signatures_over_another_view_kind_or_block_are_refused() -> None:
    good, header = CHAIN.proof(8), CHAIN.headers[8]
    other_view = finalisation(header, signed_view=header.view + 1)
    assert check_refused(replace(good, certificate=other_view.encode())) == "bad_signature"
    assert check_refused(replace(good, certificate=replace(other_view, view=header.view + 1).encode())) == "wrong_view"
    notarised = finalisation(header, kind=VoteKind.NOTARISE)
    assert check_refused(replace(good, certificate=notarised.encode())) == "not_final"
    assert (
        check_refused(replace(good, certificate=replace(notarised, kind=VoteKind.FINALISE).encode())) == "bad_signature"
    )
    assert check_refused(replace(good, certificate=finalisation(CHAIN.headers[9]).encode())) == "other_block"


def test_a_wrong_genesis_engine_or_network_is_refused() -> None:
    good = CHAIN.proof(8)
    assert check_refused(good, b"g" * 32) == "wrong_genesis"
    other = replace(GENESIS, name="another")
    assert check_refused(replace(good, genesis=other.encode())) == "wrong_genesis"
    assert check_refused(replace(good, genesis=other.encode()), other.hash) == "wrong_network"
    poa = genesis_of("poa")
    assert check_refused(replace(good, genesis=poa.encode()), None) == "wrong_engine"
    assert check_refused(replace(good, genesis=encode((1, 2)))) in ("malformed", "bad_genesis")
    crowded = replace(GENESIS, parameters=replace(GENESIS.parameters, max_signatures=9_999_999))
    assert check_refused(replace(good, genesis=crowded.encode())) == "bad_genesis"


def test_another_epochs_set_and_removed_validators_are_refused() -> None:
    good, header = CHAIN.proof(14), CHAIN.headers[14]
    assert header.epoch == 4
    old = finalisation(header, (0, 1, 2, 3), validators=set_of(3))
    assert check_refused(replace(good, certificate=old.encode())) == "unknown_signer", "the old set was larger"
    removed = finalisation(header, (0, 1, 2), validators=set_of(3))
    assert check_refused(replace(good, certificate=removed.encode())) == "removed_validator"
    assert check_refused(replace(good, certificate=replace(finalisation(header), epoch=3).encode())) == "wrong_epoch"
    stranger = [(signer, KEYS[5].sign(b"x")) for signer, _ in finalisation(header).signatures]
    forged = replace(finalisation(header), signatures=tuple(stranger))
    assert check_refused(replace(good, certificate=forged.encode())) == "bad_signature"


def test_a_replaced_set_cannot_pretend_that_it_was_not_replaced() -> None:
    """All keys of epoch 0 conspire: they leave out the turns, or show turns of their own making."""
    good = CHAIN.proof(8)
    assert check_refused(replace(good, turns=())) == "wrong_epoch"
    assert check_refused(replace(CHAIN.proof(14), turns=good.turns)) == "wrong_epoch"
    pretended = replace(CHAIN.headers[8], validators_hash=set_of(0).hash)
    votes = finalisation(pretended, (0, 1, 2), validators=set_of(0))
    assert check_refused(replace(good, headers=(pretended.encode(),), certificate=votes.encode())) == "wrong_validators"
    assert check_refused(replace(good, turns=(CHAIN.turn(4), CHAIN.turn(4)))) == "wrong_epoch"
    # A proof of absence from before the change: the header that it hangs on is of an earlier epoch.
    early = ValidatorSetProof(
        CHAIN.turn(4).proof, (CHAIN.headers[2].encode(),), finalisation(CHAIN.headers[2]).encode()
    )
    assert check_refused(replace(good, turns=(early,))) == "wrong_epoch"
    absent = build_validator_proof(genesis_state(GENESIS), [CHAIN.headers[4]], finalisation(CHAIN.headers[4]))
    assert check_refused(replace(good, turns=(absent,))) == "bad_proof"


def test_validator_set_proofs_with_wrong_rows_or_no_quorum_are_refused() -> None:
    good = CHAIN.proof(8)
    other = replace(CHAIN.turn(4), proof=CHAIN.turn(13).proof)
    assert check_refused(replace(good, turns=(other,))) == "bad_proof"
    shifted = build_validator_proof(
        CHAIN.states[3], [replace(CHAIN.headers[4], epoch=2)], finalisation(CHAIN.headers[4])
    )
    assert check_refused(replace(good, turns=(replace(CHAIN.turn(4), proof=shifted.proof),))) == "bad_proof"
    few = replace(CHAIN.turn(4), certificate=finalisation(CHAIN.headers[4], (0, 1)).encode())
    assert check_refused(replace(good, turns=(few,))) == "too_few_signers"


def test_nonconsecutive_headers_are_refused() -> None:
    good = CHAIN.proof(2, certified=5)
    assert check_refused(replace(good, headers=())) == "broken_chain"
    assert check_refused(replace(good, headers=(good.headers[0], *good.headers[2:]))) == "broken_chain"
    assert check_refused(replace(good, headers=good.headers[::-1])) == "broken_chain"
    moved = replace(CHAIN.headers[2], epoch=1)
    assert check_refused(replace(good, headers=(moved.encode(),))) == "wrong_epoch"
    assert check_refused(replace(good, headers=(b"\x90",))) == "malformed"


@pytest.mark.slow
def test_corrupted_proof_files_are_refused() -> None:
    """Whatever bytes are changed: never another block than the true one, and never another error than a fault."""
    data, dice = CHAIN.proof(11, certified=13).encode(), random.Random(6)
    for mutant in mutated_bytes(data, dice, 600):
        try:
            found = check_finality(mutant, GENESIS.hash)
        except PeerFault:
            continue
        assert found.header == CHAIN.headers[found.header.height]
