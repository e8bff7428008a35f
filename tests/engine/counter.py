"""An application that is no market: it counts transactions. ``python -m`` runs four nodes of it in a folder."""

import sys
from dataclasses import dataclass
from pathlib import Path

import trio

from p2pledger import core
from p2pledger.engine.application import NotEntitled, QueryEffort
from p2pledger.engine.ledger.genesis_rows import genesis_branch
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.transactions import Transfer
from tests.engine.server.small_node import BANK, CASH, connect, genesis_of, make_directory, running, signed

ROW = Table.SHARED, bytes(Table.SHARED.key_width)


def count_in(state):
    return int.from_bytes(state.get(*ROW), "big")


@dataclass
class Count:
    count: int

    def values(self):
        return (self.count,)


class Everything:
    reads_all = True
    refusal = NotEntitled

    def require_table(self, table):
        pass

    def require_proofs(self, proofs):
        pass


class Counter:
    urgent_operations = frozenset()
    query_kinds = ("count",)

    def genesis_state(self, genesis):
        branch = genesis_branch(genesis)
        branch.put(*ROW, bytes(8))
        return branch.commit()

    def execute(self, parent, batches, header, spec):
        ids = b"".join(batch.ids for batch in batches)
        count = len(ids) // 32
        with parent.branch() as branch:
            branch.put(*ROW, (count_in(parent) + count).to_bytes(8, "big"))
            version = branch.commit()
        codes = bytes(4 * count)
        return Outcome(version, ids, codes, version.root(), core.receipts_root(ids, codes))

    def runs_programs(self, batch):
        return False

    def execution_us(self, batch):
        return 1

    def next_task_ms(self, state):
        return None

    def gatekeeper(self, genesis, *, serves_parties):
        return lambda state, key, name, is_client: None

    def access_roots(self, state):
        return b"", b""

    def access(self, state, key, session, node_key, genesis):
        return Everything()

    def effort(self, query, state):
        return QueryEffort.HEAVY

    def prepare(self, query, state, access):
        version = state.final_version
        return lambda: Count(count_in(version)), 1


async def main(folder):
    """Send three transactions in each of two runs, so that the second replays the stored blocks."""
    genesis = genesis_of(4)
    configs = [make_directory(folder, genesis, index) for index in range(4)]
    for run in range(2):
        async with running(*configs, application=Counter()) as servers:
            async with connect(servers[0], genesis) as client:
                sent = dict(signed(genesis, 3 * run + each, Transfer(BANK, BANK, CASH, 1)) for each in range(3))
                assert (await client.submit(list(sent.values()))).codes == (0, 0, 0)
                height = max(outcome.check().height for outcome in (await client.wait_settled(list(sent), 30)).values())
                try:
                    await client.query("holdings", BANK)
                except RequestFailed as error:
                    print(error.code)
            for server in servers:
                async with connect(server, genesis) as client:
                    while await client.next_block(height) <= height:
                        pass
                    print(*await client.query("count"), end=" ")
            print()
    print([name for name in sys.modules if name.startswith("p2pledger.market")])


if __name__ == "__main__":
    trio.run(main, Path(sys.argv[1]))
