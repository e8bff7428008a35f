"""Writes the directory of a validator with many investors and retained trades, for the benchmarks of a large state.

The ledger executes one investor's registration and one settled two-sided trade. Their rows are then copied under
evenly spread identifiers, straight into a snapshot. The copied trades have no entries in the state's indexes.
"""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import blake2s
from pathlib import Path

from p2pledger import core
from p2pledger.client.access.keyfiles import development_keypair
from p2pledger.engine.directory.config import SNAPSHOTS_FOLDER, ServerConfig, write_node_directory
from p2pledger.engine.ledger.snapshot import export_chunks
from p2pledger.engine.ledger.tables import Asset, Table
from p2pledger.engine.server.state_store import StateStore
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.engine.storage.store import Store
from p2pledger.lab.sandbox import Sandbox
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.oversight.verification.offline_chain import FullBlock
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.records import BlockRecord, FinalRecord, ReceiptsRecord
from p2pledger.primitives.chain.transactions import Issue, Open
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.calendars import Lateness, SetCalendar
from p2pledger.primitives.market.instructions import Instruct, Leg, Origin, own_reference_salt
from p2pledger.primitives.market.parties import RegisterParty, RoleNumber
from p2pledger.primitives.names import asset_id, opened_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS, NO_OFFSET

BROKERS = ("even", "odd")
"""Each holds the keys of half the investors."""
ASSETS = ("EUR@BANK", "DE0001102580@CSD")
CASH, BOND = map(asset_id, ASSETS)
UNITS, _COPIES_PER_COMMIT = 10**10, 10_000


def new_chain() -> Sandbox:
    return Sandbox(BROKERS, dict.fromkeys(ASSETS, 1))


def identifier(number: int, count: int) -> bytes:
    """Return one of ``count`` identifiers, which ascend with their numbers."""
    return ((number << 256 | int.from_bytes(blake2s(number.to_bytes(8)).digest())) // count).to_bytes(32)


def instructions(seller: bytes, buyer: bytes, day: int, salt: bytes) -> list[Operation]:
    terms = salt[:8].hex(), day, day, "", 0, 2, (Leg(seller, buyer, BOND, 100), Leg(buyer, seller, CASH, 100_000))
    return [Instruct(by, salt, Origin.PARTY, other, *terms) for by, other in ((seller, buyer), (buyer, seller))]


def own_sides(seller: bytes, buyer: bytes, day: int, reference: str) -> list[Instruct]:
    """Return two sides that have no common reference, and so match by their terms. They settle in real time."""
    terms = "", day, day, "RT", 0, 2, (Leg(seller, buyer, BOND, 100), Leg(buyer, seller, CASH, 100_000)), reference
    salt = own_reference_salt(reference)
    return [Instruct(by, salt, Origin.PARTY, other, *terms) for by, other in ((seller, buyer), (buyer, seller))]


def execute_and_list_rows(
    chain: Sandbox, operations: Sequence[Operation], *signers: str
) -> list[tuple[Table, bytes, bytes]]:
    """Execute a transaction of the issuer, and the tasks that it schedules. Return the new rows of business."""
    before = chain.state
    assert not (refused := chain.execute(chain.build([chain.sign(operations, "issuer", *signers)])).refused()), refused
    while (due_ms := next_due_ms(chain.state)) is not None:
        chain.execute(chain.build(time_ms=max(due_ms, chain.time_ms + 1)))
    tables = (table for table in Table if table not in (Table.REPLAY, Table.SHARED))
    return [(table, key, new) for table in tables for key, old, new in chain.state.changes(before, table) if not old]


def _copy_pairs(
    version: core.Version, rows: Sequence[tuple[Table, bytes, bytes]], pair: Sequence[bytes], count: int
) -> core.Version:
    """Copy the rows of a pair of records, until there are ``count`` records."""

    def template(data: bytes) -> bytes:
        parts = (part.split(pair[1]) for part in data.split(pair[0]))
        return b"%(0)b".join(b"%(1)b".join(each.replace(b"%", b"%%") for each in part) for part in parts)

    templates = [
        (table, template(pair[pair[1] in value] if table is Table.LOOKALIKES else key), template(value))
        for table, key, value in rows
    ]
    for first in range(0, count, _COPIES_PER_COMMIT):
        branch = version.branch()
        for number in range(first, min(count, first + _COPIES_PER_COMMIT), 2):
            names = {b"0": identifier(number, count), b"1": identifier(number + 1, count)}
            for table, key, value in templates:
                branch.put(table, key % names, value % names)
        branch.pack_trades(version)
        version = branch.commit()
    return version


def add_to_issues(branch: core.Branch, units: int) -> None:
    """Count the units of copied holdings as issued, in both assets."""
    for asset in CASH, BOND:
        row = Asset.decode(branch.get(Table.ASSETS, asset))
        branch.put(Table.ASSETS, asset, replace(row, issued=row.issued + units).encode())


def write_market(directory: Path, investors: int, trades: int) -> None:
    """Write a node that starts from the market's snapshot. ``investors`` must be even."""
    chain, accounts, rows = new_chain(), [], []
    issuer = chain.account("issuer")
    for number, broker in enumerate(BROKERS):
        policy = Policy.of(chain.keypair(broker).public_key)
        accounts.append(account := opened_account_id(issuer, bytes(16), policy.values()))
        party = RegisterParty(issuer, account, f"Investor {10**7 + number}", "", "CN", (RoleNumber.INVESTOR,))
        for operation in Open(issuer, bytes(16), policy), party, *(Issue(one, account, UNITS) for one in (CASH, BOND)):
            rows += execute_and_list_rows(chain, [operation], *BROKERS)
    trade_rows = execute_and_list_rows(chain, instructions(*accounts, chain.time_ms // DAY_MS, bytes(16)), *BROKERS)
    execute_and_list_rows(
        chain, [SetCalendar(issuer, "RT", NO_OFFSET, (), (), 0, 1_440, 0, Lateness.MOVE, real_time=True)], *BROKERS
    )
    chain.execute(last := chain.build())
    with StateStore().adopt(chain.state).branch() as branch:
        add_to_issues(branch, investors * UNITS)
        version = _copy_pairs(branch.commit(), rows, accounts, investors)
    sides = [key for table, key, _ in trade_rows if table is Table.INSTRUCTIONS]
    write_node(directory, chain, last, _copy_pairs(version, trade_rows, sides, 2 * trades))


def write_node(directory: Path, chain: Sandbox, last: FullBlock, version: core.Version) -> None:
    """Write the chain's validator, with a snapshot that gives ``version`` as the state after the last block."""
    genesis = chain.genesis
    block, keypair, network = Block.decode(last.block), development_keypair(0, "node", "issuer"), genesis.network_id
    write_node_directory(ServerConfig(directory, "issuer"), genesis, keypair, never_voted=False)
    snapshots = Snapshots(directory / SNAPSHOTS_FOLDER, network_id=network)
    snapshots.write(block.height, block.id, version.root(), export_chunks(version))
    with Store.open(directory, network_id=network, node_key=keypair.public_key, name="issuer", fresh=True) as store:
        stored = BlockRecord(block.id, block.height, block.header.view, block.header.parent, last.block)
        final = FinalRecord(block.height, block.id), ReceiptsRecord(block.height, block.id, b"")
        store.begin_at_snapshot(block.height, [stored, *final])
