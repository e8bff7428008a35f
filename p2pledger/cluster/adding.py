"""Adds a node to a running cluster, by the votes that a real network would hold.

1. Its keys are stored, outside the cluster (``added_nodes.py``).
2. A first proposal admits the member, and its node as a reader.
3. The node enters the cluster, starts and catches up. An observer is complete now.
4. A second proposal gives a validator its seat, which begins two epochs later.

The seat comes last, since a small network needs a new validator for its quorum. Each step checks the files and the
ledger to see whether it is already done, so an interrupted addition can be repeated.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, replace
from math import inf
from typing import Final

import trio

from p2pledger.client.access.added_nodes import AddedNode, inactive_node_directory
from p2pledger.client.access.consortium import MAX_VALIDATORS, node_directory
from p2pledger.client.access.key_folders import load_keys
from p2pledger.client.access.keyfiles import KeyFile, development_keypair, key_path
from p2pledger.client.access.node_selection import health_of
from p2pledger.client.access.remote import TableReader, table_rows
from p2pledger.client.api.client import Client
from p2pledger.client.api.ledger import Ledger
from p2pledger.client.api.outcomes import Refused
from p2pledger.cluster.node import Node, NodeFailed
from p2pledger.cluster.nodes import Nodes
from p2pledger.cluster.snapshots import clear_store
from p2pledger.cluster.voting import open_voters
from p2pledger.engine.directory.applications import copy_installed
from p2pledger.engine.directory.config import KEY_FILE, ServerConfig, load_keypair, write_keypair, write_node_directory
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Native, Table, ValidatorsRow
from p2pledger.engine.rpc.connection import RequestFailed, TimedOut
from p2pledger.engine.server.disk_usage import usage_of
from p2pledger.engine.storage.files import sync_directory
from p2pledger.market.conditions.membership import ReaderRow
from p2pledger.primitives.chain.transactions import Pay
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.changes import AdmitMember, AdmitReader, Change, SeatValidator
from p2pledger.primitives.market.lookalikes import is_valid_name
from p2pledger.primitives.market.parties import RoleNumber
from p2pledger.primitives.names import genesis_account_id, suggest_name

_POLL_S: Final = 0.1
_REPORT_EVERY_S: Final = 3.0
_MONEY_DIVISOR: Final = 100
"""A new member receives the proposer's native money divided by this number, to pay its fees."""


@dataclass(slots=True)
class Addition:
    """Adds one node. ``connect`` opens a session with a node's own key, and ``follow`` watches a started node."""

    nodes: Nodes
    connect: Callable[[str], AbstractAsyncContextManager[Client]]
    follow: Callable[[Node], None]
    name: str
    is_observer: bool
    roles: Sequence[str]
    on_progress: Callable[[str], object] | None
    from_snapshot: bool = False
    _step: str = "waiting for a restart, a snapshot or a restore"

    async def run(self, timeout_s: float) -> None:
        """Admit and start the node, and seat it unless it is an observer. Raises TimedOut after ``timeout_s``."""
        nodes = self.nodes
        roles = _role_numbers(self.roles or ("venue",))
        with trio.move_on_after(timeout_s):
            while nodes.adding.locked():  # Often the same addition, whose command was interrupted.
                if nodes.adding_step not in ("", self._step):
                    self._report(nodes.adding_step)
                await trio.sleep(_POLL_S)
            async with nodes.adding:
                nodes.adding_step = ""
                async with nodes.changing:  # A restore has to end first. Later ones see the other lock.
                    self._check()
                if self.name not in nodes.added:
                    await self._admit(roles)
                    await self._enter()
                elif self.roles:
                    async with open_voters(self.nodes, self.connect) as (ledger, _):
                        self._check_roles(await _roles_of(ledger.client, self.name) or ())
                await self._start()
                if not self.is_observer:
                    await self._seat()
                    await self._wait_until_voting()
            return
        what = f"{self.name} was not added within {timeout_s:g} s"
        raise TimedOut(what, why=f"the last step was: {self._step}", hint="Repeat the command to continue")

    def _report(self, step: str) -> None:
        self._step = self.nodes.adding_step = step
        if self.on_progress is not None:
            self.on_progress(step)

    def _check(self) -> None:
        nodes, name = self.nodes, self.name
        is_plain = is_valid_name(name) and name == name.strip() and not {"/", ","} & set(name)
        if not is_plain or not 0 < len(name.encode()) <= 64 or name.startswith("."):
            hint = "Use up to 64 bytes of printable characters, without a slash, a comma or a leading dot"
            raise InvalidInput(f"a node cannot be called {name[:80]!r}", hint=hint, code="bad_name")
        added = nodes.added.get(name)
        if name in nodes.names and (added is None or (self.is_observer and not added.is_observer)):
            raise _taken(name, "a founding validator" if added is None else "a validator")
        if added is None and len(nodes.names) >= MAX_VALIDATORS:
            raise InvalidInput(f"a cluster has at most {MAX_VALIDATORS} nodes", code="bad_validators")
        engine = nodes.consortium.genesis.engine
        if engine != "simplex" and not self.is_observer:
            why, hint = "only the simplex engine changes its validators by vote", "Add an observer instead"
            raise InvalidInput(f"no validator can be added under {engine}", why=why, hint=hint, code="wrong_engine")
        if nodes.faults.groups:
            hint = "First: p2pledger cluster fault heal"
            raise InvalidInput("no node can be added during a partition", hint=hint, code="partitioned")

    def _check_roles(self, present: Sequence[str]) -> None:
        if not set(self.roles) <= set(present):
            what = f"{self.name} is a member already, with the roles {', '.join(present) or 'none'}"
            raise InvalidInput(what, hint="Leave out the roles", code="usage")

    async def _admit(self, roles: tuple[RoleNumber, ...]) -> None:
        directory, name = self.nodes.directory, self.name
        spare = inactive_node_directory(directory, name)
        is_known = (spare / KEY_FILE).exists()
        node_key = load_keypair(spare) if is_known else self._new_key("node")
        reader = AdmitReader(name, node_key.public_key)
        async with open_voters(self.nodes, self.connect) as (ledger, voters):
            client = ledger.client
            self._report(f"voting on the admission of {name}")
            proposal = await voters.pending(reader)  # First: it may be enacted while the state is read.
            if not proposal and not await _is_admitted(client, reader):
                changes: list[Change] = [reader]
                member_key, key_file = load_keys(directory).get(name), None
                if (present := await _roles_of(client, name)) is None:
                    if member_key is None:
                        member_key, key_file = self._new_key("member"), key_path(directory / "keys", name)
                        KeyFile(name, member_key).save(key_file)
                    changes.insert(0, AdmitMember(name, member_key.public_key, roles))
                else:
                    self._check_roles(present)
                if not is_known:
                    spare.mkdir(mode=0o700, parents=True, exist_ok=True)
                    write_keypair(spare, node_key)
                try:
                    proposal = await voters.propose(f"Admit {name}", changes)
                except Refused as refusal:
                    if key_file is not None:
                        key_file.unlink()
                    if not is_known:
                        shutil.rmtree(spare)
                    raise _refused(f"the ledger refuses to admit {name}", refusal) from None
            if proposal:
                await voters.enact(proposal)
            self._check_roles(await _roles_of(client, name) or ())  # An earlier call may have proposed others.
            await _fund(ledger, genesis_account_id(voters.proposer), genesis_account_id(name))

    def _new_key(self, purpose: str) -> Keypair:
        seed = self.nodes.consortium.seed
        return Keypair.from_seed(os.urandom(32)) if seed is None else development_keypair(seed, purpose, self.name)

    async def _enter(self) -> None:
        """Complete the node's folder, and move it into the cluster."""
        nodes, name = self.nodes, self.name
        spare, folder = inactive_node_directory(nodes.directory, name), node_directory(nodes.directory, name)
        sources = [node.directory for node in nodes if node.is_running]

        def fill() -> None:
            keypair = load_keypair(spare)
            clear_store(spare)
            from_snapshot = self.from_snapshot or any(usage_of(each).first_height > 1 for each in sources)
            config = ServerConfig(spare, name, from_snapshot=from_snapshot)
            # If the key has voted, a restore has undone those votes on all nodes.
            write_node_directory(config, nodes.consortium.genesis, keypair, never_voted=True)
            for node in nodes:
                copy_installed(node.directory, spare)
            AddedNode(keypair.public_key, self.is_observer).save(spare)

        await trio.to_thread.run_sync(fill)
        spare.rename(folder)
        nodes.gather_added()
        sync_directory(folder.parent)

    async def _start(self) -> None:
        nodes = self.nodes
        async with nodes.changing:
            node, added = nodes.named(self.name), nodes.added[self.name]
            if added.is_observer and not self.is_observer:
                replace(added, is_observer=False).save(node.directory)
                nodes.gather_added()
            if node.is_ready and (self.is_observer or node.votes):
                return
            self._report(f"starting {self.name}, which catches up with the ledger")
            await node.stop()
            try:
                await nodes.start([self.name], within_s=inf)
            except BaseException:
                with trio.CancelScope(shield=True):  # It may not have been told its peers.
                    await node.stop()
                    nodes.save_state()
                raise
            self.follow(node)
        if not node.is_ready:
            why, hint = nodes.waits_for(node), "Restart nodes or heal the network, and repeat the command"
            raise InvalidInput(f"{self.name} cannot catch up", why=why, hint=hint, code="no_quorum")

    async def _seat(self) -> None:
        node = self.nodes.named(self.name)
        if not node.votes:
            raise NodeFailed(f"{self.name} cannot vote", why="its vote log was lost", where=str(node.log))
        change = SeatValidator(self.name, node.key, 1)
        async with open_voters(self.nodes, self.connect) as (ledger, voters):
            proposal = await voters.pending(change)
            if not proposal and all(seat.key != node.key for seat in (await _last_seats(ledger.client))[1]):
                self._report(f"voting on a seat for {self.name}")
                try:
                    proposal = await voters.propose(f"Seat {self.name}", [change])
                except Refused as refusal:
                    raise _refused(f"the ledger refuses a seat for {self.name}", refusal) from None
            if proposal:
                await voters.enact(proposal)

    async def _wait_until_voting(self) -> None:
        """Wait until the new validator votes. The validators make empty blocks until its epoch begins."""
        async with self.connect(self.name) as client:
            first_height, report_s = 0, 0.0
            while (health := await health_of(client)).state != "voting":
                if trio.current_time() >= report_s:
                    first_height, _ = await _last_seats(client)
                    if health.height < first_height:
                        self._report(f"height {health.height:,}: the seat of {self.name} begins at {first_height:,}")
                    elif first_height:
                        self._report(f"height {health.height:,}: {self.name} does not vote yet: {health.sentence}")
                    report_s = trio.current_time() + _REPORT_EVERY_S * bool(first_height)
                await trio.sleep(_POLL_S)


def _role_numbers(roles: Sequence[str]) -> tuple[RoleNumber, ...]:
    known = {role.name.lower(): role for role in RoleNumber if role}
    for role in roles:
        if role not in known:
            raise InvalidInput(f"there is no role {role[:80]!r}", hint=suggest_name(role, list(known)), code="usage")
    return tuple(sorted({known[role] for role in roles}))


def _taken(name: str, by: str) -> InvalidInput:
    return InvalidInput(f"{name} is the name of {by}", hint="Choose another name", code="name_taken")


def _refused(what: str, refusal: Refused) -> P2PLedgerError:
    return InvalidInput(what, why=": ".join(filter(None, (refusal.what, refusal.why))), code=refusal.code)


async def _last_seats(client: Client) -> tuple[int, tuple[Validator, ...]]:
    """Return the first height and the validators of the last scheduled validator set; height 0 for the genesis set."""
    rows = (await table_rows(client, (Table.VALIDATORS,)))[1][Table.VALIDATORS]
    epoch = int.from_bytes(max(rows), "big")
    first_height = epoch * client.genesis.parameters.epoch_blocks + 1 if epoch else 0
    return first_height, ValidatorsRow.decode(rows[max(rows)]).members


async def _is_admitted(client: Client, reader: AdmitReader) -> bool:
    """Return whether the node is already a reader.

    Raises InvalidInput ``name_taken`` if another key has its name, since a vote would replace that node.
    """
    books = Books(TableReader((await table_rows(client, (ReaderRow.table,)))[1]))
    keys = {key[1:33] for key, row in books.rows(ReaderRow) if row.name == reader.name}
    seated = {seat.key for seat in (await _last_seats(client))[1] if seat.name == reader.name}
    if (keys | seated) - {reader.key}:
        raise _taken(reader.name, "a node that the cluster does not run")
    return bool(keys)


async def _roles_of(client: Client, name: str) -> tuple[str, ...] | None:
    """Return a member's roles, or None if there is no such member."""
    try:
        return (await client.party(genesis_account_id(name))).roles
    except RequestFailed as error:
        if error.code != "unknown_account":
            raise
        return None


async def _fund(ledger: Ledger, source: bytes, target: bytes) -> None:
    """Pay a new member a hundredth of the proposer's native money for fees, unless it already has some."""

    async def balance(account: bytes) -> int:
        before = (int.from_bytes(account) - 1).to_bytes(32)
        rows = dict((await ledger.client.rows(Table.NATIVE, after=before, limit=1)).lines)
        return Native.decode(rows[account]).free if account in rows else 0

    if not await balance(target) and (amount := await balance(source) // _MONEY_DIVISOR):
        payment = [Pay(source, target, amount)]
        (await ledger.client.transact(payment, *await ledger.signing(payment), timeout_s=inf)).check()
