"""An omitted term is refused where its default would cost somebody money."""

from types import SimpleNamespace

import pytest
import trio

from p2pledger import Keypair, sync
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.schema.salts import public_salt_of
from p2pledger.services.rscoin.party import key_named

pytestmark = pytest.mark.slow
BOND, CASH, EURO = "CND100000017@CSDC", "CNY@ICBC", "EUR@ICBC"
BOOK = {
    "venue": "VENUE-A",
    "symbol": "BOND",
    "security": BOND,
    "money": CASH,
    "tick": "0.01",
    "lot": 100,
    "timetable": "",
}


@pytest.fixture
def cluster():
    with sync.Cluster(3, seed=7, processes=False, index=False) as running:
        running.ledger().market.set_venue(by="CSDC", asset=BOND, venue="VENUE-A", on=True).check()
        yield running


def test_a_market_sale_does_not_take_any_price(cluster, p2pledger):
    ledger = cluster.ledger()
    ledger.market.set_book(**BOOK).check()
    ledger.buy("broker-2", "BOND@VENUE-A", 100, price="0.01").check()
    before = ledger.holdings("broker-1")[BOND]
    with pytest.raises(InvalidInput, match="a market sale needs a price"):
        ledger.sell("broker-1", "BOND@VENUE-A", 100, market=True)
    refused = p2pledger("book", "sell", "broker-1", "BOND", 100, "--market", "-d", cluster.directory)
    assert (refused.code, "lowest price" in refused.talk) == (2, True)
    assert ledger.holdings("broker-1")[BOND] == before

    ledger.market.set_book(venue="VENUE-A", symbol="BOND", reference_price="100", price_limit="10%").check()
    ledger.buy("broker-2", "BOND@VENUE-A", 100, price="99").check()
    ledger.sell("broker-1", "BOND@VENUE-A", 100, market=True).check()
    assert ledger.holdings("broker-1")[BOND] == before - 100


def test_a_bonds_book_states_whether_it_quotes_in_percent(cluster, p2pledger, tmp_path):
    market = cluster.ledger().market
    market.set_face_value(by="CSDC", asset=BOND, face_value="1").check()
    with pytest.raises(InvalidInput, match="quoted_per is missing"):
        market.set_book(**BOOK)
    venues = tmp_path / "venues.toml"
    venues.write_text(f'[venues.VENUE-A.books.BOND]\nsecurity = "{BOND}"\nmoney = "{CASH}"\ntick = 0.01\nlot = 100\n')
    refused = p2pledger("market", "venue", "apply", venues, "-d", cluster.directory)
    assert (refused.code, "quoted_per is missing" in refused.talk + refused.data) == (2, True)

    market.set_book(**BOOK, quoted_per=100).check()
    market.set_book(venue="VENUE-A", symbol="BOND", members_only=True).check()


def test_a_face_value_after_the_listing_puts_the_books_prices_in_doubt(cluster, p2pledger, tmp_path):
    market, home = cluster.ledger().market, ("-d", cluster.directory)
    market.set_book(**BOOK).check()
    with pytest.raises(InvalidInput, match="the book BOND quotes one unit"):
        market.set_face_value(by="CSDC", asset=BOND, face_value="1")
    name = next(line.name for line in cluster.ledger().client.assets().lines if line.asset == asset_id(BOND))
    (file := tmp_path / "instruments.csv").write_text(
        f'instrument,register,name,face_value\n{BOND.replace("@", ",")},"{name}",1\n'
    )
    refused = p2pledger("import", file, *home)
    assert (refused.code, "quotes one unit" in refused.talk + refused.data) == (2, True)
    command = "asset", "set-face-value", "--by", "CSDC", "--asset", BOND, "--face-value", 1, "--simulate", *home
    assert [p2pledger(*command, *more).code for more in ((), ("--accept-risk", "percent-price"))] == [2, 0]

    market.set_face_value(by="CSDC", asset=BOND, face_value="100").check()
    market.set_book(venue="VENUE-A", symbol="BOND", reference_price="995").check()
    market.set_face_value(by="CSDC", asset=BOND, face_value="1000").check()  # The book's price is that of a unit.


def test_a_repo_agreement_in_euros_states_its_day_count(cluster):
    ledger = cluster.ledger()
    ledger.market.define(asset=EURO, kind="money", decimals=2, issuer="ICBC", name="Euro").check()
    terms = {"by": "broker-1", "other": "broker-2", "eligible": f"{BOND},2%", "publishers": "CSDC"}
    assert ledger.operation("agree_repo_terms", **terms, money=CASH).year_days == 365
    with pytest.raises(InvalidInput, match="year_days is missing"):
        ledger.market.agree_repo_terms(**terms, money=EURO)
    ledger.market.agree_repo_terms(**terms, money=EURO, year_days=360).check()
    assert ledger.operation("agree_repo_terms", **terms, money=EURO, grace_days=2).year_days == 360


def test_a_repeated_partial_freeze_is_the_same_order(cluster):
    freeze = {"authority": "CCDC", "approver": "CSDC", "power": "partial_freeze", "party": "broker-1", "asset": BOND}
    first, repeat, other = (
        cluster.ledger().operation("order", **freeze, quantity=100, document=digit * 64) for digit in "112"
    )
    assert public_salt_of(first) == public_salt_of(repeat) != public_salt_of(other)  # The ledger compares these.


def test_notes_are_paid_only_to_a_key_with_its_check_digits():
    payee, unused = Keypair.from_seed(bytes(32)), SimpleNamespace()
    assert trio.run(key_named, unused, unused, f"key:{payee.checked_public_key}") == payee.public_key
    for text in (payee.public_key.hex(), "f" + payee.checked_public_key[1:]):
        with pytest.raises(InvalidInput) as refused:
            trio.run(key_named, unused, unused, f"key:{text}")
        assert refused.value.code == "bad_key"
