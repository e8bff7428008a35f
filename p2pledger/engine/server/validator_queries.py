"""Queries that a node sends to the validators as a client: the addresses of others, and their state roots.

The node asks each validator once when a session with it opens, and afterwards asks them in rotation. Each query also
announces the node's own address. So validators that joined at different times find each other without a restart.

Only the newest state's root is compared with the validators', since every older root is checked against the next
header. Without this comparison, a tampered snapshot of the newest height would go unnoticed while the network is idle.

A node stops if more validators than can be faulty have another root. With an application, it stops only if a quorum
has: honest validators may then differ by their environments, and both sides of an even split would stop.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from itertools import count
from typing import Final

import trio

from p2pledger.engine.directory.config import PeerAddress, ServerConfig
from p2pledger.engine.directory.contacts import Contact, Contacts, host_and_port
from p2pledger.engine.network.read_only import ReadOnlyPeer
from p2pledger.engine.network.transport.opening import Address
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.queries import NodeQueries
from p2pledger.engine.server.observability.journal import Journal
from p2pledger.engine.server.observability.readiness import QUORUM_ENGINES
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.messages import Answer, Query
from p2pledger.primitives.chain.validators import max_faulty_weight
from p2pledger.primitives.codec import U64_MAX, Value
from p2pledger.primitives.errors import NodeStopped, P2PLedgerError, PeerFault, SignerFailed

_POLL_INTERVAL_S: Final = 0.5
_DISCONNECTED_QUERY_INTERVAL_POLLS: Final = 10
"""The number of polling rounds between two queries for contacts, while some validator is not connected."""
_QUERY_INTERVAL_POLLS: Final = 600
_TIMEOUT_S: Final = 10.0
_MAX_CONTACTS_PER_ANSWER: Final = 1_024


def with_contacts(config: ServerConfig) -> ServerConfig:
    """Return the configuration with the node's contacts added as peers.

    Addresses set by the operator take precedence.
    """
    contacts, fixed = Contacts.load(config.directory) or Contacts(), config.peer_addresses
    more = [PeerAddress(key.hex(), one.host, one.port) for key, one in contacts.by_key.items() if key not in fixed]
    return replace(config, peers=(*config.peers, *more))


def _other_addresses(contacts: Contacts, config: ServerConfig) -> dict[bytes, Address]:
    """Return the contacts' addresses, except this node's own. Peers pass it on under a former key that has a seat."""
    own = config.address.replace(".:", ":")
    return {key: (one.host, one.port) for key, one in contacts.by_key.items() if one.address.replace(".:", ":") != own}


async def state_root_after(node: NodeQueries, height: int) -> bytes | None:
    """Return a node's state root after a height; None if it has not reached that height, or has pruned it."""
    status = await node.status()
    if status.final_height <= height:
        return status.state_root if status.final_height == height else None
    try:
        return Block.decode((await node.block(height + 1)).block).header.parent_state_root
    except RequestFailed:
        return None


class ContactExchange:
    """Exchanges validator addresses with other nodes.

    Every node answers the query ``contacts``, and a node with a contacts file also sends it (``run``). ``config`` is
    the configuration as the operator wrote it.
    """

    def __init__(self, peer: ReadOnlyPeer, config: ServerConfig, journal: Journal, now_ms: int) -> None:
        self._peer = peer
        self._config = config
        self._journal = journal
        self._network_id = peer.genesis.network_id
        self._key = peer.node.keypair.public_key
        stored = Contacts.load(config.directory)
        self.sends_queries = stored is not None
        self.contacts = stored or Contacts()
        self._saved = dict(self.contacts.by_key)
        self._diverged_keys: set[bytes] = set()
        self._own_contact: tuple[Value, ...] = ()
        self._unsigned_contact: Contact | None = None
        if config.address and not config.read_only:
            before = self.contacts.by_key.get(self._key)
            time_ms = max(now_ms, before.time_ms + 1 if before else 0)
            self._unsigned_contact = Contact(
                self._key, config.name, *host_and_port(config.address), config.region, time_ms
            )
            self._sign_own_contact()

    def _sign_own_contact(self) -> bool:
        """Sign this node's contact if that is pending, and return whether it was signed.

        While an external signer is away, the earlier contact stays.
        """
        if self._unsigned_contact is not None:
            with suppress(SignerFailed):
                own = self.contacts.by_key[self._key] = self._unsigned_contact.with_signature(
                    self._peer.node.keypair, self._network_id
                )
                self._own_contact, self._unsigned_contact = (own.values(),), None
                return True
        return False

    def is_introduced(self, key: bytes) -> bool:
        """Return whether a key is among the saved contacts, while the node's state is still too old to verify them."""
        return self._peer.final_height < self.contacts.height and key in self.contacts.by_key

    def _is_current_or_future_validator(self, key: bytes) -> bool:
        """Return whether a key is a validator's in this epoch or a later one."""
        node = self._peer.node
        if self.is_introduced(key) or node.validators.signer_index(key) is not None:
            return True
        before = node.validators_of(max(0, node.validators.epoch - 1))
        return node.is_validator(key) and (before is None or before.signer_index(key) is None)

    def answer(self, query: Query) -> Answer:
        """Answer the query ``contacts``: accept the caller's own contact, if given, and return all signed contacts."""
        try:
            self._merge_contacts(query.arguments[:1])
        except PeerFault as fault:
            return Answer(query.request, "bad_arguments", (str(fault),))
        reported = [one.values() for one in self.contacts.by_key.values() if one.signature]
        return Answer(query.request, "", tuple(reported[:_MAX_CONTACTS_PER_ANSWER]))

    def _merge_contacts(self, received: tuple[Value, ...]) -> None:
        names = {seat.key: seat.name for seat in self._peer.node.validators.members}
        for contact in map(Contact.decode, received[:_MAX_CONTACTS_PER_ANSWER]):
            if contact.key == self._key:
                # Peers keep the contact with the latest time, and an earlier run may have had a wrong clock.
                own = self.contacts.by_key[self._key] if self._own_contact else contact
                if own.time_ms < contact.time_ms < U64_MAX and contact.is_signed(self._network_id):
                    self._unsigned_contact = replace(own, time_ms=contact.time_ms + 1, signature=b"")
            elif self.contacts.by_key.get(contact.key) != contact:
                is_posing = names.get(contact.key, contact.name) != contact.name and contact.name in names.values()
                if self._is_current_or_future_validator(contact.key) and not is_posing:
                    self.contacts.add_if_newer(contact, self._network_id)

    async def run(self, set_peers: Callable[[Mapping[bytes, Address]], None]) -> None:
        """Query the validators until cancelled.

        Raises NodeStopped if too many of them have another state root.
        """
        peer, requested, epoch, turns = self._peer, set[int](), -1, count()
        for number in count():
            # In an old state the validators of today look like strangers.
            is_current = bool(peer.nodes) and not peer.catching_up and peer.final_height >= self.contacts.height
            if is_current and epoch != peer.node.validators.epoch:
                epoch = peer.node.validators.epoch
                self._drop_former_validators()
            if self._sign_own_contact():
                requested.clear()
            await self._save()
            known = _other_addresses(self.contacts, self._config) | dict(self._config.peer_addresses)
            # With seeds a node chooses its neighbours itself.
            set_peers(self._config.peer_addresses if self._config.seeds else known)
            sessions = {one.number: key for key, one in peer.nodes.items() if key in known and one.has_spoken}
            if sessions and is_current:
                due = {key for session, key in sessions.items() if session not in requested}
                requested = set(sessions)
                seats = {seat.key for seat in peer.node.validators.members} - {self._key}
                is_complete = peer.is_relaying or seats <= peer.connected_nodes
                if number % (_QUERY_INTERVAL_POLLS if is_complete else _DISCONNECTED_QUERY_INTERVAL_POLLS) == 0:
                    due.add(list(sessions.values())[next(turns) % len(sessions)])
                async with trio.open_nursery() as nursery:
                    for key in due:
                        nursery.start_soon(self._query_validator, key, known[key])
                self._require_root_agreement()
            await trio.sleep(_POLL_INTERVAL_S)

    def _drop_former_validators(self) -> None:
        known = self.contacts.by_key.items()
        self.contacts.by_key = {
            key: one for key, one in known if key == self._key or self._is_current_or_future_validator(key)
        }

    async def _save(self) -> None:
        if self.contacts.by_key == self._saved:
            return
        self._saved = dict(self.contacts.by_key)
        height = max(self.contacts.height, self._peer.final_height)
        try:
            await trio.to_thread.run_sync(Contacts(self._saved, height).save, self._config.directory)
        except OSError as error:  # It asks again after its next start.
            self._journal.write("error", "contacts_not_written", (("sentence", error.strerror or str(error)),))

    async def _query_validator(self, key: bytes, address: Address) -> None:
        node = self._peer.node
        height, root = node.final_height, node.final_outcome.state_root
        # Who does not answer is asked again when its turn comes.
        with trio.move_on_after(_TIMEOUT_S), suppress(P2PLedgerError):
            name = self._config.name
            async with NodeQueries.connect(*address, node.genesis, node.keypair, name=name, node_key=key) as other:
                theirs = await state_root_after(other, height)
                fields = (("name", other.node.name), ("height", height), ("root", root.hex()))
                if theirs == root:
                    self._diverged_keys.discard(key)
                    self._journal.write("info", "root_agrees", fields)
                elif theirs is not None:
                    self._diverged_keys.add(key)
                    sentence = f"after height {height} it has the state root {theirs.hex()}"
                    self._journal.write("error", "root_differs", (*fields, ("sentence", sentence)))
                self._merge_contacts(await other.query("contacts", *self._own_contact))

    def _require_root_agreement(self) -> None:
        validators = self._peer.node.validators
        seats = [seat for seat in validators.members if seat.key in self._diverged_keys]
        # Under work and stake the founders have no say over other nodes.
        has_say = self._peer.genesis.engine in QUORUM_ENGINES
        min_weight = max_faulty_weight(validators.total_weight) + 1
        if self._peer.genesis.application:
            min_weight = validators.quorum
        if has_say and sum(seat.weight for seat in seats) >= min_weight:
            why = "its files were changed, or its software or hardware is at fault"
            hint = "Move chain.db* and snapshots away, and keep them until the node has synced again from its peers"
            if self._peer.genesis.application:
                why = self._peer.node.explain_divergence()
                hint = f"Look for files or settings that the application reads. If there are none: {hint}"
            raise NodeStopped(
                f"the state of this node differs from that of {', '.join(sorted(seat.name for seat in seats))}",
                where=str(self._config.directory),
                why=why,
                hint=hint,
                code="foreign_state_root",
            )
