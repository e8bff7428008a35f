"""The genesis: the initial configuration that the members agree on. Its hash identifies the network.

It is stored and hashed as canonical MessagePack (docs/reference/protocol/blocks.md):

    genesis = [1, name, profile, engine, time_ms, [parameter, ...], [[key, weight, name], ...],
               [[name, policy, [role, ...]], ...], [[code, depository name, title], ...],
               [[account, amount], ...], [[account, amount, key], ...]]

Where the first block is executed by later rules than those of version 1, the array has version 2 and the rules version
at its end. With accepted restarts (``restarts.py``) it is ``[3, bytes(founding genesis), [restart, ...]]``.
A genesis with an application has version 4, and ``[class, hash, callers, python]`` after the rules version.

Accounts get the identifier of their name; assets and supply come later, by transactions. Native money, in which fees
are paid and which is staked, is there from the beginning or earned with blocks.

The *profile* sets admission and fees, and the *engine* selects the producer of the next block:

    profile       takes part                 fees and rewards    engine unless another is named
    public        anybody with a key         a fee is due        pow
    private       the keys in the genesis    none                poa
    consortium    the members                none                simplex
"""

from __future__ import annotations

import re
import sys
from collections.abc import Mapping
from dataclasses import field, fields, replace
from functools import cached_property
from itertools import accumulate
from types import MappingProxyType
from typing import Final

from p2pledger.primitives.chain.blocks import Block, Header, genesis_block
from p2pledger.primitives.chain.pace import default_parameters
from p2pledger.primitives.chain.parameters import OPTIONAL_GROUPS, Parameters
from p2pledger.primitives.chain.restarts import MAX_RESTARTS, Restart
from p2pledger.primitives.chain.validators import Validator, Validators
from p2pledger.primitives.chain.versions import FIRST_RULES, NEWEST_RULES, RULES_VERSIONS, Gate
from p2pledger.primitives.codec import U64_MAX, Fields, decode, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, PeerFault
from p2pledger.primitives.hashing import GENESIS_TAG, tagged_hash
from p2pledger.primitives.names import account_of_key, genesis_account_id, register_code
from p2pledger.primitives.policies import Policy

PROFILES: Final = ("public", "private", "consortium")
ENGINES: Final = ("simplex", "pow", "pos", "dpos", "poa")
_STAKED_ENGINES: Final = ("pos", "dpos")
_DEFAULT_ENGINES: Final[Mapping[str, str]] = MappingProxyType(
    {"public": "pow", "private": "poa", "consortium": "simplex"}
)

ROLES: Final = (
    "depository",
    "venue",
    "issuer",
    "bank",
    "central_bank",
    "broker",
    "investor",
    "regulator",
    "auditor",
    "operator",
)
_MAX_NAME_BYTES: Final = 200
_MAX_LEGACY_NAME_BYTES: Final = 64
"""The maximum bytes of a name in a genesis. ``Gate.LONG_GENESIS_NAMES`` raises it for members and registers."""
_MAX_GENESIS_BYTES: Final = 16 * 1024 * 1024
_FORMAT_WITH_RESTARTS: Final = 3
"""The format version of an encoded genesis that has restarts."""
_FORMAT_WITH_APPLICATION: Final = 4
PYTHON_VERSION: Final = f"{sys.version_info.major}.{sys.version_info.minor}"
CALLERS: Final = ("members", "anyone")
DEFAULT_RETENTION_DAYS: Final = 30
"""In business days, so that a month's trades can be reconciled without a history index."""
_POS_COIN_AGE_CAP: Final = 30
_PARAMETER_GATES: Final = {
    "retention_days": Gate.RETENTION,
    "voted_powers": Gate.VOTED_POWERS,
    "accredited_issuers": Gate.ACCREDITED_ISSUERS,
    "idempotency_days": Gate.KEYS_EXPIRE,
    "starts_closed": Gate.CLOSED_GENESIS,
    "party_access": Gate.PARTY_ACCESS,
}
_NOT_GIVEN: Final = Parameters()
_FIRST_RULES_WITH_DEFAULTS: Final = 10
"""Whoever asks for earlier rules, and gives the parameters, usually rebuilds the genesis of an existing network."""


def default_engine(profile: str) -> str:
    """Return the default consensus engine of a network profile. Raises BadConfiguration for an unknown profile."""
    if profile not in _DEFAULT_ENGINES:
        raise BadConfiguration(f"profile {profile!r} is not known", hint=f"Known: {', '.join(PROFILES)}")
    return _DEFAULT_ENGINES[profile]


@dataclass(frozen=True, slots=True)
class Member:
    """A named account with its first policy and its roles."""

    name: str
    policy: Policy
    roles: tuple[str, ...] = ()

    @property
    def account(self) -> bytes:
        return genesis_account_id(self.name)


@dataclass(frozen=True, slots=True)
class Register:
    """A register of holdings: its short code, the member who keeps it, and a title for people."""

    code: str
    depository: str
    title: str


@dataclass(frozen=True, slots=True)
class Money:
    """An account's initial balance of native money, the currency of fees and stakes."""

    account: bytes
    amount: int


@dataclass(frozen=True, slots=True)
class Stake:
    """An account's initial stake of native money.

    Under pos, ``key`` may produce blocks with the stake. Under dpos, ``key`` is the delegate for whom the stake votes.
    """

    account: bytes
    amount: int
    key: bytes


@dataclass(frozen=True, slots=True)
class GenesisApplication:
    """The first version of a network's application: its class, the SHA-256 of its file, and who may call it.

    ``python`` is the minor version of Python, such as ``3.15``, that every node must run. An older one means 3.15.
    """

    name: str
    digest: bytes
    callers: str = "members"
    python: str = PYTHON_VERSION

    @property
    def is_open(self) -> bool:
        """Whether any key may connect as a client, and call."""
        return self.callers == "anyone"


def founding_defaults(profile: str, engine: str, rules: int, application: GenesisApplication | None) -> dict[str, int]:
    """Return the parameters that a new network has unless its founders choose others.

    ``Parameters`` cannot have these defaults, because stored networks and signed founding files omit their zeros.
    Parameters that the rules version lacks are left out.
    """
    is_public = profile == "public"
    admits_any_key = is_public or (application is not None and application.is_open)
    values = {
        "starts_closed": int(not admits_any_key),
        "accredited_issuers": int(not is_public),
        "party_access": int(not admits_any_key),
        "voted_powers": 1,
        "retention_days": DEFAULT_RETENTION_DAYS,
    }
    values = {name: value for name, value in values.items() if _PARAMETER_GATES[name].applies(rules)}
    if engine == "pos":
        values["coin_age_cap"] = _POS_COIN_AGE_CAP
    return values


@dataclass(frozen=True)
class Genesis:
    """The founding configuration of a network. Equal values give equal hashes. Call ``check`` before use."""

    name: str
    time_ms: int
    validators: tuple[Validator, ...]
    members: tuple[Member, ...]
    registers: tuple[Register, ...]
    parameters: Parameters = _NOT_GIVEN
    """By default those of ``network genesis draft``: the network is closed, and retires its finished records.

    To change single ones, use ``overrides``. A ``Parameters`` replaces them all, and has 0 for those that it omits.
    """
    profile: str = "consortium"
    engine: str = "simplex"
    money: tuple[Money, ...] = ()
    stakes: tuple[Stake, ...] = ()
    rules: int = NEWEST_RULES
    """The rules version by which the first block is executed; by default the newest."""
    restarts: tuple[Restart, ...] = ()
    """The restarts that the holder of this genesis has accepted, oldest first."""
    application: GenesisApplication | None = None
    """The application that the validators run. Without one, they run no code but the ledger's."""

    overrides: Mapping[str, int] | None = field(default=None, compare=False, repr=False)
    """Parameters to change, such as ``{"block_bytes": 4_000_000}``. The others keep their values."""
    exact_parameters: bool = field(default=False, compare=False, repr=False)
    """Whether the zeros in ``parameters`` are meant. If not, rules version 10 refuses one that ends a safe default."""

    def __post_init__(self) -> None:
        parameters, overrides = self.parameters, self.overrides or {}
        defaults = founding_defaults(self.profile, self.engine, self.rules, self.application)
        if parameters is _NOT_GIVEN:
            parameters = replace(default_parameters(self.engine, self.rules), **defaults)
        elif not self.exact_parameters and self.rules >= _FIRST_RULES_WITH_DEFAULTS:
            lost = [
                name for name in defaults if defaults[name] and not (getattr(parameters, name) or name in overrides)
            ]
            if lost:
                raise BadConfiguration(
                    f"these parameters would turn off {', '.join(lost)}",
                    why="a new network has them on, but Parameters() has 0 for each that it omits",
                    hint="Give overrides={...} instead, with the parameters to change, or pass exact_parameters=True",
                    code="setting_missing",
                )
        object.__setattr__(self, "parameters", parameters.with_overrides(overrides) if overrides else parameters)
        # A copy takes the resulting parameters as they are.
        object.__setattr__(self, "overrides", None)
        object.__setattr__(self, "exact_parameters", True)

    def check(self) -> Genesis:
        """Raise BadConfiguration, naming the entry, if the genesis is inconsistent."""
        self.parameters.check()
        if self.profile not in PROFILES:
            raise BadConfiguration(f"profile {self.profile!r} is not known", hint=f"Known: {', '.join(PROFILES)}")
        if self.engine not in ENGINES:
            raise BadConfiguration(f"engine {self.engine!r} is not known", hint=f"Known: {', '.join(ENGINES)}")
        if self.rules not in RULES_VERSIONS:
            why = f"this release supports {', '.join(map(str, RULES_VERSIONS))}"
            hint = "Install a newer version"
            raise BadConfiguration(f"the genesis needs rules version {self.rules}", why=why, hint=hint)
        for name, gate in _PARAMETER_GATES.items():
            if getattr(self.parameters, name) and not gate.applies(self.rules):
                raise BadConfiguration(f"{name} needs rules version {gate.since}, not {self.rules}")
        if self.parameters.party_access and self.profile == "public":
            raise BadConfiguration("party_access means nothing on a public network", why="it admits every key")
        if self.parameters.starts_closed and not (self.registers or Gate.CLOSED_WITHOUT_REGISTERS.applies(self.rules)):
            why, hint = "the register keepers decide who may read", "A founder gets one with 'node init --register'"
            raise BadConfiguration("a network that starts closed needs a register", why=why, hint=hint)
        _ = self.validator_set
        most = _MAX_NAME_BYTES if Gate.LONG_GENESIS_NAMES.applies(self.rules) else _MAX_LEGACY_NAME_BYTES
        texts = [(member.name, most) for member in self.members]
        texts += [(text, _MAX_LEGACY_NAME_BYTES) for text in (self.name, *(seat.name for seat in self.validators))]
        for text, limit in [*texts, *((register.title, most) for register in self.registers)]:
            if len(text.encode()) > limit:
                raise BadConfiguration(f"the name {text[:16]!r}... has more than {limit} bytes")
        names = [member.name for member in self.members]
        if len(set(names)) != len(names):
            raise BadConfiguration("two members have the same name")
        for member in self.members:
            if unknown := set(member.roles) - set(ROLES):
                raise BadConfiguration(f"member {member.name!r} has unknown roles {sorted(unknown)}")
            try:
                Policy.decode(member.policy.values())
            except PeerFault as fault:
                what = f"the policy of member {member.name!r} is not valid"
                raise BadConfiguration(what, why=str(fault)) from None
        codes = [register.code for register in self.registers]
        if len(set(codes)) != len(codes):
            raise BadConfiguration("two registers have the same code")
        for register in self.registers:
            try:
                register_code(register.code)
            except InvalidInput as error:
                raise BadConfiguration("a register has an invalid code", why=str(error)) from None
            if register.depository not in names:
                raise BadConfiguration(
                    f"register {register.code} is kept by {register.depository!r}, who is not a member"
                )
        self._check_money()
        self._check_application()
        return self

    def _check_application(self) -> None:
        if (entry := self.application) is None:
            return
        if not Gate.APPLICATIONS.applies(self.rules):
            raise BadConfiguration(f"an application needs rules version {Gate.APPLICATIONS.since}, not {self.rules}")
        if entry.callers not in CALLERS:
            raise BadConfiguration(f"callers must be {' or '.join(CALLERS)}, not {entry.callers!r}")
        if not (
            entry.name.isascii() and entry.name.isidentifier() and len(entry.name) <= 64 and len(entry.digest) == 32
        ):
            raise BadConfiguration("an application must be named by a class and a hash of 32 bytes")
        if not re.fullmatch(r"3\.[0-9]{2}", entry.python):
            raise BadConfiguration(f"python must be a minor version such as 3.15, not {entry.python!r}")
        if entry.is_open and (self.parameters.starts_closed or self.parameters.party_access):
            raise BadConfiguration("a network that anyone may call cannot set starts_closed or party_access")

    def _check_money(self) -> None:
        priced = self.parameters.least_fee or self.parameters.block_reward
        if self.profile != "public" and priced:
            raise BadConfiguration(
                f"a {self.profile} network has neither fees nor rewards",
                hint="Set least_fee and block_reward to 0, or choose profile public",
            )
        if self.profile == "public" and not self.parameters.least_fee:
            raise BadConfiguration(
                "a public network needs a fee", why="without one, spam would cost nothing", hint="Set least_fee"
            )
        if self.profile == "public" and not (self.parameters.block_reward or self.money):
            raise BadConfiguration(
                "no account could ever pay a fee", hint="Set block_reward, or give an account native money"
            )
        if self.engine in _STAKED_ENGINES and not self.stakes:
            raise BadConfiguration(f"engine {self.engine} needs stakes", why="nobody could produce the first block")
        known = {member.account for member in self.members} | self.key_accounts.keys()
        given = [(entry.account, entry.amount) for entry in self.money]
        for account, amount in given + [(stake.account, stake.amount) for stake in self.stakes]:
            if account not in known:
                raise BadConfiguration(f"money is given to account {account.hex()}, which the genesis does not open")
            if not 0 < amount <= U64_MAX:
                raise BadConfiguration(f"the genesis gives account {account.hex()} the invalid amount {amount}")
        if any(len(stake.key) != 32 for stake in self.stakes):
            raise BadConfiguration("the key of a stake must be 32 bytes")
        if len({entry.account for entry in self.money}) != len(self.money):
            raise BadConfiguration("the genesis gives money to the same account twice")
        if self.issued > U64_MAX:
            raise BadConfiguration("the total of native money in the genesis exceeds 64 bits")

    @property
    def issued(self) -> int:
        """The initial supply of native money, free and staked."""
        return sum(entry.amount for entry in self.money) + sum(entry.amount for entry in self.stakes)

    @property
    def key_accounts(self) -> dict[bytes, bytes]:
        """The accounts of validator and stake keys, as a mapping from account to key."""
        keys = [seat.key for seat in self.validators] + [stake.key for stake in self.stakes]
        return {account_of_key(key): key for key in keys}

    @cached_property
    def validator_set(self) -> Validators:
        """The validators of epoch 0."""
        return Validators.of(0, self.validators)

    @cached_property
    def founding(self) -> Genesis:
        """This genesis without its restarts."""
        return replace(self, restarts=()) if self.restarts else self

    def restarted(self, restart: Restart) -> Genesis:
        """Return a copy of this genesis with one more restart. Raises BadConfiguration ``bad_restart``."""
        if self.engine != "simplex" or len(self.restarts) >= MAX_RESTARTS:
            why = f"only a simplex network can be restarted, and at most {MAX_RESTARTS} times"
            raise BadConfiguration("this network cannot be restarted", why=why, code="bad_restart")
        restart.check(self.hash, len(self.restarts) + 1, self.parameters.epoch_blocks)
        if self.restarts and restart.base_height < self.restarts[-1].header.height:
            raise BadConfiguration("a restart begins at a lower height than the previous restart", code="bad_restart")
        restarted = replace(self, restarts=(*self.restarts, restart))
        vars(restarted)["founding"] = self.founding  # Its hash is computed once.
        return restarted

    def vouches_for(self, restart: Restart) -> bool:
        """Return whether more than a third of the founders signed a restart, with the keys that this genesis names.

        Only a node knows the current members, so a client can check no more than this. The low threshold lets the check
        pass after most key changes.
        """
        return 3 * len(restart.approving_members({member.name: member.policy for member in self.members})) > len(
            self.members
        )

    def restart_above(self, height: int) -> Restart | None:
        """Return the first restart that a chain of this height has not reached."""
        return next((restart for restart in self.restarts if restart.header.height > height), None)

    def restart_at(self, height: int) -> Restart | None:
        """Return the restart whose restart block has this height."""
        return next((restart for restart in self.restarts if restart.header.height == height), None)

    def excludes(self, header: Header) -> bool:
        """Return whether a restart has abandoned this block.

        The result is False for a block that only closes an epoch, because such a block is not part of any chain.
        """
        if not self.restarts:
            return False
        is_closing = header.height > (header.epoch + 1) * self.parameters.epoch_blocks
        return not is_closing and any(restart.excludes(header) for restart in self.restarts)

    def encode(self) -> bytes:
        if self.restarts:
            return encode(
                (_FORMAT_WITH_RESTARTS, self.founding.encode(), [restart.values() for restart in self.restarts])
            )
        later = Gate.VERSION_IN_GENESIS.applies(self.rules)
        entry = self.application
        return encode(
            [
                _FORMAT_WITH_APPLICATION if entry else 2 if later else 1,
                self.name,
                self.profile,
                self.engine,
                self.time_ms,
                self.parameters.values(),
                [[seat.key, seat.weight, seat.name] for seat in self.validator_set.members],
                [[member.name, member.policy.values(), member.roles] for member in self.members],
                [[register.code, register.depository, register.title] for register in self.registers],
                [[entry.account, entry.amount] for entry in self.money],
                [[stake.account, stake.amount, stake.key] for stake in self.stakes],
                *([self.rules] if later else []),
                *([[entry.name, entry.digest, entry.callers, entry.python]] if entry else []),
            ]
        )

    @classmethod
    def decode(cls, data: bytes) -> Genesis:
        """Decode a genesis. Raises PeerFault if it is malformed, and BadConfiguration if it is inconsistent."""
        values = decode(data, limit_bytes=_MAX_GENESIS_BYTES, what="genesis")
        if type(values) is not tuple or values[:1] != (_FORMAT_WITH_RESTARTS,) or len(values) != 3:
            return cls._decode_founding(data, values)
        entry = Fields(values, what="genesis", count=3, version=_FORMAT_WITH_RESTARTS)
        founding = entry.binary("founding", most=_MAX_GENESIS_BYTES)
        genesis = cls._decode_founding(founding, decode(founding, limit_bytes=_MAX_GENESIS_BYTES, what="genesis"))
        for row in entry.array("restarts", most=MAX_RESTARTS):
            genesis = genesis.restarted(Restart.of(row))
        if not genesis.restarts:
            raise PeerFault("the genesis is not canonically encoded", code="malformed")
        return genesis

    @classmethod
    def _decode_founding(cls, data: bytes, values: object) -> Genesis:
        has_application = type(values) is tuple and values[:1] == (_FORMAT_WITH_APPLICATION,)
        later = has_application or (type(values) is tuple and values[:1] == (2,))
        version = _FORMAT_WITH_APPLICATION if has_application else 2 if later else 1
        entry = Fields(values, what="genesis", count=11 + later + has_application, version=version)
        name, profile, engine = (
            entry.text("name", most=64),
            entry.text("profile", most=32),
            entry.text("engine", most=32),
        )
        time_ms = entry.integer("time_ms")
        numbers = entry.array("parameters", most=len(fields(Parameters)))
        if len(fields(Parameters)) - len(numbers) not in (0, *accumulate(map(len, reversed(OPTIONAL_GROUPS)))):
            raise BadConfiguration(f"the genesis has {len(numbers)} parameters instead of {len(fields(Parameters))}")
        validators = []
        for row in entry.array("validators", most=1_024):
            seat = Fields(row, what="validator", count=3)
            validators.append(Validator(seat.binary("key", 32), seat.integer("weight"), seat.text("name", most=64)))
        members = []
        for row in entry.array("members", most=1_000_000):
            item = Fields(row, what="member", count=3)
            title, policy = item.text("name", most=_MAX_NAME_BYTES), Policy.decode(item.array("policy", most=3))
            members.append(Member(title, policy, tuple(str(role) for role in item.array("roles", most=len(ROLES)))))
        registers = []
        for row in entry.array("registers", most=1_024):
            item = Fields(row, what="register", count=3)
            registers.append(
                Register(
                    item.text("code", most=4),
                    item.text("depository", most=_MAX_NAME_BYTES),
                    item.text("title", most=_MAX_NAME_BYTES),
                )
            )
        money = []
        for row in entry.array("money", most=1_000_000):
            item = Fields(row, what="money", count=2)
            money.append(Money(item.binary("account", 32), item.integer("amount")))
        stakes = []
        for row in entry.array("stakes", most=1_000_000):
            item = Fields(row, what="stake", count=3)
            stakes.append(Stake(item.binary("account", 32), item.integer("amount"), item.binary("key", 32)))
        genesis = cls(
            name,
            time_ms,
            tuple(validators),
            tuple(members),
            tuple(registers),
            Parameters(*numbers),
            profile,
            engine,
            tuple(money),
            tuple(stakes),
            entry.integer("rules") if later else FIRST_RULES,
            exact_parameters=True,
        )
        if has_application:
            item = Fields(entry.array("application", most=4), what="application", count=4)
            named = item.text("name", most=64), item.binary("digest", 32), item.text("callers", most=16)
            genesis = replace(genesis, application=GenesisApplication(*named, item.text("python", most=8)))
        genesis.check()
        if genesis.encode() != data:
            # Its hash would depend on who reads it: validators stand in the order of their keys, roles are texts.
            raise PeerFault("the genesis is not canonically encoded", code="malformed")
        return genesis

    @cached_property
    def hash(self) -> bytes:
        """The hash that identifies the network and its accepted restarts.

        It always begins with the network identifier.
        """
        if self.restarts:
            return self.restarts[-1].genesis_hash
        return tagged_hash(GENESIS_TAG, self.encode())

    @property
    def hashes(self) -> tuple[bytes, ...]:
        """The genesis hash at the network's founding, followed by the hash after each restart."""
        return self.founding.hash, *(restart.genesis_hash for restart in self.restarts)

    @property
    def network_id(self) -> bytes:
        """The network's 8-byte identifier, which every transaction, batch and block carries."""
        return self.hash[:8]

    @cached_property
    def block(self) -> Block:
        """The block of height 0."""
        return genesis_block(
            network_id=self.network_id,
            genesis_hash=self.founding.hash,
            time_ms=self.time_ms,
            validators_hash=self.validator_set.hash,
            rules=self.rules,
        )
