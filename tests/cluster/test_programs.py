"""Programs on a real cluster: hostile ones end in receipts, a wake-up runs alone, and the index has every run."""

import pytest

from p2pledger.client.access.consortium import MemberPlan
from p2pledger.cluster.local import Cluster
from p2pledger.engine.ledger.proofs import verify
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.market.programs import Allowance, CallProgram, DeployProgram
from p2pledger.primitives.names import asset_id, genesis_account_id
from p2pledger.primitives.responses.programs import ProgramRuns, ProgramStorage, ProgramTrace
from tests.cluster.nodes import PROCESSES
from tests.market.features.programs import assembly as asm
from tests.market.features.programs.sample_programs import HOSTILE
from tests.polling import await_until

CASH, DEPLOYER, CALLER = asset_id("CNY@ICBC"), genesis_account_id("broker-1"), genesis_account_id("broker-2")
REGULATORS = [MemberPlan(name, ("regulator",)) for name in ("CSRC", "court")]
FAILING = ("endless loop", "huge memory", "depth", "stack of 1,025")


@pytest.mark.slow
async def test_four_nodes_agree_on_programs_and_the_index_traces_them():
    async with Cluster(4, seed=7, index=True, members=REGULATORS, processes=PROCESSES) as cluster:
        client, people = await cluster.client("broker-1"), cluster.consortium

        async def send(operation):
            name = "broker-1" if operation.by == DEPLOYER else "broker-2"
            return await client.transact([operation], operation.by, [people.keypair(name)])

        async def deploy(number, **bodies):
            operation = DeployProgram(DEPLOYER, bytes([number] * 16), "Test", asm.creation(asm.functions(**bodies)))
            (await send(operation)).check()
            return operation.id

        bell = await deploy(0, ring=f"{asm.COUNT} 0 SLOAD 0 0 LOG1")
        program = await deploy(
            1,
            fund=f"{asm.take(CASH, 500)} {asm.wake_at('TIMESTAMP 3600 ADD')}",
            wake=f"{asm.pay(CASH, CALLER, 200)} {asm.invoke(bell, 'ring()')}",
            reenter=f"{asm.pay(CASH, CALLER, 200)} {asm.invoke('ADDRESS', 'reenter()')}",
            **{f"f{at}": HOSTILE[name][0].replace("again", f"again{at}") for at, name in enumerate(FAILING)},
            go=asm.invoke("ADDRESS", "f2()"),
        )
        fund = CallProgram(CALLER, program, asm.data_of("fund"), allowances=(Allowance(CASH, 500),))
        (await send(fund)).check()
        names = ["f0", "f1", "f2", "f3", "reenter"]
        failures = [await send(CallProgram(CALLER, program, asm.data_of(name), 200_000)) for name in names]
        reasons = [*(HOSTILE[name][1] for name in FAILING), "program_reverted"]
        assert [each.reason.title for each in failures] == reasons
        regulators = [each.name for each in REGULATORS]
        freeze = Order(*map(genesis_account_id, regulators), bytes(16), Power.FREEZE, account=CALLER, asset=CASH)
        (await client.transact([freeze], freeze.authority, map(people.keypair, regulators))).check()
        assert (await send(fund)).rule.startswith("order_stops: ")
        lost = DeployProgram(DEPLOYER, bytes([2] * 16), "Lost", asm.creation("0 0 REVERT"), 500_000)
        both = [lost, CallProgram(DEPLOYER, lost.id)]
        assert (await client.transact(both, DEPLOYER, [people.keypair("broker-1")])).reason.title == "program_reverted"
        await cluster.fast_forward("2h")  # The wake-up pays the frozen account.

        [slot] = (await client.view(ProgramStorage, "program_storage", bell, b"")).statement.lines
        proved = await client.proofs([(Table.PROGRAMS, slot.key)])
        root = Block.decode(proved.block).header.parent_state_root
        assert verify(root, proved.proofs[0])[2].endswith(asm.word(1))
        for node in cluster.nodes:
            other = await cluster.client(node=node)
            await await_until(other.final_height, lambda height: height > proved.height, interval_s=0.02)
            assert Block.decode((await other.block(proved.height + 1)).block).header.parent_state_root == root

        async with client.at(proved.height) as past:

            async def runs(*arguments):
                return (await past.view(ProgramRuns, "program_runs", *arguments)).statement

            lines = (await runs(program, b"", False, 100, b"")).lines
            assert [line.run.kind for line in lines] == ["deploy", *["call"] * 7, "wake_up"]
            newest = await runs(program, b"", True, 3, b"")
            assert (*newest.lines, *(await runs(program, b"", True, 100, newest.next)).lines) == lines[::-1]
            oldest = await runs(program, CALLER, False, 2, b"")
            assert (*oldest.lines, *(await runs(program, CALLER, False, 100, oldest.next)).lines) == lines[1:-1]
            [event] = (await runs(bell, b"", True, 1, b"")).lines[0].run.events
            assert (event.program, event.topics) == (bell, (asm.word(1),))
            found = await past.view(ProgramRuns, "transaction_runs", lines[6].transaction)
            assert (found.statement.lines, lines[6].run.failure) == (lines[6:7], "insufficient_free")
            for line in (lines[0], lines[1], lines[3], lines[6], lines[8]):
                trace = await past.view(ProgramTrace, "past_program_trace", program, line.height, line.number, 0)
                assert (trace.statement.steps[-1].pc, trace.statement.next) == (line.run.pc, 0)
            [line] = (await runs(lost.id, b"", True, 1, b"")).lines
            with pytest.raises(RequestFailed, match="deployed in the same failed transaction"):
                await past.view(ProgramTrace, "past_program_trace", lost.id, line.height, line.number, 0)
            with pytest.raises(RequestFailed, match="has no run 9"):
                await past.view(ProgramTrace, "past_program_trace", program, lines[1].height, 9, 0)
