"""Errors and results can cross a process boundary."""

import inspect
import pickle

import pytest

import p2pledger
from p2pledger import Outcome, P2PLedgerError, Refused, sync, track_transactions
from p2pledger.client.programs.values import Amount

PUBLIC = [getattr(p2pledger, name) for name in p2pledger.__all__]


def copied(value):
    return pickle.loads(pickle.dumps(value))


@pytest.mark.parametrize("kind", [each for each in PUBLIC if inspect.isclass(each) and issubclass(each, Exception)])
def test_every_public_error_keeps_its_type_and_details(kind):
    error = kind.__new__(kind)
    P2PLedgerError.__init__(error, "it failed", where="item 2", why="a reason", hint="Try again", code="narrow")
    error.add_note("a note")
    copy = copied(error)
    assert (type(copy), copy.args, str(copy), vars(copy)) == (kind, error.args, str(error), vars(error))


def test_a_refusal_keeps_its_outcome():
    outcome = Outcome(bytes(32), 4, 5, p2pledger.Reason.UNAUTHORISED, 0, open_until=9)
    assert copied(Refused(outcome)).outcome == outcome


def test_an_amount_from_a_program_keeps_its_asset():
    amount = Amount("7.50")
    amount.asset = "USD@ICBC"
    assert (str(copied(amount)), copied(amount).asset) == ("7.50", "USD@ICBC")


@pytest.mark.slow
def test_results_are_equal_after_pickling():
    payment = {"source": "broker-7", "target": "broker-8", "asset": "CNY@ICBC", "amount": "3.10"}
    with sync.Cluster(1, seed=2, index=True) as cluster, cluster.ledger("CSDC") as ledger:
        client, account = ledger.client, cluster.consortium.account("broker-7")
        with track_transactions() as tracked:
            outcome = ledger.do("transfer", **payment)
        assert copied(tracked)[0].outcome == outcome
        results = [outcome, ledger.holdings("broker-7"), ledger.names(), client.genesis, client.unfinished]
        results.append(ledger.operation("transfer", **payment))
        assert copied(draft := ledger.draft("transfer", **payment)).text() == draft.text()
        results += [client.status(), client.standing(), client.assets(), client.directory(), client.block(1)]
        results += [client.positions(account), client.party(account), client.obligations(account), ledger.books()]
        results += ledger.events("broker-7", until="now")
    for result in results:
        assert copied(result) == result
