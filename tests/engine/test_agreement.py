"""Which validators, and which of their answers, confirm each other."""

import pytest

from p2pledger.engine.rpc.agreement import MAX_HEIGHT_SPREAD, find_agreement, has_honest_member, make_vote, narrow_query
from p2pledger.primitives.chain.messages import Answer, MarkedAnswer
from p2pledger.primitives.chain.validators import Validator, Validators

KEYS = [bytes([number]) * 32 for number in range(8)]


def validators_with(*weights):
    return Validators.of(0, map(Validator, KEYS, weights, strict=False))


@pytest.mark.parametrize(
    ("weights", "signers", "is_enough"),
    [
        ((1,), [0], True),
        ((1, 1), [0], False),
        ((1, 1, 1), [0], False),
        ((1, 1, 1), [0, 2], True),
        ((1, 1, 1, 1), [0, 0], False),
        ((1, 1, 1, 1), [0, 7], False),
        ((1, 1, 1, 1), [0, 3], True),
        ((1,) * 7, [0, 1], False),
        ((1,) * 7, [0, 1, 2], True),
        ((10, 1, 1), [0], True),
        ((10, 1, 1), [1, 2], False),
        ((4, 3, 3), [0], False),
    ],
)
def test_more_than_the_faulty_weight_is_needed_and_one_validator_needs_a_quorum(weights, signers, is_enough):
    assert has_honest_member(validators_with(*weights), [KEYS[each] for each in signers]) is is_enough


def agreed_height(kind, *results):
    """Return the confirmed height of one result from each validator, or None."""
    answers = [MarkedAnswer(0, "", result, result[0], "", 0) for result in results]
    votes = [make_vote(key, kind, (), answer, 0) for key, answer in zip(KEYS, answers, strict=False)]
    alike = [vote for vote in votes if vote.content == votes[-1].content]
    return next((vote.height for vote in find_agreement(validators_with(1, 1, 1, 1), alike)), None)


def test_equal_rows_agree_at_the_lower_of_nearby_heights():
    assert agreed_height("rows", (9, ()), (7, ())) == 7
    assert agreed_height("rows", (7 + MAX_HEIGHT_SPREAD + 1, ()), (7, ())) is None
    assert agreed_height("rows", (7, (1,)), (7, (True,))) is None


@pytest.mark.parametrize(("kind", "content"), [("lookup", (None,)), ("current", True), ("a_future_query", ())])
def test_other_answers_agree_only_at_one_height(kind, content):
    assert (agreed_height(kind, (8, content), (7, content)), agreed_height(kind, *[(7, content)] * 2)) == (None, 7)


def test_the_next_round_asks_for_the_shortest_page_of_a_stream():
    query, page = (b"account", 5, b"", 0, 1_000, 50), (9, (), ((8, b"", 0, ((1,), (2,)), ()), (9, b"", 0, ((1,),), ())))
    assert narrow_query("executions", query, Answer(0, "", page)) == (b"account", 5, b"", 0, 3, 50)
    assert narrow_query("executions", query, Answer(0, "", (9, (), ()))) == query


def test_the_height_beside_a_clock_is_confirmed_too():
    """A false one would report a draft as expired that can still settle."""
    now_ms = 1_800_000_000_000
    assert agreed_height("clock", (10**6, now_ms, 9), (7, now_ms + 1, 9)) is None
    assert agreed_height("clock", (10**6, now_ms, 9), (8, now_ms + 1, 9), (7, now_ms + 2, 9)) == 7
