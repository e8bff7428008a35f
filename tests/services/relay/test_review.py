import pytest

from p2pledger.primitives.market.cross_ledger import CrossLeg, CrossTerms, LedgerPart
from p2pledger.primitives.notation.values import Names
from p2pledger.services.relay.review import risks

A, B, SELLER, BUYER, TWIN = (bytes([each]) * 32 for each in range(5))
SELLERS_NAMES = Names({"Seller": SELLER, "Buyer": BUYER, "SeIler": TWIN}, keys={"Seller": bytes(32)})


@pytest.mark.parametrize(
    ("payee", "refusers", "connected", "expected"),
    [
        (SELLER, (), (A, B), []),
        (TWIN, (SELLER,), (A, B), ["receives anything"]),
        (TWIN, (), (A, B), ["receives anything", "cannot refuse on b"]),
        (SELLER, (), (A,), ["a connection to both", "receives anything on the ledgers that you are connected to"]),
        (TWIN, (), (B,), []),
    ],
)
def test_a_seller_is_warned_of_terms_that_pay_somebody_else(payee, refusers, connected, expected):
    delivery = LedgerPart(A, (CrossLeg(SELLER, BUYER, bytes(16), 5),))
    payment = LedgerPart(B, (CrossLeg(BUYER, payee, bytes(16), 500),), refusers=refusers)
    terms = CrossTerms(bytes(16), 1, (delivery, payment))
    found = risks(terms, {A: "a", B: "b"}, dict.fromkeys(connected, SELLERS_NAMES))
    assert len(found) == len(expected)
    assert all(words in each for words, each in zip(expected, found, strict=True))
