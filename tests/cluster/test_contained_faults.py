"""Four node processes, two with each core, meet a fault in a rule and in a scheduled task, and keep one state root."""

import os
from datetime import UTC, datetime, timedelta

import pytest

from p2pledger import Cluster, core
from p2pledger.engine import system
from p2pledger.primitives.reasons import Reason
from tests.polling import await_until

NODES = ("compiled-1", "compiled-2", "reference-1", "reference-2")
CASH = "CNY@ICBC"

INJECTION = """
import os, sys

if "p2pledger.server" in sys.orig_argv:
    directory = sys.orig_argv[sys.orig_argv.index("p2pledger.server") + 1]
    os.environ["P2PLEDGER_CORE"] = os.path.basename(directory).split("-")[0]

    from p2pledger.market import agenda
    from p2pledger.market.catalogue import RULES
    from p2pledger.market.holdings.due import DueKind
    from p2pledger.primitives.market.escrow import ReturnEscrow

    rule, expire = type(RULES[ReturnEscrow]), agenda.HANDLERS[DueKind.ESCROW_EXPIRY]
    execute = rule.execute

    def faulty_rule(*arguments):
        execute(*arguments)
        raise KeyError(f"injected into a rule of {{directory}}")

    def faulty_task(books, place, reference):
        cost = expire(books, place, reference)
        if place.time_ms < {healed_ms}:
            raise ValueError(f"injected into a task of {{directory}}")
        return cost

    rule.execute = faulty_rule
    agenda.HANDLERS = {{**agenda.HANDLERS, DueKind.ESCROW_EXPIRY: faulty_task}}
"""


@pytest.mark.slow
@pytest.mark.skipif(not core.compiled, reason="needs both cores")
async def test_injected_faults_leave_all_nodes_running_with_one_root(tmp_path, monkeypatch):
    now = datetime.now(UTC)
    healed_ms = int((now + timedelta(days=3)).timestamp() * 1_000)
    (tmp_path / "sitecustomize.py").write_text(INJECTION.format(healed_ms=healed_ms))
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join(filter(None, (str(tmp_path), os.environ.get("PYTHONPATH")))))
    monkeypatch.setattr(system, "is_fork_safe", lambda: False)  # Each node chooses its core before it imports it.
    async with Cluster(NODES, seed=7, ready_within_s=180) as cluster:
        ledger = await cluster.ledger("broker-1")
        party = (await ledger.names()).accounts["broker-1"]
        before = (await ledger.holdings("broker-1"))[CASH]

        async def parked():
            return (await ledger.client.parked_tasks(party)).statement.lines

        async def statuses():
            found = []
            for name in NODES:
                async with cluster.connect(node=name) as client:
                    found.append(await client.status())
            return found if len({(each.state_height, each.state_root) for each in found}) == 1 else None

        expires = (now + timedelta(days=1)).strftime("%Y-%m-%dT%H:%M:%SZ")
        terms = {"account": "broker-1", "asset": CASH, "amount": 50, "beneficiary": "broker-2", "salt": "ab" * 16}
        terms |= {"after_height": 10**9, "expires_ms": expires}
        escrow = (await ledger.operation("open_escrow", **terms)).id
        (await ledger.do("open_escrow", **terms)).check()
        assert (await ledger.do("return_escrow", escrow=escrow.hex(), by="broker-2")).reason is Reason.INTERNAL_FAULT

        cluster.advance(timedelta(days=2))
        [line] = await await_until(parked, timeout_s=180, interval_s=0.1)
        assert (line.kind, line.reference) == ("escrow_expiry", escrow)
        agreed = await await_until(statuses, timeout_s=180, interval_s=0.1)
        assert ["reference" in each.core for each in agreed] == [False, False, True, True]

        cluster.advance(timedelta(days=2))
        (await ledger.do("retry_task", by="broker-1", task=line.task.hex())).check()
        (await ledger.transfer("broker-3", "broker-4", CASH, 1)).check()
        assert not await parked()
        (await ledger.transfer("broker-1", "broker-2", CASH, before)).check()
        await await_until(statuses, timeout_s=180, interval_s=0.1)
        for name in NODES:
            log = cluster.log_path(name).read_text()
            assert cluster.node(name).is_running
            for expected in ("fault_contained", "in faulty_rule", "injected into a rule", "injected into a task"):
                assert expected in log
