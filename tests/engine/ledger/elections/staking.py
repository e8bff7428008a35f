"""A proof-of-stake ledger, and its stakes."""

from dataclasses import replace

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.elections.stake_total import check_total, stake_total
from p2pledger.market.execution.transition import simulate
from p2pledger.primitives.chain import transactions as tx
from p2pledger.primitives.chain.genesis import Stake
from p2pledger.primitives.names import stake_id
from tests.engine.ledger.engines import PRODUCERS, Chain, network
from tests.market.small_market import account, key

ALICE, PRODUCER = account("alice"), key(PRODUCERS[0]).public_key


def founded(*amounts, engine="pos", rules_version=5):
    """Return a chain whose only stakes are Alice's, and their withdrawals."""
    genesis = replace(network(engine), stakes=tuple(Stake(ALICE, amount, PRODUCER) for amount in amounts))
    withdrawals = [tx.Unstake(ALICE, stake_id(ALICE, n.to_bytes(16, "big"))) for n in range(len(amounts))]
    return Chain(genesis, rules_version=rules_version), withdrawals


def send(chain, *operations):
    receipts = chain.block(*(chain.signed(one, "alice") for one in operations), at=chain.header(producer=PRODUCER))
    assert check_total(chain.version) == []
    return [each.reason.title for each in receipts]


def stake(amount, number=0, behind=PRODUCER):
    return tx.Stake(ALICE, amount, bytes([number + 1]) * 16, behind)


def total(chain):
    return stake_total(Books(chain.version))


def predicted_and_executed(chain, operation):
    signed, header = chain.signed(operation, "alice"), chain.header(producer=PRODUCER)
    context = {"height": header.height, "time_ms": header.time_ms, "rules_version": chain.rules_version}
    predicted = simulate(chain.version, signed, spec=chain.spec, **context).receipt
    (executed,) = chain.block(signed, at=header)
    return predicted.reason.title, executed.reason.title
