"""Reaches a running cluster from outside the process that runs it: by its directory, with its members' keys."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress
from contextvars import copy_context
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import Final

import trio

from p2pledger.api.client import CannotConnect, Client, NodeRefused, Place
from p2pledger.api.ledger import all_decimals, all_names
from p2pledger.cluster.consortium import DEPOSITORIES, Consortium, node_directory, suggestion
from p2pledger.cluster.control import running_state
from p2pledger.cluster.directory import ClusterState, NodeState, is_institution, trouble_of
from p2pledger.cluster.institution import Institution
from p2pledger.cluster.node_selection import reach
from p2pledger.ledger.tables import Register, Table
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.names import account_named, as_known, asset_text
from p2pledger.primitives.notation.values import Names
from p2pledger.server.config import load_config

__all__ = ["Remote", "TableReader", "decimals_of", "heights_of", "issuer_of", "require_asset", "table_rows"]

HOST = "127.0.0.1"
_PAGE: Final = 1_000


class Remote:
    """A cluster that somebody else runs, or the network of an institution. Only a cluster has a ``state``.

    BadConfiguration if there is neither, InvalidInput if the cluster is not running.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.consortium = replace(Consortium.load(directory), parties=lambda: self.names.accounts)
        self.institution = Institution.load(directory) if is_institution(directory) else None
        if self.institution is None:
            self.state: ClusterState = running_state(directory)

    @cached_property
    def names(self) -> Names:
        """The resolver for all parties and nodes. A node is asked at its first use."""

        async def ask() -> Names:
            async with self.connect() as client:
                return self.with_own_node(await all_names(client))

        with ThreadPoolExecutor(1) as thread:  # The caller may be inside a Trio run.
            return thread.submit(copy_context().run, lambda: trio.run(ask)).result()

    def with_own_node(self, names: Names) -> Names:
        """Add the institution's own node, which needs no vote in a public network, and then has no name there."""
        if self.institution is None or not (card := self.institution.card).has_node:
            return names
        return replace(names, nodes={bytes.fromhex(card.node_key): card.name, **names.nodes})

    def payer(self, member: str) -> str:
        """Who pays. Commands default to the first member of a cluster; an institution without that key pays itself."""
        if self.institution is not None and member == DEPOSITORIES[0] and not self.if_here(member):
            return self.institution.card.name
        return member

    def if_here(self, member: str) -> str:
        """The member to ask as: this one if its key is here, else nobody in particular.

        A party that a sponsor registered is no member, so outside a public network its key opens no session.
        """
        consortium = self.consortium
        if (known := as_known(member, consortium.member_keys)) not in consortium.member_keys:
            return ""
        is_own = self.institution is not None and known == self.institution.card.name
        is_welcome = is_own or consortium.genesis.profile == "public"
        return member if is_welcome or consortium.account(known) == account_named(known) else ""

    def key_names(self) -> dict[bytes, str]:
        """Return the names of the keys that are here, by their accounts."""
        return {self.consortium.account(name): name for name in self.consortium.member_keys}

    def _nodes(self) -> tuple[NodeState, ...]:
        """As they are at the moment. They may all be gone and come back: whoever waits for an outcome waits on."""
        state = ClusterState.load(self.directory)
        return self.state.nodes if state is None else state.nodes

    @asynccontextmanager
    async def connect(self, member: str = "", node: str = "") -> AsyncIterator[Client]:
        """A client of ``member`` at ``node`` (the first that answers if empty).

        Who names no member asks as the operator of the node, with its key, and so reads everything. Where that key is
        not here, or the node is of an earlier version and refuses it, he asks as any member.
        """
        if self.institution is not None:
            own = self.institution.card.name  # To look up this name would need a connection in turn.
            consortium = (
                self.consortium if member else replace(self.consortium, parties=lambda: {own: account_named(own)})
            )
            async with reach(self.institution, consortium, member, node) as client:
                yield client
            return
        founders = {one.name for one in self.consortium.genesis.members}
        owner = member or min(self.consortium.member_keys, key=lambda name: name not in founders)
        keypair = self.consortium.keypair(owner)
        names = [state.name for state in self.state.nodes]
        if node and node not in names:
            raise InvalidInput(f"there is no node {node!r}", hint=suggestion(node, names), code="unknown_node")
        candidates = [state for state in self.state.nodes if state.is_alive and node in ("", state.name)]
        if not candidates:
            raise CannotConnect(
                f"node {node} is not running" if node else "no node is running",
                where=str(self.directory),
                why=trouble_of(state for state in self.state.nodes if node in ("", state.name)),
                hint=f"Start it again with: p2pledger cluster restart {node or names[0]}",
            )

        def places() -> list[Place]:
            keys = {} if key is keypair else operators
            return [
                Place(HOST, one.port, bytes.fromhex(one.key), keys.get(one.name))
                for one in self._nodes()
                if one.is_alive and one.port and node in ("", one.name)
            ]

        operators = {} if member else self.consortium.node_keys
        ways = [(state, operators[state.name]) for state in candidates if state.name in operators]
        ways += [(state, keypair) for state in candidates]
        failure: P2PLedgerError | None = None
        connected, given_up = False, set[str]()
        for candidate, key in ways:
            if candidate.name in given_up:
                continue
            try:
                async with Client.connect(
                    HOST,
                    candidate.port,
                    self.consortium.genesis,
                    key,
                    name=owner,
                    node_key=bytes.fromhex(candidate.key),
                    places=places,
                    trouble=lambda: trouble_of(self._nodes()),
                ) as client:
                    connected = True
                    yield client
                    return
            except (CannotConnect, NodeRefused) as error:  # a node that hangs is refused by us, for taking too long
                if connected:
                    raise
                failure = error
                if error.code != "own_key":
                    given_up.add(candidate.name)
            except P2PLedgerError as error:
                if node and (error.code == "no_index" or "node with an index" in str(error)):
                    self._name_index(error, node)
                raise
        assert failure is not None, "there is a way to each node"
        failure.why = trouble_of(self._nodes()) or failure.why
        raise failure

    def _name_index(self, error: P2PLedgerError, asked: str) -> None:
        """Add the nodes that keep an index to the error of a node that has none."""
        folders = {one.name: node_directory(self.directory, one.name) for one in self._nodes()}
        with suppress(P2PLedgerError):  # Another node's files may be unreadable.
            keepers = [name for name, folder in folders.items() if load_config(folder).index]
            if keepers and asked not in keepers:
                error.hint = f"Ask again with --node {' or --node '.join(keepers)}"


async def decimals_of(client: Client, assets: Iterable[bytes] | None) -> dict[bytes, int]:
    """asset -> its decimals; of all assets if None. InvalidInput, with a suggestion, for one that does not exist."""
    known = await all_decimals(client)
    if assets is None:
        return known
    return {asset: require_asset(known, asset) for asset in assets}


def require_asset(decimals: Mapping[bytes, int], asset: bytes) -> int:
    """The decimals of an asset. InvalidInput, with a suggestion, for one that does not exist."""
    if asset not in decimals:
        raise InvalidInput(
            f"there is no asset {asset_text(asset)}",
            hint=suggestion(asset_text(asset), [asset_text(other) for other in decimals]),
            code="unknown_asset",
        )
    return decimals[asset]


async def issuer_of(client: Client, asset: bytes) -> bytes | None:
    """The account that issues an asset; None if there is no such asset."""
    after = b""
    while lines := (await client.assets(after=after)).lines:
        for line in lines:
            if line.asset == asset:
                return line.issuer
        after = lines[-1].asset
    return None


async def keeper_of(client: Client, asset: bytes) -> bytes:
    """Return the account that keeps an asset's register. InvalidInput ``unknown_register``."""
    rows = (await table_rows(client, (Table.REGISTERS,)))[1][Table.REGISTERS]
    if asset[12:] not in rows:
        code, *known = (key.rstrip(b"\0").decode() for key in (asset[12:], *rows))
        raise InvalidInput(f"there is no register {code!r}", hint=suggestion(code, known), code="unknown_register")
    return Register.decode(rows[asset[12:]]).depository


async def table_rows(client: Client, tables: Sequence[int]) -> tuple[int, dict[int, dict[bytes, bytes]]]:
    """All rows of some tables, by table and key, in one state, and its height: asked again if a block came between."""
    while True:
        found: dict[int, dict[bytes, bytes]] = {}
        heights = set()
        for table in tables:
            rows = found[table] = {}
            after = b""
            while True:
                answer = await client.rows(int(table), after=after, limit=_PAGE)
                heights.add(answer.height)
                rows.update(answer.lines)
                if len(answer.lines) < _PAGE:
                    break
                after = answer.lines[-1][0]
        if len(heights) == 1:
            return heights.pop(), found


class TableReader:
    """Rows that a node told, with the face of a state: for rules of the ledger that only read."""

    def __init__(self, tables: Mapping[int, Mapping[bytes, bytes]]) -> None:
        self._tables = tables

    def get(self, table: int, key: bytes) -> bytes | None:
        return self._tables[table].get(key)

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = _PAGE
    ) -> list[tuple[bytes, bytes]]:
        rows = self._tables[table]
        keys = sorted(key for key in rows if key.startswith(prefix) and (after is None or key > after))
        return [(key, rows[key]) for key in keys[:limit]]


async def heights_of(directory: Path, state: ClusterState, timeout_s: float = 2.0) -> dict[str, tuple[int, int]]:
    """The height of the last final block and of the head, of each node that answers in time."""
    remote = Remote(directory)
    heights: dict[str, tuple[int, int]] = {}

    async def ask(name: str) -> None:
        try:
            with trio.move_on_after(timeout_s):
                async with remote.connect(node=name) as client:
                    status = await client.status()
                    heights[name] = status.final_height, status.head_height
        except P2PLedgerError:
            pass  # it is shown without a height

    async with trio.open_nursery() as nursery:
        for node in state.nodes:
            if node.is_alive:
                nursery.start_soon(ask, node.name)
    return heights
