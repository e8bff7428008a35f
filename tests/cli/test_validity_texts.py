"""Commands print a transaction's validity as a time or a height, and only if they know it."""

from types import SimpleNamespace

import pytest

from p2pledger.cli.shared.sending import Ending, _naming_in_errors
from p2pledger.primitives.errors import P2PLedgerError

ID = bytes(32)
DEADLINE_MS = 1_799_305_860_000


@pytest.mark.parametrize(
    ("valid_until", "text"),
    [(0, ""), (10_006, "  valid until height 10,006"), (DEADLINE_MS, "  valid until 2027-01-07T07:11:00Z")],
)
def test_an_outcome_shows_a_known_validity(capsys, valid_until, text):
    Ending(ID, valid_until, 5, 0, 0, "").print_outcome()
    assert capsys.readouterr().out == f"final at height 5  {ID.hex()}{text}\n"


def test_a_timeout_says_how_long_the_transaction_may_settle():
    transaction = SimpleNamespace(id=ID, valid_until=DEADLINE_MS, once=None)
    with pytest.raises(P2PLedgerError) as caught, _naming_in_errors(transaction):
        raise P2PLedgerError("not final", code="timeout")
    assert caught.value.why == "the transaction is valid until 2027-01-07T07:11:00Z"
