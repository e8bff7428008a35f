"""Reaches a running cluster from outside the process that runs it: by its directory, with its members' keys."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from contextvars import copy_context
from dataclasses import replace
from functools import cache, cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Final

import trio

from p2pledger.client.access.added_nodes import added_nodes
from p2pledger.client.access.consortium import DEPOSITORIES, Consortium, node_directory
from p2pledger.client.access.control import running_state
from p2pledger.client.access.directory import STATE_FILE, ClusterState, NodeState, describe_node_faults, is_institution
from p2pledger.client.access.rotated_keys import follow_rotations, spare_keys
from p2pledger.client.api.client import Client
from p2pledger.client.api.preparing.names import all_decimals
from p2pledger.client.api.preparing.references import TYPED_ARGUMENTS, names_with_accounts
from p2pledger.engine.directory.config import load_config, load_keypair
from p2pledger.engine.directory.trusted_header import load_trusted_header
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.background import require_trio
from p2pledger.engine.rpc.connection import Endpoint, NodeRefused
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, P2PLedgerError
from p2pledger.primitives.key_rings import public_keys_by_name
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import asset_text, genesis_account_id, match_known_name, suggest_name
lazy from p2pledger.client.access.on_demand_names import fetch_on_demand_names, load_parties
lazy from p2pledger.client.api.features.wallets import Wallet
lazy from p2pledger.client.api.sending.signing import policy_keys
lazy from p2pledger.primitives.notation.values import Names

if TYPE_CHECKING:
    from p2pledger.client.access.institution import Institution
    from p2pledger.engine.rpc.witnesses import Trust
    from p2pledger.primitives.chain.blocks import Header


HOST = "127.0.0.1"
_PAGE_SIZE: Final = 1_000


class RemoteNetwork:
    """Access to a cluster that another process runs, or to an institution's network. Only a cluster has a ``state``.

    With ``hides_lookups`` it reads all parties, so that no node learns which ones a confidential command concerns.
    ``node`` is a node that the user trusts, by default that of a command's ``--node``. It answers the lookups of names.
    Raises BadConfiguration if the directory is neither, and InvalidInput if the cluster is not running.
    """

    def __init__(self, directory: Path, *, hides_lookups: bool = False, node: str = "") -> None:
        self.directory, self._hides_lookups = directory, hides_lookups
        self._ahead: tuple[object, int] = None, 0
        """The identity of the last cluster.json that was read, and its clock offset."""
        self._state_path = directory / STATE_FILE
        self._chosen_node = ""
        """The node that the last session asked for. Lookups of names go there too."""
        self.consortium = replace(
            Consortium.load(directory), resolver=self.names_for, policy_keys=self._fetch_policy_keys
        )
        self.institution = _load_institution(directory)
        self._named_node = ""
        if self.institution is not None:
            self._trust = self._trust_nodes(self.institution, node or _typed_node())
        if self.institution is None:
            self.state: ClusterState = running_state(directory)
        elif self.institution.card.is_validator:
            with suppress(BadConfiguration):  # A newcomer's node key is not in the genesis, but earns fees and rewards.
                own = {self.institution.card.name: load_keypair(self.institution.node_folder)}
                self.consortium = replace(self.consortium, node_keys={**self.consortium.node_keys, **own})

    def _trust_nodes(self, institution: Institution, named: str) -> Trust:
        """Trust the institution's own node and the named one. The answers of all others need confirmation."""
        from p2pledger.engine.rpc.witnesses import Trust

        def known_headers() -> Sequence[Header]:
            from p2pledger.client.access.trust_anchor import load_known_headers

            return load_known_headers(self.directory, genesis)

        card, genesis = institution.card, self.consortium.genesis
        trusted = {bytes.fromhex(card.node_key)} if card.has_node else set()
        if named:
            names = [one.name for one in institution.contacts()] + [card.name] * card.has_node
            self._named_node = named if named in names else ""
            trusted |= institution.listed_node_keys(named)
        return Trust(genesis, trusted, known_headers)

    @cached_property
    def names(self) -> Names:
        """The name resolver for all parties, nodes and local keys. It is fetched from a node on first use."""
        return self._query_blocking(self.fetch_names)

    async def fetch_names(self, client: Client) -> Names:
        """Return a new value for ``names``. It reads a party when that is first needed."""
        if self._hides_lookups:
            from p2pledger.client.api.ledger_base import fetch_all_names

            return self.with_local_names(await fetch_all_names(client))
        names = await fetch_on_demand_names(client, lambda request: self._query_blocking(request, self._chosen_node))
        return self.with_local_names(names)

    def names_for(self, text: str) -> Names:
        """Return ``names``, extended to resolve this text if it is the prefix of an account."""
        load_parties(names := self.names, [text])
        if re.fullmatch("[0-9a-fA-F]{1,63}", text) and text.lower() not in names.prefixes:
            self.names = self._query_blocking(lambda client: names_with_accounts(client, names, text))
        return self.names

    def _fetch_policy_keys(self, account: bytes) -> Sequence[bytes]:
        return self._query_blocking(lambda client: policy_keys(client, account))

    def _query_blocking[T](self, request: Callable[[Client], Awaitable[T]], node: str = "") -> T:
        from concurrent.futures import ThreadPoolExecutor

        async def connect_and_query() -> T:
            async with self._open_session("", node or self._named_node) as client:
                return await request(client)

        with ThreadPoolExecutor(1) as thread:  # The caller may be inside a Trio run.
            return thread.submit(copy_context().run, lambda: trio.run(connect_and_query)).result()

    def with_local_names(self, names: Names) -> Names:
        """Return ``names`` with the local key files and the institution's own node added.

        In a public network, the ledger has no name for that node.
        """
        names = replace(names, keys=public_keys_by_name(self.consortium.member_keys))
        if self.institution is None or not (card := self.institution.card).has_node:
            return names
        return replace(names, nodes={bytes.fromhex(card.node_key): card.name, **names.nodes})

    def ahead_ms(self) -> int:
        """Return how far a development cluster's clocks are ahead of the machine's."""
        if self.institution:
            return 0
        try:
            file = self._state_path.stat()
        except OSError:
            return 0
        if (identity := (file.st_ino, file.st_mtime_ns, file.st_size)) != self._ahead[0]:  # Each keyed call asks.
            state = ClusterState.load(self.directory)
            self._ahead = identity, state.ahead_ms if state else 0
        return self._ahead[1]

    async def keypairs(self, client: Client, members: Iterable[str]) -> list[Keypair]:
        """Return the local keys of these parties without duplicates, reading their policies through ``client``."""
        accounts = {name: self.consortium.account(name) for name in members}
        policies = {account: await policy_keys(client, account) for account in accounts.values()}
        known = replace(self.consortium, policy_keys=policies.__getitem__)
        return list({key.public_key: key for name in accounts for key in known.keypairs(name)}.values())

    def node_of(self, account: bytes) -> str:
        """Return the name of the node that an account's member runs, or "" if none is known."""
        if self.institution is None:
            names = [node.name for node in self.state.nodes]
        else:
            from p2pledger.client.access.node_selection import other_endpoints

            card = self.institution.card
            names = [name for name, _ in other_endpoints(self.institution)] + [card.name] * card.has_node
        return next((name for name in names if genesis_account_id(name) == account), "")

    def payer(self, member: str) -> str:
        """Return the name of the member that pays the fee.

        This is ``member``, except that an institution pays itself if ``member`` is the default payer and has no usable
        local key.
        """
        if self.institution is not None and member == DEPOSITORIES[0] and not self.member_if_local(member):
            return self.institution.card.name
        return member

    def member_if_local(self, member: str) -> str:
        """Return ``member`` if its key is local and every node admits it, or else "".

        An empty name selects the directory's default identity for a session.
        """
        consortium = self.consortium
        if (known := match_known_name(member, consortium.member_keys)) not in consortium.member_keys:
            return ""
        is_own = self.institution is not None and known == self.institution.card.name
        is_welcome = is_own or consortium.genesis.profile == "public"
        return member if is_welcome or consortium.account(known) == genesis_account_id(known) else ""

    def signer_for(self, account: bytes) -> str:
        """Return the name of an account if one of its keys is local, or else ""."""
        return (self.names.name_of(account) or account.hex()) if self.consortium.keys_of(account) else ""

    def _node_states(self) -> tuple[NodeState, ...]:
        """Return the nodes' states from cluster.json.

        Stopped nodes are no error, since callers may wait for their restart.
        """
        state = ClusterState.load(self.directory)
        return self.state.nodes if state is None else state.nodes

    @asynccontextmanager
    async def connect(self, member: str = "", node: str = "") -> AsyncIterator[Client]:
        """Open a session as a party at ``node``, or at the first node that answers.

        Without ``member`` it uses the node's own key, which reads everything. If that key is not here, it uses any
        member's. In an open network, where all readers see the same, a party that the nodes do not admit also falls
        back to a member's key.
        """
        require_trio()
        async with AsyncExitStack() as stack:
            try:
                client = await stack.enter_async_context(self._open_session(member, node))
            except NodeRefused as refusal:
                if refusal.code != "stranger" or not member or self.member_if_local(member):
                    raise
                client = await stack.enter_async_context(self._open_session("", node))
                if (await client.readers()).statement.is_closed:
                    refusal.hint = f"{member} is not a member, and the network is closed. Ask as its custodian"
                    raise
            client.trusted_header = load_trusted_header(self.directory, client.genesis)
            client.signing_clock.ahead_ms = self.ahead_ms
            self._chosen_node = node
            follow_rotations(client, self.directory / "keys")
            yield client

    @asynccontextmanager
    async def _open_session(self, member: str, node: str) -> AsyncIterator[Client]:
        consortium = self.consortium
        if self.institution is not None:
            from p2pledger.client.access.node_selection import connect_institution, other_endpoints

            is_own = match_known_name(member, [self.institution.card.name]) in ("", self.institution.card.name)
            # To look up the institution's own name would need a session in turn.
            async with connect_institution(
                self.institution, replace(consortium, resolver=None) if is_own else consortium, member, node
            ) as client:
                # A named node that the network file does not list is untrusted, and the client knows no other.
                others = [place for _, place in other_endpoints(self.institution)] if node else []
                client._trust_only(self._trust, lambda: others)
                yield client
            return
        founders = {one.name for one in consortium.genesis.members}
        owner = member or consortium.first_member
        keypair = consortium.keypair(owner)
        owner = consortium.session_name(member) if member else owner
        names = [state.name for state in self.state.nodes]
        if node and node not in names:
            raise InvalidInput(f"there is no node {node!r}", hint=suggest_name(node, names), code="unknown_node")
        candidates = [state for state in self.state.nodes if state.is_alive and node in ("", state.name)]
        if not candidates:
            raise CannotConnect(
                f"node {node} is not running" if node else "no node is running",
                where=str(self.directory),
                why=describe_node_faults(state for state in self.state.nodes if node in ("", state.name)),
                hint=f"Start it again with: p2pledger cluster restart {node or names[0]}",
            )

        def endpoints() -> list[Endpoint]:
            return [
                Endpoint(HOST, one.port, bytes.fromhex(one.key), operators.get(one.name))
                for one in self._node_states()
                if one.is_alive and one.port and node in ("", one.name)
            ]

        operators = {} if member else self.consortium.node_keys
        failure: P2PLedgerError | None = None
        connected = False
        for candidate in candidates:
            key = operators.get(candidate.name, keypair)
            try:
                async with Client.connect(
                    HOST,
                    candidate.port,
                    self.consortium.genesis,
                    key,
                    name=owner,
                    node_key=bytes.fromhex(candidate.key),
                    places=endpoints,
                    trouble=lambda: describe_node_faults(self._node_states()),
                    spare_keys=lambda: spare_keys(self.directory, consortium.genesis) if owner in founders else (),
                ) as client:
                    connected = True
                    refuse_submissions_to_observer(client, self.directory, node)
                    yield client
                    return
            except (CannotConnect, NodeRefused) as error:  # a node that hangs is refused by us, for taking too long
                if connected:
                    raise
                failure = error
            except P2PLedgerError as error:
                if node and (error.code == "no_index" or "node with an index" in str(error)):
                    self._add_index_hint(error, node)
                raise
        assert failure is not None, "there is a way to each node"
        failure.why = describe_node_faults(self._node_states()) or failure.why
        raise failure

    def _add_index_hint(self, error: P2PLedgerError, requested: str) -> None:
        """Add to a "no index" error the names of the nodes that do keep an index."""
        folders = {one.name: node_directory(self.directory, one.name) for one in self._node_states()}
        with suppress(P2PLedgerError):  # Another node's files may be unreadable.
            keepers = [name for name, folder in folders.items() if load_config(folder).index]
            if keepers and requested not in keepers:
                error.hint = f"Ask again with --node {' or --node '.join(keepers)}"


def refuse_submissions_to_observer(client: Client, directory: Path, node: str) -> None:
    """Make a client that is bound to an added observer raise InvalidInput ``read_only``, rather than wait in vain."""

    def is_observer() -> bool:
        return (added := added_nodes(directory).get(node)) is not None and added.is_observer

    async def refuse() -> None:
        if is_observer():  # It may have become a validator.
            hint = "Name a validator, or no node"
            raise InvalidInput(f"the observer {node} does not accept transactions", hint=hint, code="read_only")
        client.before_submit = None

    if node and is_observer():
        client.before_submit = refuse


def _typed_node() -> str:
    typed = TYPED_ARGUMENTS.get()
    return node if isinstance(typed, Mapping) and isinstance(node := typed.get("node"), str) else ""


def _load_institution(directory: Path) -> Institution | None:
    """Load the institution in a directory. Return None for a cluster, without importing the institution module."""
    if not is_institution(directory):
        return None
    from p2pledger.client.access.institution import Institution

    return Institution.load(directory)


def open_wallet(client: Client, account: bytes, keypairs: Sequence[Keypair]) -> Wallet:
    """Return an account's confidential wallet. The wallet modules are imported only here, on first use."""
    from p2pledger.client.confidential import wallet

    return wallet.Wallet(client, account, keypairs)


def load_consortium(directory: Path) -> Consortium:
    """Return a directory's keys, for commands that work offline. Only a name that is not a founder's needs a node."""
    remote = cache(lambda: RemoteNetwork(directory))
    own = institution.card.name if (institution := _load_institution(directory)) else None

    def names(text: str) -> Names:
        try:
            return remote().names_for(text)
        except CannotConnect:
            if own is None:
                raise
            return Names({own: genesis_account_id(own)})

    return replace(
        Consortium.load(directory), resolver=names, policy_keys=lambda account: remote().consortium.policy_keys(account)
    )


async def decimals_of(client: Client, assets: Iterable[bytes] | None) -> dict[bytes, int]:
    """Return decimals by asset; None selects all. Raises InvalidInput, with a suggestion, for an unknown asset."""
    known = await all_decimals(client)
    if assets is None:
        return known
    return {asset: require_asset(known, asset) for asset in assets}


def require_asset(decimals: Mapping[bytes, int], asset: bytes) -> int:
    """Return an asset's decimals. Raises InvalidInput, with a suggestion, for an unknown asset."""
    if asset not in decimals:
        raise InvalidInput(
            f"there is no asset {asset_text(asset)}",
            hint=suggest_name(asset_text(asset), [asset_text(other) for other in decimals]),
            code="unknown_asset",
        )
    return decimals[asset]


async def issuer_of(client: Client, asset: bytes) -> bytes | None:
    """Return the account that issues an asset, or None if there is no such asset."""
    after = b""
    while lines := (await client.assets(after=after)).lines:
        for line in lines:
            if line.asset == asset:
                return line.issuer
        after = lines[-1].asset
    return None


async def keeper_of(client: Client, asset: bytes) -> bytes:
    """Return the account that keeps an asset's register. InvalidInput ``unknown_register``."""
    from p2pledger.engine.ledger.tables import Register, Table

    rows = (await table_rows(client, (Table.REGISTERS,)))[1][Table.REGISTERS]
    if asset[12:] not in rows:
        code, *known = (key.rstrip(b"\0").decode() for key in (asset[12:], *rows))
        raise InvalidInput(f"there is no register {code!r}", hint=suggest_name(code, known), code="unknown_register")
    return Register.decode(rows[asset[12:]]).depository


async def table_rows(client: Client, tables: Sequence[int]) -> tuple[int, dict[int, dict[bytes, bytes]]]:
    """Return all rows of some tables, by table and key, and their height. Retry if a block arrives between reads."""
    while True:
        found: dict[int, dict[bytes, bytes]] = {}
        heights = set()
        for table in tables:
            rows = found[table] = {}
            after = b""
            while True:
                answer = await client.rows(int(table), after=after, limit=_PAGE_SIZE)
                heights.add(answer.height)
                rows.update(answer.lines)
                if len(answer.lines) < _PAGE_SIZE:
                    break
                after = answer.lines[-1][0]
        if len(heights) == 1:
            return heights.pop(), found


class TableReader:
    """A read-only ledger state made of rows fetched from a node, so that a client can run ledger rules on them."""

    def __init__(self, tables: Mapping[int, Mapping[bytes, bytes]]) -> None:
        self._tables = tables

    def get(self, table: int, key: bytes) -> bytes | None:
        return self._tables[table].get(key)

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = _PAGE_SIZE
    ) -> list[tuple[bytes, bytes]]:
        rows = self._tables[table]
        keys = sorted(key for key in rows if key.startswith(prefix) and (after is None or key > after))
        return [(key, rows[key]) for key in keys[:limit]]


async def fetch_node_heights(
    directory: Path, state: ClusterState, timeout_s: float = 2.0
) -> dict[str, tuple[int, int]]:
    """Return the final height and the head's height of each node that answers in time."""
    remote = RemoteNetwork(directory)
    heights: dict[str, tuple[int, int]] = {}

    async def fetch_height(name: str) -> None:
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
                nursery.start_soon(fetch_height, node.name)
    return heights
