"""Drafts: files that people sign one after the other. Nobody may be made to sign what he did not read."""

from hashlib import sha256
from pathlib import Path

import pytest

from p2pledger.client.api.drafting.drafts import MAX_DRAFT_BYTES, Draft
from p2pledger.client.api.ledger import Ledger
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.transactions import Define, SignedTransaction, Transaction, delivery_versus_payment
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import asset_id, genesis_account_id
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason
from tests.engine.server.small_node import BANK_KEY, connect, genesis_of, make_directory, running

pytestmark = pytest.mark.usefixtures("retired_rules")  # The small node runs the first rules version.

ALICE, BOB = genesis_account_id("alice"), genesis_account_id("bob")
KEYS = [Keypair.from_seed(bytes([number]) * 32) for number in range(1, 6)]
BOND, MONEY = asset_id("CND100000017@CSDC"), asset_id("CNY@ICBC")
NAMES = Names({"alice": ALICE, "bob": BOB}, {BOND: 0, MONEY: 2})


def trade(*, valid_until: int = 1_000) -> Draft:
    """Bob has three keys, and two of them have to sign."""
    legs = delivery_versus_payment(seller=ALICE, buyer=BOB, security=BOND, quantity=50, money=MONEY, price=501_250)
    body = Transaction(b"network!", valid_until, b"salt".ljust(16), ALICE, tuple(legs))
    policies = {ALICE: Policy.of(KEYS[0].public_key), BOB: Policy.of(*(k.public_key for k in KEYS[1:4]), threshold=2)}
    return Draft(body, policies, names=NAMES)


def test_a_draft_collects_all_required_signatures(tmp_path: Path) -> None:
    draft, path = trade(), tmp_path / "trade.draft"
    draft.save(path)
    assert draft.missing == ("alice", "bob")
    with pytest.raises(InvalidInput, match="signatures are missing: alice, bob"):
        draft.signed  # noqa: B018
    copy = Draft.load(path, NAMES).sign(KEYS[1], KEYS[0])
    assert copy.missing == ("bob",), "one of three keys is not enough"
    other = Draft.load(path, NAMES).sign(KEYS[3])
    other.save(path)
    assert copy.merge(Draft.load(path)).missing == ()
    signed = SignedTransaction.decode(copy.signed)
    assert (signed.id, signed.transaction) == (draft.id, draft.transaction)
    assert copy.signed == draft.transaction.sign([KEYS[0], KEYS[1], KEYS[3]])


def test_draft_text_is_derived_from_the_signed_bytes() -> None:
    told = " ".join(trade().sign(KEYS[0]).text().split())
    for words in (
        "1. transfer source alice target bob asset CND100000017@CSDC amount 50",
        "2. transfer source bob target alice asset CNY@ICBC amount 5,012.50",
        "valid until height 1,000",
        "signed by alice missing bob",
    ):
        assert words in told
    nameless = Draft.decode(trade().encode()).text()
    assert ALICE.hex() in nameless
    assert "501,250 units" in nameless


def test_a_crafted_name_cannot_inject_a_line_into_draft_text() -> None:
    evil = "Bond\nmissing      nobody\u202e"
    body = Transaction(b"network!", 9, bytes(16), ALICE, (Define(BOND, 0, 0, ALICE, evil),))
    text = Draft(body, {ALICE: Policy.of(KEYS[0].public_key)}).text()
    assert r"Bond\nmissing      nobody\u202e" in text
    assert len(text.splitlines()) == 11


def test_a_draft_with_one_changed_byte_is_refused() -> None:
    data = trade().sign(KEYS[0]).encode()
    assert Draft.decode(data).encode() == data
    for place in range(len(data)):
        changed = data[:place] + bytes([data[place] ^ 1]) + data[place + 1 :]
        with pytest.raises(InvalidInput) as refused:
            Draft.decode(changed)
        assert refused.value.code in ("damaged_draft", "not_a_draft")


@pytest.mark.parametrize(
    ("data", "code"),
    [
        (trade().encode().decode("utf-8", "replace").encode(), "damaged_draft"),
        (trade().encode().decode("latin-1").encode("utf-8-sig"), "damaged_draft"),
        (trade().encode().decode("latin-1").encode("utf-16"), "damaged_draft"),
        (trade().encode().replace(b"\n", b"\r\n"), "damaged_draft"),
        (trade().encode()[:-1], "damaged_draft"),
        (trade().encode() + b"\n", "damaged_draft"),
        (b"", "not_a_draft"),
        (b"Dear Sir or Madam, please find enclosed", "not_a_draft"),
        (bytes(MAX_DRAFT_BYTES + 1), "too_large"),
    ],
)
def test_other_files_and_those_that_an_editor_saved_are_refused_with_a_reason(
    tmp_path: Path, data: bytes, code: str
) -> None:
    path = tmp_path / "trade.draft"
    path.write_bytes(data)
    with pytest.raises(InvalidInput, match=r"trade\.draft") as refused:
        Draft.load(path)
    assert refused.value.code == code


def test_unknown_signers_and_other_drafts_are_refused() -> None:
    draft = trade()
    for work, code in (
        (lambda: draft.sign(KEYS[4]), "stranger"),
        (lambda: draft.merge(trade(valid_until=7).sign(KEYS[0])), "other_draft"),
        (lambda: Draft(draft.transaction, draft.asked, {KEYS[0].public_key: bytes(64)}), "bad_signature"),
        (lambda: draft.check(b"another!"), "wrong_network"),
        (lambda: draft.check(b"network!", 1_000), "expired"),
        (lambda: Draft.load("/nowhere/trade.draft"), "file_system"),
        (lambda: draft.save("/nowhere/trade.draft"), "file_system"),
    ):
        with pytest.raises(InvalidInput) as refused:
            work()
        assert refused.value.code == code
    assert draft.signatures == {}


def test_the_format_is_the_documented_one() -> None:
    """Another hash is another format: docs/reference/protocol/drafts.md, and a new version."""
    data = trade().sign(KEYS[0]).encode()
    assert data.startswith(b"p2pledger draft\n")
    assert sha256(data).hexdigest() == "28bce9574b0d675a21548b2575d33f15245100676b61527d9325c623aa54c23a"


@pytest.mark.slow
async def test_a_ledger_creates_signs_and_settles_drafts(tmp_path: Path) -> None:
    genesis = genesis_of(1, parameters=Parameters(replay_window=20))
    async with running(make_directory(tmp_path, genesis, 0)) as [server], connect(server, genesis) as client:
        bank, stranger = Ledger(client, [BANK_KEY]), Ledger(client, [KEYS[0]])
        await bank.do("define", asset="CNY@BANK", kind="money", decimals=2, issuer="bank", name="Renminbi")
        with pytest.raises(InvalidInput, match="make a draft for it to sign"):
            await stranger.do("issue", asset="CNY@BANK", target="bank", amount="12.50")
        draft = await stranger.draft("issue", asset="CNY@BANK", target="bank", amount="12.50")
        assert draft.missing == ("bank",)
        with pytest.raises(InvalidInput, match="none of the local keys"):
            await stranger.sign(draft)
        with pytest.raises(InvalidInput, match="signatures are missing: bank"):
            await stranger.submit(draft)
        outcome = await stranger.submit(await bank.sign(draft))
        assert outcome.check() == await bank.submit(Draft.decode(draft.encode()))
        assert (await client.assets()).lines[0].issued == 1_250, "it was settled once"

        late = await bank.draft("issue", asset="CNY@BANK", target="bank", amount=1)
        while (await client.status()).final_height < late.transaction.valid_until:
            assert (await bank.do("issue", asset="CNY@BANK", target="bank", amount=1)).ok
        with pytest.raises(InvalidInput, match="the draft has expired"):
            await bank.sign(late)
        assert (await bank.submit(late.sign(BANK_KEY))).reason is Reason.EXPIRED
