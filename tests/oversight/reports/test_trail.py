"""Audit trails say what happened, and their proofs do not survive a change."""

import io
import random
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from p2pledger.cluster.index_folder import folder_of
from p2pledger.engine.directory.config import load_keypair
from p2pledger.engine.ledger.receipts import Receipt
from p2pledger.market.index.past import Past
from p2pledger.market.index.reader import IndexReader
from p2pledger.oversight.reports.period import reading_at
from p2pledger.oversight.reports.trail.proof import (
    check_trail,
    provable_height,
    proved_steps,
    read_records,
    records_of,
)
from p2pledger.oversight.reports.trail.replay import trail
from p2pledger.oversight.reports.trail.subject import find_subject
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.names import genesis_account_id
from tests.oversight.reports.conftest import BOND, JUDGMENT, SHARE, Market
from tests.oversight.reports.trails import changes, rewritten


@pytest.mark.slow
def test_a_forced_transfer_shows_who_ordered_it_on_which_document(market: Market) -> None:
    steps = market.lines("audit", "trail", SHARE[:12])
    [action] = steps[-1]["actions"]
    signers = [(each["who"], each["roles"], each["weight"]) for each in action["authorities"]]
    assert signers == [("CSRC", ["regulator"], 1), ("CBIRC", ["regulator"], 1)]
    assert JUDGMENT in action["operations"][0]
    assert changes(steps[-1], "holding") == {
        (f"{SHARE} broker-6", "free"): ("1000007", "999998"),
        (f"{SHARE} broker-7", "free"): ("1000000", "1000009"),
    }
    done = [action["operations"][0].partition(":")[0] for step in steps for action in step["actions"]]
    assert list(dict.fromkeys(done)) == ["define", "issue", "place_offer", "take_offer", "transfer", "order"]


def test_an_instruction_is_entered_fails_and_is_settled_by_the_ledger(market: Market) -> None:
    entered, failed, reviewed, settled = market.lines("audit", "trail", "A-LATE")
    assert entered["actions"][0]["authorities"][0]["who"] == "VENUE-A"
    assert [step["has_scheduled_tasks"] for step in (entered, failed, reviewed, settled)] == [False, True, True, True]
    assert ("pending", "failing") in changes(failed, "instruction").values()
    assert changes(settled, "holding")[f"{BOND} broker-3", "free"] == ("1000001", "0")


@pytest.mark.slow
def test_refused_attempts_are_shown_in_all_formats(market: Market) -> None:
    [refusal] = [a["refusal"] for s in market.lines("audit", "trail", "broker-1") for a in s["actions"] if a["refusal"]]
    assert f"REFUSED: {refusal}" in market.run("audit", "trail", "broker-1").data
    assert refusal in market.run("audit", "trail", "broker-1", "--csv").data


@pytest.mark.quick_cases("broker-3 --from 20 --to 41")
@pytest.mark.parametrize("what", [BOND[:12], "CNY@ICBC", "broker-5", "CSDC", "B-GONE", "broker-3 --from 20 --to 41"])
def test_the_file_alone_gives_the_same_trail(market: Market, tmp_path: Path, what: str) -> None:
    shown = market.lines("audit", "trail", *what.split())
    written = market.run("audit", "trail", *what.split(), "--proof", tmp_path / "p", "--json").values
    elsewhere = replace(market, directory=tmp_path)
    assert shown
    assert elsewhere.lines("audit", "verify", tmp_path / "p", "--genesis", written["genesis_hash"]) == shown
    foreign = elsewhere.run("audit", "verify", tmp_path / "p", "--genesis", "00" * 32, "--json")
    assert (foreign.code, foreign.values["reason"]) == (1, "wrong_genesis")


@pytest.mark.quick_cases("=A-1-0")
@pytest.mark.parametrize(
    ("what", "after"),
    [("=A-1", 0), ("A-LATE", 0), ("B-GONE", 0), ("B-POOR", 0), (BOND, 1), (SHARE, 9), ("broker-3", 1), ("broker-6", 1)],
)
def test_the_index_gives_the_same_trail_and_proof_as_executing_the_chain(market: Market, what: str, after: int) -> None:
    with closing(Past.beside(folder_of(market.directory, ""))) as past, pytest.MonkeyPatch.context() as patch:
        node_key = load_keypair(folder_of(market.directory, "")).public_key
        read = reading_at(past, min(past.index.height, provable_height(past)), past.reader(node_key))
        subject = find_subject(read, what, past=past)
        assert subject == find_subject(read, what)
        patch.setattr(Past, "replay_base", None)
        indexed = list(trail(past, read, subject, after)), list(records_of(past, read, subject, after))
        patch.undo()
        patch.setattr(IndexReader, "marked_from", 2**62)
        assert indexed[0] == list(trail(past, read, subject, after)) != []
        assert indexed[1] == list(records_of(past, read, subject, after))


@pytest.fixture(scope="module")
def proof(market: Market, tmp_path_factory: pytest.TempPathFactory) -> bytes:
    path = tmp_path_factory.mktemp("trail") / "broker.trail"
    assert market.run("audit", "trail", "broker-6", "--proof", path).code == 0
    assert check_trail(io.BytesIO(path.read_bytes()), None).finality.header.epoch >= 2
    return path.read_bytes()


def flipped(data: bytes, at: int) -> bytes:
    changed = bytearray(data)
    changed[at] ^= 1
    return bytes(changed)


@pytest.mark.slow
def test_damage_is_found(proof: bytes) -> None:
    places = random.Random(1).sample(range(len(proof)), 100)
    for data in (b"", proof + b"\n", *(flipped(proof, at) for at in places), *(proof[:at] for at in places)):
        with pytest.raises(PeerFault):
            check_trail(io.BytesIO(data), None)


@pytest.mark.slow
def test_no_flipped_bit_gives_another_trail_even_under_a_new_sum(proof: bytes) -> None:
    chance, records = random.Random(2), list(read_records(io.BytesIO(proof)))
    genuine, refused = [(step.actions, step.changes) for step in proved_steps(io.BytesIO(proof))], 0

    def forged(value: Any) -> Any:
        if isinstance(value, tuple) and value:
            at = chance.randrange(len(value))
            return (*value[:at], forged(value[at]), *value[at + 1 :])
        if isinstance(value, bytes) and value:
            return flipped(value, chance.randrange(len(value)))
        return value ^ 1 if isinstance(value, int) else "other"

    for at in chance.choices(range(len(records)), [1 if each[0] == "header" else 10 for each in records], k=200):
        file = rewritten([*records[:at], forged(records[at]), *records[at + 1 :]])
        try:
            check_trail(file, None)
        except PeerFault:
            refused += 1
        else:
            assert [(step.actions, step.changes) for step in proved_steps(file)] == genuine
    assert refused > 150


def test_a_block_that_changed_a_holding_cannot_be_left_out(proof: bytes) -> None:
    records = list(read_records(io.BytesIO(proof)))
    moving = [each for each in records if each[0] == "step" and any(table == 3 for table, _ in each[2])]
    assert len(moving) >= 4
    for step in moving:
        with pytest.raises(PeerFault, match="omits"):
            check_trail(rewritten([each for each in records if each is not step]), None)


def test_a_row_in_a_record_cannot_be_shown_as_absent(market: Market, tmp_path: Path) -> None:
    """Its own key is absent from the tree, so a file that leaves out the pointer or the record must be refused."""
    assert market.run("audit", "trail", "B-GONE", "--proof", tmp_path / "p").code == 0
    records = list(read_records(io.BytesIO((tmp_path / "p").read_bytes())))
    ends = [each for each in records if each[0] == "trade_ends"]
    assert {each[1] for each in ends} == {30, 31, 32}
    for end in ends:
        _, table, key, first, last = end
        for forged in [
            ("trade_ends", table, key, first, last[:1]),
            ("trade_ends", table, key, first, last[1:]),
            ("ends", first[0], last[0]),
        ]:
            with pytest.raises(PeerFault) as caught:
                check_trail(rewritten([forged if each is end else each for each in records]), None)
            assert caught.value.code == ("gap" if forged[0] == "ends" else "missing_row")


@pytest.mark.parametrize(
    ("code", "forge"),
    [
        ("bad_signature", lambda signed, receipt: (flipped(signed, -40), receipt)),
        ("bad_proof", lambda signed, receipt: (signed.replace(bytes.fromhex(JUDGMENT), bytes(32)), receipt)),
        ("bad_proof", lambda signed, receipt: (signed, replace(Receipt.decode(receipt), code=5).encode())),
    ],
    ids=["signature", "operation", "outcome"],
)
def test_a_transaction_cannot_be_forged(proof: bytes, code: str, forge: Callable[..., Any]) -> None:
    records = [list(each) for each in read_records(io.BytesIO(proof))]
    step = [each for each in records if each[0] == "step"][-1]
    [(index, signed, receipt, path)] = step[4]
    step[4] = [(index, *forge(signed, receipt), path)]
    with pytest.raises(PeerFault) as raised:
        check_trail(rewritten(records), None)
    assert raised.value.code == code


@pytest.mark.parametrize("account", ["broker-6", "broker-2"])
def test_a_trail_cannot_be_passed_off_as_that_of_another(proof: bytes, account: str) -> None:
    _, *records = read_records(io.BytesIO(proof))
    with pytest.raises(PeerFault) as raised:
        check_trail(rewritten([("trail", 1, "party", "broker-2", (genesis_account_id(account),), ()), *records]), None)
    assert raised.value.code == "wrong_subject"


def test_a_member_sees_its_own_part(market: Market, tmp_path: Path) -> None:
    steps = market.lines("audit", "trail", BOND, "--as", "broker-1")
    assert {of for step in steps for of, _ in changes(step, "holding")} == {f"{BOND} broker-1"}
    assert ("B-POOR" in str(steps), "A-LATE" in str(steps)) == (True, False)
    assert "A-LATE" not in market.run("audit", "trail", "A-LATF", "--as", "broker-1").talk
    for arguments in (["broker-2"], ["broker-1", "--proof", tmp_path / "p"]):
        assert market.run("audit", "trail", *arguments, "--as", "broker-1", "--json").values["code"] == "not_entitled"
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(
    ("typed", "meant"), [("CND100000071", BOND[:12]), ("A-LATF", "A-LATE"), ("brokr-1", "broker-1")]
)
def test_the_nearest_name_is_suggested(market: Market, typed: str, meant: str) -> None:
    done = market.run("audit", "trail", typed)
    assert (done.code, f"Did you mean {meant}?" in done.talk) == (2, True)
