"""Reports which transactions bear a surcharge, and which run in Python."""

from dataclasses import replace

from p2pledger.market.execution import transition
from p2pledger.market.execution.surcharges import Surcharges
from p2pledger.primitives.chain.work import simple_flag_tables
from tests.market import market_world

AMPLE_WORK = 10**9


def watch_paths(monkeypatch, report):
    """Count work in each block of a ``World``, and call ``report(is_surcharged, in_python, receipt, operations)``."""
    charged, charge, terms, limits = {}, Surcharges.charge, transition.capacity_terms, transition.block_limits

    def recording(self, maker, transaction, receipt, size_bytes):
        before = self.spent
        charge(self, maker, transaction, receipt, size_bytes)
        charged[receipt.id, receipt.code] = self.spent > before, transaction.operations

    def execute(parent, batches, *, header, spec):
        outcome = transition.execute_block(parent, batches, header=header, spec=spec)
        charged.clear()
        transition.execute_block_in_python(parent, batches, header=header, spec=spec)
        marks = [mark for columns in batches for mark in columns.work(simple_flag_tables(header.protocol_version))]
        for index, (receipt, is_simple) in enumerate(zip(outcome.receipts(), marks, strict=True)):
            is_surcharged, operations = charged.get((receipt.id, receipt.code), (False, ()))
            if operations and (is_simple or is_surcharged):
                report(is_surcharged, index in outcome.told, receipt, operations)
        return outcome

    monkeypatch.setattr(Surcharges, "charge", recording)
    monkeypatch.setattr(transition, "capacity_terms", lambda state: replace(terms(state), block_work=AMPLE_WORK))
    monkeypatch.setattr(transition, "block_limits", lambda state: replace(limits(state), work=AMPLE_WORK))
    monkeypatch.setattr(market_world, "execute_block", execute)


def is_surcharged(monkeypatch, world, operation, signer, reason="ok"):
    """Execute one simple transaction, which must end with this reason. Exactly the surcharged ones run in Python."""
    reports = []
    with monkeypatch.context() as patch:
        watch_paths(patch, lambda *report: reports.append(report))
        world.block(world.signed(operation, signer))
    [(is_charged, is_in_python, receipt, _)] = reports
    assert (receipt.reason.title, is_in_python) == (reason, is_charged)
    return is_charged
