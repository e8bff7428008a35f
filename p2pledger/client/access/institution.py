"""The directory of one institution. It is laid out like a cluster's, with one member key and one node at most.

card.toml        its name, roles, public keys and address
keys/NAME.json   its member key, which signs transactions and votes on proposals
nodes/NAME/      its node: node key, config.json, store and log
config-copy.json   a copy of its node's config.json, for 'node recover'; each start renews it
network.json     the network file by which it joined
contacts.json    the validators that its commands have discovered, if it has no node
genesis.bin      the genesis from that file
admission.toml   the proposal to admit it, which a member submits; only if it needs one
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from p2pledger.client.access.added_nodes import cluster_nodes
from p2pledger.client.access.cards import InstitutionCard, parse_cards, read_toml
from p2pledger.client.access.consortium import load_genesis, node_directory
from p2pledger.client.access.directory import CARD_FILE, CONFIG_COPY_FILE, UNFINISHED_FILE, is_cluster, is_institution
from p2pledger.client.access.empty_directory import build_directory
from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.client.access.network_file import NetworkFile
from p2pledger.engine.directory.config import (
    CONFIG_FILE,
    GENESIS_FILE,
    KEY_FILE,
    NEVER_VOTED_FILE,
    ServerConfig,
    load_config,
    load_keypair,
    write_config,
    write_keypair,
)
from p2pledger.engine.directory.config import load_genesis as load_node_genesis
from p2pledger.engine.directory.contacts import Contact, Contacts, host_and_port
from p2pledger.engine.directory.restore_detection import mark_original
from p2pledger.engine.directory.trusted_header import load_trusted_header, pin_header
from p2pledger.engine.network.transport.listening import local_host
from p2pledger.engine.rpc.connection import Endpoint
from p2pledger.engine.signers.passphrases import passphrase_for_new_key
from p2pledger.engine.signers.retired import current_path
from p2pledger.engine.storage.files import sync_directory, write_durably
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.keys import Keypair

if TYPE_CHECKING:
    from p2pledger.engine.signers.hardware import Pkcs11Token


NETWORK_JSON: Final = "network.json"
_DEFAULT_INDEX_FILE: Final = "index-by-default"
"""Marks, until a node joins its network, that nobody has asked for its index."""
_INDEX_PORT_OFFSET: Final = 10
_MAX_PORT: Final = 65_535
_DEFAULT_LISTEN_ADDRESS: Final = "127.0.0.1:7400"


def with_fixed_index_port(config: ServerConfig) -> ServerConfig:
    """Give a new node's index a port that a firewall can admit, if other machines can reach the node."""
    host, port = config.listen_host, config.listen_port
    is_local = host in ("localhost", "::1") or host.startswith("127.")
    if not config.index or config.index_port or is_local or not 0 < port <= _MAX_PORT - _INDEX_PORT_OFFSET:
        return config
    return replace(config, index_port=port + _INDEX_PORT_OFFSET)


@dataclass(frozen=True, slots=True)
class Institution:
    directory: Path
    card: InstitutionCard

    @classmethod
    def make(
        cls,
        directory: Path,
        card: InstitutionCard,
        *,
        listen: str = "",
        member_key: Path | None = None,
        encrypt: bool = False,
        token: Pkcs11Token | None = None,
        member_token: Pkcs11Token | None = None,
        index: bool | None = False,
        **settings: Any,
    ) -> Institution:
        """Create an institution's directory, which must be new or empty, and generate the keys that ``card`` lacks.

        ``member_key``: a key file to use instead of a new key. ``settings`` are those of ``ServerConfig``.
        ``encrypt``: the new keys are written under passphrases, from the environment or the terminal.
        ``token``: the new keys are generated in this hardware module; the member key in ``member_token``, if given.
        ``index``: with None the node keeps one, unless it joins its network as a pruned node.
        """
        node = Keypair.from_seed(os.urandom(32))
        member = KeyFile.load(member_key) if member_key else KeyFile(card.name, Keypair.from_seed(os.urandom(32)))
        roles = {*card.roles, "regulator"} if card.kind == "regulator" else set(card.roles)
        card = replace(
            card,
            roles=tuple(sorted(roles)),
            registers=tuple(sorted(set(card.registers))),
            member_key=member.keypair.public_key.hex() if card.is_member or member_key else "",
            node_key=node.public_key.hex() if card.has_node else "",
        ).check()
        if card.registers and not card.is_member:
            raise InvalidInput(
                f"{card.name} has no role, so it is not a member and cannot keep a register", code="usage"
            )
        if member_token and not card.is_member:
            raise InvalidInput(f"{card.name} has no role, so it gets no member key in a token", code="usage")
        folder = node_directory(directory, card.name)
        config = ServerConfig(
            folder, card.name, *host_and_port(listen or card.address or _DEFAULT_LISTEN_ADDRESS), **settings
        )
        config = replace(config, address=card.address, region=card.region, read_only=not card.is_validator)
        config = with_fixed_index_port(replace(config, index=index is not False)).check()
        with build_directory(directory, [member_key]) as built:
            if (member_token := member_token or token) and card.is_member and not member_key:
                member = KeyFile(card.name, member_token.generate_for(card.name, "member"))
                card = replace(card, member_key=member.keypair.public_key.hex())
            if token is not None and card.has_node:
                node = token.generate_for(card.name, "node")
                card = replace(card, node_key=node.public_key.hex())
            made, final = cls(built, card), cls(directory, card)
            made.member_key_file.parent.mkdir(mode=0o700)
            if member_key:
                made.import_member_key(member_key)
            elif card.is_member:
                member.save(made.member_key_file, passphrase_for_new_key(final.member_key_file) if encrypt else None)
            if card.has_node:
                (folder := made.node_folder).mkdir(mode=0o700, parents=True)
                sync_directory(folder.parent)
                if encrypt or node.is_external:
                    KeyFile(card.name, node).save(
                        folder / KEY_FILE, passphrase_for_new_key(final.node_folder / KEY_FILE) if encrypt else None
                    )
                else:
                    write_keypair(folder, node)
                write_durably(folder / NEVER_VOTED_FILE, b"")
                if index is None:
                    write_durably(folder / _DEFAULT_INDEX_FILE, b"")
                mark_original(folder)
                made.save_config(replace(config, directory=folder))
            made.save_card()
        return final

    @classmethod
    def load(cls, directory: Path) -> Institution:
        """Load an institution's directory. Raises BadConfiguration ``no_institution`` if it is not one."""
        if not is_institution(directory):
            hint = "Name its directory with --directory, or make one with: p2pledger node init"
            if (directory / UNFINISHED_FILE).exists():
                hint = (
                    "A 'node init' or 'node restore' has not finished here. If it was interrupted, repeat it, or move "
                    "your own files to a new directory"
                )
            elif (folder := directory.absolute()).parent.name == "nodes" and is_cluster(owner := folder.parents[1]):
                hint = f"This is a node's folder. See its cluster with: p2pledger cluster ps --directory {owner}"
                if is_institution(owner):
                    hint = f"This is a node's folder. Name its institution with --directory {owner}"
            elif is_cluster(directory):
                hint = f"This is a local cluster. See its nodes with: p2pledger cluster ps --directory {directory}"
            raise BadConfiguration(
                "there is no institution here", where=str(directory), hint=hint, code="no_institution"
            )
        path = directory / CARD_FILE
        return cls(directory, parse_cards(read_toml(path, "card"), str(path))[0])

    def save_card(self) -> None:
        write_durably(self.directory / CARD_FILE, self.card.toml().encode())

    def save_config(self, config: ServerConfig) -> None:
        """Write the node's settings, and their copy."""
        write_config(config)
        self.copy_config()

    def copy_config(self) -> None:
        """Copy the node's ``config.json`` to the files that its operator keeps for a recovery."""
        data, copy = (self.node_folder / CONFIG_FILE).read_bytes(), self.directory / CONFIG_COPY_FILE
        if not copy.exists() or copy.read_bytes() != data:
            write_durably(copy, data)

    @property
    def node_folder(self) -> Path:
        """The directory of the institution's node. Raises InvalidInput ``no_node`` if it runs no node."""
        if not self.card.has_node:
            raise InvalidInput(
                f"{self.card.name} is a client, and has no node", where=str(self.directory), code="no_node"
            )
        return node_directory(self.directory, self.card.name)

    @property
    def member_key_file(self) -> Path:
        return self.directory / "keys" / f"{self.card.name}.json"

    def import_member_key(self, path: Path) -> None:
        """Copy a key file unchanged, encrypted or not. Raises InvalidInput if the key belongs to another member.

        A key that was rotated here is not copied: it would overwrite its successor, which may have no other copy.
        """
        if (key := KeyFile.load(path)).name != self.card.name:
            raise InvalidInput(f"this is the key of {key.name}, not of {self.card.name}", where=str(path))
        if key.keypair.public_key not in self.retired_keys():
            write_durably(self.member_key_file, path.read_bytes(), mode=0o600)

    def retired_keys(self) -> set[bytes]:
        """Return the public member keys that ``keys rotate`` has replaced here."""
        own = self.member_key_file
        paths = (each for each in own.parent.glob("*.json") if each != own == current_path(each))
        return {KeyFile.load(each).keypair.public_key for each in paths}

    def keypairs(self) -> list[Keypair]:
        """Return the institution's member key and node key, if it has them."""
        member = [KeyFile.load(self.member_key_file).keypair] if self.card.is_member else []
        return member + ([load_keypair(self.node_folder)] if self.card.has_node else [])

    def network(self) -> NetworkFile:
        """Return the institution's network file. Raises BadConfiguration ``not_joined`` before ``join``."""
        load_genesis(self.directory)
        return NetworkFile.load(self.directory / NETWORK_JSON)

    def node_genesis(self) -> Genesis:
        """Return the genesis that the institution's node runs.

        Raises BadConfiguration unless it matches the network file's.
        """
        genesis = self.network().genesis
        if load_node_genesis(self.node_folder).hash != genesis.hash:
            hint = "Write it again with: p2pledger node join NETWORK_FILE"
            what = "the node's genesis differs from the one in the network file"
            raise BadConfiguration(what, where=str(self.node_folder), hint=hint)
        return genesis

    def contacts(self) -> list[Contact]:
        """Return the known validators with their addresses and regions.

        The institution's own node is included if it is a validator.
        """
        known = Contacts.load_if_intact(self.node_folder if self.card.has_node else self.directory)
        if known is None:
            return list(self.network().nodes)
        for one in () if self.card.has_node else self.network().nodes:
            if one.key not in known.by_key or known.by_key[one.key].time_ms < one.time_ms:
                known.by_key[one.key] = one
            else:
                known.by_key[one.key] = known.by_key[one.key].with_trailing_dot_of(one)
        return list(known.by_key.values())

    def listed_node_keys(self, name: str) -> set[bytes]:
        """Return the key that the network file gives this node, if any. Later contacts choose their own names."""
        return {one.key for one in self.network().nodes if one.name == name}

    def fixed_addresses(self) -> Mapping[bytes, tuple[str, int]]:
        """Return the peers' addresses that the node's settings prescribe, or their copy after a lost disk."""
        if self.card.has_node:
            for path in self.node_folder / CONFIG_FILE, self.directory / CONFIG_COPY_FILE:
                if path.exists():
                    return load_config(self.node_folder, path=path).peer_addresses
        return {}

    def local_endpoint(self) -> Endpoint:
        """Return the address and key by which local clients reach the institution's node."""
        config = load_config(self.node_folder)
        return Endpoint(local_host(config.listen_host), config.listen_port, bytes.fromhex(self.card.node_key))

    @contextmanager
    def lock_node_directory(self) -> Iterator[None]:
        """Keep the institution's node from starting during a ``with`` block. Raises DirectoryInUse if it is running."""
        lock = DirectoryLock(self.node_folder, "p2pledger node")
        try:
            yield
        finally:
            lock.release()

    def pin_block(self, network: NetworkFile) -> None:
        """Pin a network file's block for the institution's programs, and for its node."""
        if network.trusted_header is not None:
            pin_header(self.directory, network.genesis, network.trusted_header)
            if self.card.has_node:
                pin_header(self.node_folder, network.genesis, network.trusted_header)

    def join(self, network: NetworkFile, settings: Mapping[str, Any]) -> None:
        """Store a network file's genesis and addresses. A newer file of the same network updates the addresses."""
        genesis, card = network.genesis, self.card
        if (self.directory / GENESIS_FILE).exists() and (own := load_genesis(self.directory)).hash != genesis.hash:
            if own.network_id == genesis.network_id:
                what = "the network file and this directory record different restarts of the network"
                hint = "Run 'p2pledger network restart accept' first, or get a newer file"
                raise InvalidInput(what, hint=hint, code="wrong_genesis")
            raise InvalidInput(
                f"{card.name} has already joined network {own.network_id.hex()}, but the file is for network "
                f"{genesis.network_id.hex()}",
                hint="Each network needs a directory of its own: p2pledger node init",
                code="wrong_network",
            )
        founders = {key.hex() for member in genesis.members for key, _ in member.policy.keys}
        founders |= {seat.key.hex() for seat in genesis.validators}
        if network.founding is None and founders & {card.member_key, card.node_key}:
            what = f"this genesis names the keys of {card.name}, and comes without the founders' signatures"
            raise InvalidInput(
                what, hint="Get the file that 'p2pledger network genesis assemble' wrote", code="signature_missing"
            )
        is_first = not (self.directory / GENESIS_FILE).exists()
        if (
            is_first
            and not genesis.restarts
            and network.founding is not None
            and founders & {card.member_key, card.node_key}
        ):
            # Whoever assembled the file could have added nodes. A founder begins with those that all have signed.
            agreed = NetworkFile.from_founding(network.founding, network.signatures)
            network = replace(agreed, trusted_header=network.trusted_header)
        for register in genesis.registers:
            if is_first and register.code in card.registers and register.depository != card.name:
                hint = f"Choose another code in {self.directory / CARD_FILE}"
                what = f"register {register.code} exists already: the genesis assigns it to {register.depository}"
                raise InvalidInput(what, hint=hint, code="register_exists")
        if card.has_node:
            has_seat = genesis.validator_set.signer_index(bytes.fromhex(card.node_key)) is not None
            if card.is_validator and not has_seat and genesis.engine == "poa":
                hint = "Join with a node of --kind reader"
                raise InvalidInput("the validators of a poa network never change", hint=hint, code="wrong_engine")
            is_closed_pow = genesis.engine == "pow" and genesis.profile != "public"
            if card.is_validator and not has_seat and is_first and is_closed_pow:
                what = f"only the validators of the genesis mine in a {genesis.profile} pow network"
                raise InvalidInput(what, hint="Join with a node of --kind reader", code="wrong_engine")
            config = replace(load_config(self.node_folder), degree=network.degree, **settings)
            if genesis.profile == "public" and network.degree:
                seeds = () if has_seat else tuple((one.host, one.port) for one in network.nodes)
                config = replace(config, seeds=seeds)
            by_default = self.node_folder / _DEFAULT_INDEX_FILE
            if config.keep_blocks and not config.index_keep_days and by_default.exists():  # It would fill the disk.
                config = replace(config, index=False, index_port=0)
            with self.lock_node_directory():
                self.save_config(config)
                by_default.unlink(missing_ok=True)
                Contacts.of(network.nodes, network.height).save(self.node_folder)
                write_durably(self.node_folder / GENESIS_FILE, genesis.encode())
        for seat in genesis.validators:
            if seat.key.hex() == card.node_key:  # The proposal for a new key asks for the same weight.
                replace(self, card=replace(card, weight=seat.weight)).save_card()
        pinned, offered = load_trusted_header(self.directory, genesis), network.trusted_header
        if pinned is not None and (offered is None or offered.height < pinned.height):
            network = replace(network, trusted_header=pinned)  # A recovered or restored node gets its pin from here.
        self.pin_block(network)
        write_durably(self.directory / NETWORK_JSON, network.encode())
        write_durably(self.directory / GENESIS_FILE, genesis.encode())  # Last: with it the directory has everything.


def stored_nodes(directory: Path) -> dict[str, Validator]:
    """Return, by name, the nodes whose files are in the directory of a cluster or an institution."""
    if not is_institution(directory):
        return cluster_nodes(directory, load_genesis(directory))
    institution = Institution.load(directory)
    name = institution.node_folder.name
    return {name: Validator(bytes.fromhex(institution.card.node_key), institution.card.weight, name)}
