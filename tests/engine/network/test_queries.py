"""What a question costs is said before it is answered: a node puts heavy ones aside and goes on with its work."""

from types import SimpleNamespace
from typing import Any

import pytest

from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table
from p2pledger.engine.network.queries import answer, prepare_heavy_answer
from p2pledger.market.application import MARKET
from p2pledger.primitives.chain.messages import Query
from p2pledger.primitives.chain.versions import FIRST_RULES
from tests.market.market_world import founded
from tests.market.small_market import key

ROWS = 2_000


@pytest.mark.parametrize("table", [Table.DUE, Table.BENEFICIARIES, Table.OWNERS, Table.INSTRUCTIONS, Table.PAYMENTS])
def test_a_view_costs_more_where_there_is_more_to_read(table: Table) -> None:
    world = founded()

    def cost_us() -> int:
        node: Any = SimpleNamespace(
            final_height=world.height,
            final_version=world.version,
            final_outcome=SimpleNamespace(state_root=world.version.root()),
            final_block=SimpleNamespace(header=SimpleNamespace(time_ms=world.now_ms)),
            genesis=world.genesis,
            keypair=key("csdc"),
            next_rules_version=FIRST_RULES,
            give_way=lambda: None,
            application=MARKET,
        )
        _, cost = prepare_heavy_answer(Query(1, "view", ("tasks", (bytes(32),))), node, key("alice").public_key)
        return cost

    before = cost_us()
    with world.version.branch() as branch:
        for number in range(ROWS):
            branch.put(table, number.to_bytes(KEY_WIDTHS[table], "big"), b"\x91\x01")
        world.version = branch.commit()
    assert cost_us() == before + ROWS


def test_a_row_is_proved_while_the_next_block_is_final_and_not_executed_yet() -> None:
    """The node knows a newer finalisation than that of the state which it can show."""
    world = founded()
    node: Any = SimpleNamespace(
        certified=(SimpleNamespace(version=world.version), 4),
        newest_finalisation=SimpleNamespace(block=b"6" * 32, encode=lambda: b"of height 6"),
        final_block=SimpleNamespace(id=b"5" * 32, encode=lambda: b"block 5"),
        final_height=5,
        archive=SimpleNamespace(finalisation=lambda height: {5: b"of height 5"}.get(height)),
        final_version=world.version,
        genesis=world.genesis,
        keypair=key("csdc"),
        application=MARKET,
    )
    [(place, row)] = world.version.scan(Table.REGISTERS, limit=1)
    query = Query(1, "row", (int(Table.REGISTERS), place))
    status: Any = None
    code, (height, value, _, block, finalisation) = (found := answer(query, node, status)).code, found.result
    assert (code, height, value, block, finalisation) == ("", 4, row, b"block 5", b"of height 5")
    node.archive = SimpleNamespace(finalisation=lambda height: None)
    assert answer(query, node, status).code == "not_ready"
