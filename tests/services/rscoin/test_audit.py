"""What cheats, silent mintettes and double-spending payers can and cannot do."""

import random
from collections import Counter

import pytest

from p2pledger.services.rscoin.protocol import LogEntry, Tally, decoded, note_of, total_of
from tests.services.rscoin.mint import Mint


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
def test_one_cheat_in_each_shard_causes_no_double_spend_and_loses_no_receipt(seed):
    rng, shards = random.Random(seed), 1 + seed % 3
    cheats, silent = ({4 * shard + rng.randrange(4) for shard in range(shards)} for _ in range(2))
    mint, seats = Mint(shards, cheats, notes=20), range(4 * shards)
    known, sent, receipted = list(mint.notes), [], {}
    for _ in range(80):
        inputs = rng.sample(known, rng.choice((1, 1, 2)))  # They may be spent, or never have been committed.
        payment = mint.payment(inputs, rng.randint(1, total_of(inputs)))
        sent.append(payment)
        voters, committers = ([at for at in seats if at in cheats or rng.random() < 0.8] for _ in range(2))
        if receipt := mint.pay(payment, voters, committers):
            assert receipt.proven(mint.period) == payment
            receipted[payment.id] = payment
        known += payment.outputs * bool(receipt or rng.random() < 0.2)
        restarted = rng.choice(seats)
        mint.mintettes[restarted] = mint.restored(restarted)
    spends = Counter(note for each in receipted.values() for note in each.inputs)
    assert (len(receipted) > 5, max(spends.values())) == (True, 1)
    votes = Tally(mint.period, [decoded(LogEntry, each).batch for log in mint.logs for each in log])
    result = mint.audit(silent)
    assert (total_of(result.notes), result.void, result.short) == (2_000, (), ())
    assert result.notes.isdisjoint(spends)
    certified = {note for each in sent if votes.has_votes(each) for note in each.inputs}
    assert {note for each in receipted.values() for note in each.outputs} <= result.notes | certified
    assert mint.named(result).keys() <= cheats


def twice():
    mint = Mint(cheats={2, 3})
    first, second = mint.payment(mint.notes[:1], 10), mint.payment(mint.notes[:1], 20)
    assert mint.pay(first, (0, 2, 3))
    assert mint.pay(second, (1, 2, 3))
    children = [mint.payment(each.outputs[:1]) for each in (first, second)]
    assert all(map(mint.pay, children))
    return mint


@pytest.mark.parametrize("silent", [(), (2, 3)])
def test_two_cheats_are_named_even_if_they_keep_their_logs(silent):
    mint = twice()
    result = mint.audit(silent, cover=99)
    assert mint.named(result) == {2: "conflicting_votes", 3: "conflicting_votes"}
    assert (total_of(result.notes), result.payments, len(result.void), result.covered, result.short) == (
        800,
        2,
        2,
        0,
        (),
    )


def test_the_cover_honours_both_spends():
    result = twice().audit(cover=1_000)
    assert (total_of(result.notes), result.payments, result.void, result.covered) == (900, 4, (), 100)


def test_a_double_spender_locks_only_its_note_and_the_votes_lapse():
    mint = Mint()
    assert mint.pay(mint.payment(mint.notes[:1], 10), (0, 1)) is None
    assert mint.pay(mint.payment(mint.notes[:1], 20)) is None
    assert mint.pay(mint.payment(mint.notes[1:2]))
    result = mint.audit()
    assert (mint.notes[0] in result.notes, result.payments, result.evidence) == (True, 1, ())


@pytest.mark.parametrize(("kept", "offence"), [(1, "forked_log"), (0, "missing_from_log")])
def test_a_receipt_convicts_a_mintette_that_drops_its_commit(kept, offence):
    mint = Mint()
    payment = mint.payment(mint.notes[:1], 7)
    mint.votes(mint.payment(mint.notes[1:2]), (3,))
    receipt = mint.pay(payment, (0, 1, 2), (1, 2, 3))
    mint.mintettes[3] = mint.restored(3, mint.logs[3][:kept])
    assert mint.audit().evidence == ()
    result = mint.audit(receipts=[receipt])
    assert mint.named(result) == {3: offence}
    assert 7 in {note_of(note).amount for note in result.notes}


def test_a_shard_with_two_silent_mintettes_is_short():
    assert Mint(2).audit(silent=(0, 5, 6)).short == (1,)
