"""The genesis of a consortium, and the secret keys of its members and validators.

The default is the joint bond ledger of two depositories: CCDC and CSDC keep a register each, ICBC is the cash bank
whose register holds money, two venues and the depositories validate, brokers trade. A validator's node key (which
votes) and its business key (which signs transactions) are different keys.

Keys come from the operating system, or from a small integer: then they are DEV KEYS, which anybody can compute.
Profile and engine decide the rest of the genesis (``development.py``).
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from pathlib import Path
from typing import Final

from p2pledger.client.access.added_nodes import cluster_nodes
from p2pledger.client.access.directory import is_institution
from p2pledger.client.access.key_folders import load_keys
from p2pledger.client.access.keyfiles import KeyFile, development_keypair, key_path
from p2pledger.engine.directory.config import GENESIS_FILE, ServerConfig, load_keypair, write_node_directory
from p2pledger.engine.storage.files import write_durably
from p2pledger.primitives.chain.genesis import Genesis, GenesisApplication, Member, Register
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.retired_rules import refuse_founding
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, PeerFault
from p2pledger.primitives.key_rings import by_public_key
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import account_of_key, genesis_account_id, match_known_name, suggest_account
from p2pledger.primitives.policies import Policy
lazy from p2pledger.primitives.notation.values import Names

DEPOSITORIES: Final = ("CCDC", "CSDC")
BANK: Final = "ICBC"
BROKER_COUNT: Final = 8
NETWORK_NAME: Final = "joint bond ledger"
_SEEDED_TIME_MS: Final = 1_451_606_400_000
"""Time of a seeded genesis, 2016-01-01: it is fixed, so that equal seeds give equal networks."""
MAX_VALIDATORS: Final = 40
_MARKET_REGISTERS: Final = (
    Register("CCDC", "CCDC", "Interbank market depository"),
    Register("CSDC", "CSDC", "Exchange market depository"),
    Register(BANK, BANK, "Cash accounts"),
)


@dataclass(frozen=True, slots=True)
class MemberPlan:
    """A planned member: its name, roles (see ``primitives.genesis.ROLES``) and the code of its register, if any."""

    name: str
    roles: tuple[str, ...]
    register: str = ""


def validator_names(count: int, *, has_market: bool = True) -> tuple[str, ...]:
    """Return CCDC, CSDC, VENUE-A and so on, or node-1 and so on. Raises InvalidInput unless there are 1 to 40."""
    if not 1 <= count <= MAX_VALIDATORS:
        raise InvalidInput(
            f"a network cannot have {count} validators",
            why=f"the number must be 1 to {MAX_VALIDATORS}",
            code="bad_validators",
        )
    if not has_market:
        return tuple(f"node-{number}" for number in range(1, count + 1))
    venues = [f"VENUE-{chr(65 + i)}" if i < 26 else f"VENUE-{i + 1}" for i in range(max(0, count - 2))]
    return (*DEPOSITORIES, *venues)[:count]


@dataclass(frozen=True)
class Consortium:
    """A genesis together with the keys of all its validators and members. ``seed`` is None for real keys."""

    genesis: Genesis
    node_keys: Mapping[str, Keypair] = field(repr=False)
    member_keys: Mapping[str, Keypair] = field(repr=False)
    seed: int | None = None
    parties: Callable[[], Mapping[str, bytes]] = field(default=dict, repr=False, compare=False)
    """A callback that returns the accounts of parties outside the genesis, by name.

    It is used if ``resolver`` is None.
    """
    resolver: Callable[[str], Names] | None = field(default=None, repr=False, compare=False)
    """A callback that fetches from the ledger the names needed to resolve a text. Founders' names do not need it."""
    policy_keys: Callable[[bytes], Sequence[bytes]] = field(default=lambda account: (), repr=False, compare=False)
    """A callback that asks the ledger for the public keys in an account's signing policy."""

    @classmethod
    def make(
        cls,
        validators: int | Sequence[str] = 4,
        *,
        seed: int | None = None,
        brokers: int = BROKER_COUNT,
        members: Sequence[MemberPlan] = (),
        parameters: Parameters | None = None,
        profile: str = "",
        engine: str = "",
        name: str = NETWORK_NAME,
        rules: int = NEWEST_RULES,
        overrides: Mapping[str, int] | None = None,
        time_ms: int | None = None,
        application: GenesisApplication | None = None,
        has_market: bool = True,
    ) -> Consortium:
        """Create the default consortium, with ``members`` added. Each validator is also a member.

        ``profile`` defaults to consortium, ``engine`` to the profile's default, and ``parameters`` to values that suit
        this machine. ``rules``: the rules version with which the network begins. ``overrides``: single parameters.
        ``time_ms``: the time of the genesis. Without ``has_market`` there are no depositories, bank or brokers.
        """
        from p2pledger.client.access.development import (
            development_parameters,
            initial_balances,
            initial_stakes,
            measure_difficulty,
            resolve_profile_and_engine,
            with_overrides,
        )

        refuse_founding(rules)
        profile, engine = resolve_profile_and_engine(profile, engine)
        names = validator_names(validators, has_market=has_market) if isinstance(validators, int) else tuple(validators)
        for validator in names:
            if "/" in validator or validator.startswith("."):
                why = "the name is used for the node's directory, so it cannot have a slash or a leading dot"
                raise InvalidInput(f"{validator!r} is not a valid name for a validator", why=why, code="bad_validators")
        plans: dict[str, MemberPlan] = {}
        if has_market:
            plans = {depository: MemberPlan(depository, ("depository",)) for depository in DEPOSITORIES}
            plans[BANK] = MemberPlan(BANK, ("bank",))
        for validator in names:
            plans.setdefault(validator, MemberPlan(validator, ("venue",)))
        for i in range(brokers if has_market else 0):
            plans[f"broker-{i + 1}"] = MemberPlan(f"broker-{i + 1}", ("broker",))
        plans.update({plan.name: plan for plan in members})

        def keypair(purpose: str, owner: str) -> Keypair:
            return Keypair.from_seed(os.urandom(32)) if seed is None else development_keypair(seed, purpose, owner)

        node_keys = {validator: keypair("node", validator) for validator in names}
        member_keys = {plan: keypair("member", plan) for plan in plans}
        if parameters is None:
            measured = {"difficulty": measure_difficulty()} if engine == "pow" and seed is None else {}
            parameters = development_parameters(profile, engine, len(names), rules=rules, **measured)
        if time_ms is None:
            time_ms = _SEEDED_TIME_MS if seed is not None else time.time_ns() // 1_000_000
        genesis = Genesis(
            name=name,
            time_ms=time_ms,
            validators=tuple(Validator(node_keys[validator].public_key, 1, validator) for validator in names),
            members=tuple(
                Member(plan.name, Policy.of(member_keys[plan.name].public_key), plan.roles) for plan in plans.values()
            ),
            registers=(
                *(_MARKET_REGISTERS if has_market else ()),
                *(Register(plan.register, plan.name, f"Register of {plan.name}") for plan in members if plan.register),
            ),
            parameters=with_overrides(engine, parameters, overrides) if overrides else parameters,
            exact_parameters=True,
            profile=profile,
            engine=engine,
            money=initial_balances(profile, engine, list(plans), node_keys),
            stakes=initial_stakes(engine, list(plans), node_keys),
            rules=rules,
            application=application,
        ).check()
        return cls(genesis, node_keys, member_keys, seed)

    @property
    def validators(self) -> tuple[str, ...]:
        """Names of the validators: the depositories first, then by name."""
        seats = sorted(self.genesis.validators, key=lambda seat: (seat.name not in DEPOSITORIES, seat.name))
        return tuple(seat.name for seat in seats)

    @property
    def genesis_node_keys(self) -> dict[str, bytes]:
        """The public node key of each validator, in the order of ``validators``."""
        keys = {seat.name: seat.key for seat in self.genesis.validators}
        return {name: keys[name] for name in self.validators}

    def keypair(self, member: str) -> Keypair:
        """Return the key pair from the key file with this name, or else a local key in the party's signing policy.

        Raises InvalidInput ``no_key``, or the errors of ``account``.
        """
        if (known := match_known_name(member, self.member_keys)) in self.member_keys:
            return self.member_keys[known]
        return self.keypairs(member)[0]

    def keypairs(self, member: str) -> list[Keypair]:
        """Return all local keys in a party's policy, or else the key file with its name. Errors as for ``keypair``."""
        found = self.keys_of(self.account(member))
        if not found and (known := match_known_name(member, self.member_keys)) in self.member_keys:
            found = [self.member_keys[known]]
        if not found:
            hint = "Put its key file into keys/, or let its owner sign a draft"
            raise InvalidInput(f"the key of {member} is not here", hint=hint, code="no_key")
        return found

    def keys_of(self, account: bytes) -> list[Keypair]:
        """Return the local keys in an account's current policy.

        A node key counts only for the account derived from it.
        """
        nodes = {key.public_key: key for key in self.node_keys.values() if account_of_key(key.public_key) == account}
        members = by_public_key(self.member_keys.values())
        return [found for key in self.policy_keys(account) if (found := nodes.get(key) or members.get(key))]

    @property
    def first_member(self) -> str:
        """The name of the key for a session that names no member: a founder's, if one is here."""
        founders = [name for name in self._names.values() if name in self.member_keys]
        return min(founders or self.member_keys, key=lambda name: f"{name}.json")  # The order of the files.

    def account(self, member: str) -> bytes:
        """Return the account of a name, as ``Names.find_account`` does. InvalidInput ``unknown_member``."""
        founders = {name: account for account, name in self._names.items()}
        if (known := match_known_name(member, founders)) in founders:
            return founders[known]
        names = self.resolver(member) if self.resolver else Names(self.parties())
        known = match_known_name(member, self.member_keys)
        has_key = known in self.member_keys
        # A member keeps its first name after a renaming. Without a ledger to ask, every key is taken for a member's.
        if has_key and (not names.accounts or names.party_name(genesis_account_id(known))):
            return genesis_account_id(known)
        if account := names.find_account(member):
            return account
        hint = suggest_account(
            member, list(dict.fromkeys([*founders, *(names.similar_names(member) or self.member_keys)]))
        )
        if has_key:
            hint = "A key of this name is here, but no party has the name (see 'p2pledger docs integrating/keys')"
        raise InvalidInput(f"there is no member {member!r}", hint=hint, code="unknown_member")

    def session_name(self, member: str) -> str:
        """Return the name that a party presents to a node: its member name, or else its account in hexadecimal."""
        name, account = match_known_name(member, self.member_keys), self.account(member)
        return name if account == genesis_account_id(name) and len(name.encode()) <= 64 else account.hex()

    def name_of(self, account: bytes) -> str:
        """Return the member's name, or the account in hexadecimal."""
        return self._names.get(account) or account.hex()

    @property
    def _names(self) -> dict[bytes, str]:
        return {member.account: member.name for member in self.genesis.members}

    def save(self, directory: Path) -> None:
        """Write keys/ (members), nodes/ (one directory for each validator) and genesis.bin into a new directory."""
        from concurrent.futures import ThreadPoolExecutor

        (directory / "keys").mkdir(mode=0o700, parents=True, exist_ok=True)

        def save_member(name: str) -> None:
            KeyFile(name, self.member_keys[name]).save(key_path(directory / "keys", name))

        def save_node(name: str) -> None:
            config = ServerConfig(node_directory(directory, name), name)
            write_node_directory(config, self.genesis, self.node_keys[name], never_voted=True)

        # Each of these many small files waits for the disk twice. They wait together.
        with ThreadPoolExecutor(16) as pool:
            for _ in (*pool.map(save_member, self.member_keys), *pool.map(save_node, self.node_keys)):
                pass
        # Last: a directory that has a genesis has everything.
        write_durably(directory / GENESIS_FILE, self.genesis.encode())

    @classmethod
    def load(cls, directory: Path, *, seed: int | None = None) -> Consortium:
        """Load a directory that ``save`` wrote. Raises BadConfiguration if a file is missing or inconsistent.

        ``node_keys`` includes the added nodes. It omits keys that cannot be loaded: a damaged node must not keep the
        others from running.
        """
        genesis = load_genesis(directory)
        node_keys = {}
        for seat in cluster_nodes(directory, genesis).values():
            try:
                node_keys[seat.name] = load_node_key(directory, seat)
            except BadConfiguration:
                continue  # whoever starts that node is told
        return cls(genesis, node_keys, load_keys(directory), seed)


def node_directory(directory: Path, name: str) -> Path:
    """Return the directory of the named node inside a cluster's directory."""
    return directory / "nodes" / name


def load_node_key(directory: Path, seat: Validator) -> Keypair:
    """Load a node's secret key from a cluster's directory. Raises BadConfiguration unless it is the expected key."""
    folder = node_directory(directory, seat.name)
    keypair = load_keypair(folder)
    if keypair.public_key != seat.key:
        raise BadConfiguration(
            f"the node key of {seat.name} is not the one in the genesis or its admission", where=str(folder)
        )
    return keypair


def has_genesis(directory: Path) -> bool:
    """Return whether a directory is that of a cluster or an institution."""
    return (directory / GENESIS_FILE).exists()


def load_genesis(directory: Path) -> Genesis:
    """Load the genesis from a cluster's directory or a file. Raises BadConfiguration if it is missing or invalid."""
    path = directory if directory.is_file() else directory / GENESIS_FILE
    try:
        return Genesis.decode(path.read_bytes())
    except FileNotFoundError:
        if is_institution(directory):
            hint = "Join one with: p2pledger node join NETWORK_FILE"
            raise BadConfiguration(
                "this institution has not joined a network yet", where=str(directory), hint=hint, code="not_joined"
            ) from None
        raise BadConfiguration(
            "there is no cluster here",
            where=str(directory),
            hint="Make one with: p2pledger cluster up --directory DIRECTORY",
            code="no_cluster",
        ) from None
    except OSError as error:
        why = error.strerror or str(error)
        raise BadConfiguration("the genesis cannot be read", where=str(path), why=why, code="unreadable") from None
    except PeerFault as fault:
        if path.suffix != ".bin":
            hint = f"Name a network's directory, or its {GENESIS_FILE}"
            raise BadConfiguration("this file is not a genesis", where=str(path), hint=hint) from None
        raise BadConfiguration("the genesis is damaged", where=str(path), why=str(fault)) from None
