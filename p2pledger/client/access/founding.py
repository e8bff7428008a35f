"""Founders agree on a genesis without sharing a machine or a secret.

The founding file lists their cards and the parameters. Each founder signs it with its member key and its node key,
which also proves that it holds them. The signatures cover the hash of the genesis and the file's *canonical text*:
every parameter spelled out, founders by name. So comments, order and line ends do not matter. A signature file carries
that text, so an error can name the founder and the field that differ.

A setting that a file omits has a fixed value, so the file gives the same genesis in every release. Some of these values
are unsafe for a new network (``founding_defaults``), so a draft states those settings, and nobody signs without them.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, replace
from functools import cached_property
from pathlib import Path
from typing import Any, Final

from p2pledger.client.access.access_settings import ACCESS_PARAMETERS
from p2pledger.client.access.cards import InstitutionCard, parse_cards, read_small_file, read_toml, toml_lines
from p2pledger.client.access.development import STAKED_ENGINES, resolve_profile_and_engine
from p2pledger.engine.directory.signed_files import approvals_text, parse_approvals
from p2pledger.primitives.chain.genesis import (
    Genesis,
    GenesisApplication,
    Member,
    Money,
    Register,
    Stake,
    founding_defaults,
)
from p2pledger.primitives.chain.pace import default_parameters
from p2pledger.primitives.chain.parameters import Parameters, reject_vote_only_parameters, unused_parameter_warnings
from p2pledger.primitives.chain.retired_rules import refuse_founding
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, P2PLedgerError
from p2pledger.primitives.hashing import FOUNDING_TAG, tagged_hash
from p2pledger.primitives.keys import Keypair, verify
from p2pledger.primitives.names import account_of_key, genesis_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.text.saved_text import parse_json_file, parse_toml_file, require_text
from p2pledger.primitives.text.toml_tables import TomlTable

_SCHEMA: Final = "p2pledger.founding/1"
_SIGNATURE_SCHEMA: Final = "p2pledger.founding.signature/1"
_TOP_LEVEL_FIELDS: Final = {
    "name": str,
    "time_ms": int,
    "profile": str,
    "engine": str,
    "rules": int,
    "money": int,
    "stake": int,
}
_DEFAULT_FILE_RULES: Final = 6
"""The rules version of a file that names none. It is fixed, so that a signed file keeps its genesis."""
_EXPLAINED_PARAMETERS: Final = {
    **ACCESS_PARAMETERS,
    "voted_powers": "Who appoints regulators and auditors. 0: an operator alone. 1: a vote of the members.",
    "retention_days": "Business days for which finished records stay in the state. 0: for ever, so it keeps growing.",
}
_INITIAL_BALANCE: Final = 10**9
_INITIAL_STAKE: Final = 10**6
_MAX_SHOWN_DIFFERENCES: Final = 5
_MIN_TRANSACTION_BYTES: Final = 512
_MIN_REPLAY_WINDOW: Final = 8
_MIN_TIMEOUT_CAP_MS: Final = 100
_MAX_DIFFICULTY: Final = 2**40
_MAX_AHEAD_MS: Final = 3_600_000


@dataclass(frozen=True)
class FoundingFile:
    """A founding file: the founders' cards and the settings of a new network.

    ``money`` is the initial native money of each founder and validator node, and ``stake`` the stake per unit of
    validator weight.
    """

    name: str
    time_ms: int
    profile: str
    engine: str
    rules: int
    money: int
    stake: int
    parameters: Parameters
    members: tuple[InstitutionCard, ...]
    application: GenesisApplication | None = None

    @classmethod
    def make(
        cls,
        head: Mapping[str, Any],
        parameters: Mapping[str, Any],
        members: Sequence[InstitutionCard],
        application: GenesisApplication | None = None,
    ) -> FoundingFile:
        """Build a founding file.

        ``head`` has the file's top-level fields, of which ``name`` and ``time_ms`` are required. Raises
        BadConfiguration unless the genesis is valid.
        """
        table = TomlTable(head, error=BadConfiguration).check_keys(_TOP_LEVEL_FIELDS)
        for name, kind in _TOP_LEVEL_FIELDS.items():
            value = table.get(name, kind, None if name in ("name", "time_ms") else kind())
            if not (0 <= value < 2**63 if isinstance(value, int) else str(value).isprintable()):
                wanted = "a string of one line" if kind is str else "a whole number that is not negative"
                table.refuse(f"{name} must be {wanted}")
        try:
            reject_vote_only_parameters(parameters)
        except InvalidInput as error:
            raise BadConfiguration(error.what, hint=error.hint) from None
        TomlTable(parameters, label="[parameters]", error=BadConfiguration).check_keys(asdict(Parameters()))
        profile, engine = resolve_profile_and_engine(head.get("profile", ""), head.get("engine", ""))
        rules = head.get("rules", NEWEST_RULES)
        usual = default_parameters(engine, rules)
        if profile == "public":
            usual = replace(usual, least_fee=1, block_reward=1_000)
        founding = cls(
            head["name"],
            head["time_ms"],
            profile,
            engine,
            rules,
            head.get("money", _INITIAL_BALANCE if profile == "public" or engine in STAKED_ENGINES else 0),
            head.get("stake", _INITIAL_STAKE if engine in STAKED_ENGINES else 0),
            replace(usual, **parameters),
            tuple(sorted(members, key=lambda card: card.name)),
            application,
        )
        founding._check()
        return founding

    def _check(self) -> None:
        for name, times in Counter(card.name for card in self.members).items():
            if times > 1:
                raise BadConfiguration(f"{times} founders have the same name {name}")
        owners: dict[str, str] = {}
        for card in self.members:
            if not card.is_member:
                hint = "Leave its card out: it can join after the network has started"
                raise BadConfiguration(f"{card.name} has no role, so it cannot be a founder", hint=hint)
            things = [f"key {key}" for key in (card.member_key, card.node_key) if key]
            things += [f"register {code}" for code in card.registers]
            for thing in things + [f"address {card.address.replace('.:', ':')}"] * card.is_validator:
                if thing in owners:
                    raise BadConfiguration(f"{owners[thing]} and {card.name} have the same {thing}")
                owners[thing] = card.name
        if not 0 < len(self.validators) <= 1_024:
            raise BadConfiguration(f"1 to 1,024 founders must be validators, not {len(self.validators)}")
        self.genesis.check()

    @classmethod
    def of(cls, values: Mapping[str, Any], where: str) -> FoundingFile:
        head = {
            name: value
            for name, value in values.items()
            if name not in ("schema", "parameters", "members", "application")
        }
        head.setdefault("rules", _DEFAULT_FILE_RULES)
        try:
            if values.get("schema") != _SCHEMA:
                hint = f'Write one with "p2pledger network genesis draft", or begin yours with: schema = "{_SCHEMA}"'
                raise BadConfiguration("this is not a founding file", why=f"its schema is not {_SCHEMA}", hint=hint)
            parameters = TomlTable(values, error=BadConfiguration).get("parameters", dict, {})
            return cls.make(head, parameters, parse_cards(values, where), _parse_application(values))
        except InvalidInput as error:
            error.where = where
            raise

    @classmethod
    def load(cls, path: Path) -> FoundingFile:
        return cls.of(read_toml(path, "founding file"), str(path))

    @classmethod
    def load_for_signing(cls, path: Path) -> FoundingFile:
        """Load the file of a new network.

        Raises InvalidInput ``old_rules``, or BadConfiguration ``setting_missing`` if it omits a founders' choice.
        """
        founding = cls.of(values := read_toml(path, "founding file"), str(path))
        refuse_founding(rules := values.get("rules", NEWEST_RULES))
        defaults = founding_defaults(founding.profile, founding.engine, rules, founding.application)
        missing = {name: value for name, value in defaults.items() if name not in values.get("parameters", {})}
        present = {name: getattr(founding.parameters, name) for name in missing}
        if "rules" not in values:
            missing, present = {"rules": rules, **missing}, {"rules": founding.rules, **present}
        if names := [name for name in missing if missing[name] != present[name]]:
            safe, omitted = (", ".join(f"{name} = {each[name]}" for name in names) for each in (missing, present))
            raise BadConfiguration(
                f"the founding file does not state {', '.join(names)}",
                where=str(path),
                why=f"the network would have {omitted}",
                hint=f"For a new network, add {safe} (rules at the top, the others under [parameters]). "
                "To keep the signatures that founders have already made, state the former parameters instead",
                code="setting_missing",
            )
        return founding

    @classmethod
    def parse(cls, text: str, where: str) -> FoundingFile:
        return cls.of(parse_toml_file(text, where, "the founding file", error=BadConfiguration), where)

    @property
    def validators(self) -> list[InstitutionCard]:
        return [card for card in self.members if card.is_validator]

    @cached_property
    def text(self) -> str:
        """The canonical text. Changing any byte of its format invalidates existing signatures."""
        return self._format(toml_lines(self.parameters.values_by_name()))

    @property
    def annotated_text(self) -> str:
        """The text that founders review. It states and explains the founders' choices, even those that are 0."""
        others = self.parameters.values_by_name()
        choices = [f"# {text}\n{name} = {others.pop(name, 0)}\n" for name, text in _EXPLAINED_PARAMETERS.items()]
        return self._format("".join(choices) + "\n" + toml_lines(others))

    def _format(self, parameters: str) -> str:
        head = toml_lines({"schema": _SCHEMA, **{name: getattr(self, name) for name in _TOP_LEVEL_FIELDS}})
        tables = ["[parameters]\n" + parameters]
        if entry := self.application:
            named = {"class": entry.name, "hash": entry.digest.hex(), "callers": entry.callers, "python": entry.python}
            tables.append("[application]\n" + toml_lines(named))
        return "\n".join([head, *tables, *(card.toml() for card in self.members)])

    @cached_property
    def genesis(self) -> Genesis:
        cards = self.members
        seats = tuple(Validator(bytes.fromhex(card.node_key), card.weight, card.name) for card in self.validators)
        accounts = [genesis_account_id(card.name) for card in cards] + [account_of_key(seat.key) for seat in seats]
        return Genesis(
            self.name,
            self.time_ms,
            seats,
            tuple(Member(card.name, Policy.of(bytes.fromhex(card.member_key)), card.roles) for card in cards),
            tuple(Register(code, card.name, f"Register {code}") for card in cards for code in card.registers),
            self.parameters,
            self.profile,
            self.engine,
            tuple(Money(account, self.money) for account in accounts if self.money),
            tuple(
                Stake(genesis_account_id(seat.name), self.stake * seat.weight, seat.key) for seat in seats if self.stake
            ),
            self.rules,
            application=self.application,
            exact_parameters=True,
        )

    @cached_property
    def message(self) -> bytes:
        """The message that founders sign."""
        return FOUNDING_TAG + tagged_hash(FOUNDING_TAG, self.genesis.hash + self.text.encode())

    def sign_as_founder(self, own: InstitutionCard, keypairs: Sequence[Keypair]) -> Signature:
        """Sign the file as the founder whose card is ``own``.

        Raises InvalidInput unless the file lists that card unchanged, apart from its weight.
        """
        listed = next((card for card in self.members if card.name == own.name), None)
        if listed is None:
            hint = "Give your card.toml to whoever drafts the file"
            raise InvalidInput(f"{own.name} is not among the founders", hint=hint, code="not_a_founder")
        if found := list(_differences(asdict(listed), asdict(replace(own, weight=listed.weight)))):
            raise InvalidInput(
                f"the entry for {own.name} in the founding file differs from its card",
                why="; ".join(found),
                hint="Have the file corrected, or change card.toml if you agree",
                code="card_differs",
            )
        return Signature(own.name, self.text, {keypair.public_key: keypair.sign(self.message) for keypair in keypairs})

    def missing_signers(self, signatures: Mapping[bytes, bytes]) -> list[str]:
        """Return the names of the founders whose signatures are missing or invalid."""

        def has_signed(key: bytes) -> bool:
            return key in signatures and verify(key, signatures[key], self.message)

        return [
            card.name
            for card in self.members
            if not all(has_signed(bytes.fromhex(key)) for key in (card.member_key, card.node_key) if key)
        ]

    def risk_warnings(self, now_ms: int) -> list[str]:
        """Return a sentence for each setting that could leave the network unable to make blocks or to vote."""
        given = self.parameters
        least_cap_ms = max(_MIN_TIMEOUT_CAP_MS, 2 * given.block_interval_ms)
        checks = (
            (
                given.max_transaction_bytes < _MIN_TRANSACTION_BYTES,
                f"max_transaction_bytes is below {_MIN_TRANSACTION_BYTES}, so a proposal may not fit",
            ),
            (
                given.replay_window < _MIN_REPLAY_WINDOW,
                f"replay_window is below {_MIN_REPLAY_WINDOW}, so transactions may expire before they are ordered",
            ),
            (given.lane_bytes < given.max_batch_bytes, "lane_bytes is below max_batch_bytes, so a batch may not fit"),
            (
                self.engine == "simplex" and given.view_timeout_cap_ms < least_cap_ms,
                f"view_timeout_cap_ms is below {least_cap_ms}, so every view may end before its block",
            ),
            (
                self.engine == "pow" and given.initial_difficulty > _MAX_DIFFICULTY,
                "initial_difficulty is above 2^40, so the first block may never be found",
            ),
            (self.money < given.least_fee * 2, "money does not pay the fees of a proposal and a vote"),
            (self.time_ms > now_ms + _MAX_AHEAD_MS, "time_ms lies in the future, and no block is made before it"),
        )
        return [sentence for applies, sentence in checks if applies]

    def unused_setting_warnings(self) -> list[str]:
        """Return a sentence for each setting that has no effect."""
        given, usual = asdict(self.parameters), asdict(Parameters())
        found = unused_parameter_warnings(self.engine, [name for name in given if given[name] != usual[name]])
        if self.stake and self.engine not in STAKED_ENGINES:
            found.append(f"stake only locks money under {self.engine}")
        if given["halving_blocks"] and not given["block_reward"]:
            found.append("halving_blocks has no effect without block_reward")
        return found + [sentence for card in self.members for sentence in card.unused_setting_warnings()]

    def differences(self, other: FoundingFile) -> list[str]:
        """Describe each field in which this founding file differs from another."""
        mine, theirs = ({card.name: asdict(card) for card in one.members} for one in (self, other))
        heads = [
            {name: getattr(one, name) for name in _TOP_LEVEL_FIELDS} | asdict(one.parameters) for one in (self, other)
        ]
        found = [*_differences(*heads)]
        found += [f"{name} is {'added' if name in mine else 'left out'}" for name in sorted(mine.keys() ^ theirs)]
        for name in sorted(mine.keys() & theirs):
            found += [f"{name}'s {one}" for one in _differences(mine[name], theirs[name])]
        return found


def _parse_application(values: Mapping[str, Any]) -> GenesisApplication | None:
    if "application" not in values:
        return None
    given = TomlTable(values, error=BadConfiguration).get("application", dict, {})
    table = TomlTable(given, label="[application]", error=BadConfiguration)
    table.check_keys(("class", "hash", "callers", "python"))
    name, digest = table.get("class", str, None), table.get("hash", str, None)
    if not re.fullmatch("[0-9a-f]{64}", digest):
        table.refuse("hash must be 64 hexadecimal digits")
    callers, python = table.get("callers", str, "members"), table.get("python", str, None)
    return GenesisApplication(name, bytes.fromhex(digest), callers, python)


def _differences(found: Mapping[str, Any], expected: Mapping[str, Any]) -> Iterator[str]:
    for name in found:
        if found[name] != expected[name]:
            one, other = (json.dumps(values[name], ensure_ascii=False) for values in (found, expected))
            yield f"{name} is {one}, not {other}"


@dataclass(frozen=True, slots=True)
class Signature:
    """A signature file: the text that one founder signed, and the founder's signatures by public key."""

    founder: str
    text: str
    by_key: Mapping[bytes, bytes]

    def encode(self) -> bytes:
        values = {"founder": self.founder, "signatures": approvals_text(self.by_key.items()), "founding": self.text}
        return (json.dumps({"schema": _SIGNATURE_SCHEMA, **values}, indent=2) + "\n").encode()

    @classmethod
    def load(cls, path: Path) -> Signature:
        values = parse_json_file(
            read_small_file(path, "signature file"), str(path), "signature file", error=BadConfiguration
        )
        try:
            if not isinstance(values, dict) or values.get("schema") != _SIGNATURE_SCHEMA:
                raise ValueError(f"its schema is not {_SIGNATURE_SCHEMA}")
            founder, text = (require_text(values.get(name), name) for name in ("founder", "founding"))
            if not founder.isprintable():
                raise ValueError(f"{founder!r} is not a valid name")
            return cls(founder, text, dict(parse_approvals(values.get("signatures"))))
        except ValueError as error:
            hint = "Each founder writes one with: p2pledger network genesis sign"
            raise BadConfiguration("this is not a signature file", where=str(path), why=str(error), hint=hint) from None


def verify_founder_signatures(founding: FoundingFile, signatures: Sequence[Signature]) -> dict[bytes, bytes]:
    """Verify the signatures of all founders, and return them by public key.

    Raises P2PLedgerError ``founders_disagree``, ``not_a_founder``, ``bad_signature`` or ``signature_missing``, naming
    the founder.
    """
    others: dict[str, list[str]] = {}
    for one in signatures:
        if one.text != founding.text:
            others.setdefault(one.text, []).append(one.founder)
    if others:
        reported = []
        for text, names in others.items():
            found = FoundingFile.parse(text, f"the signature of {names[0]}").differences(founding) or [
                "the layout differs"
            ]
            more = [f"{len(found) - _MAX_SHOWN_DIFFERENCES} more"] if len(found) > _MAX_SHOWN_DIFFERENCES else []
            reported.append(
                f"{', '.join(names)} signed a file in which {'; '.join(found[:_MAX_SHOWN_DIFFERENCES] + more)}"
            )
        hint = "Agree on one file, and let those who signed another sign again"
        raise P2PLedgerError(
            "the founders have signed different founding files",
            why=" | ".join(reported),
            hint=hint,
            code="founders_disagree",
        )
    keys = {card.name: (card.member_key, card.node_key) for card in founding.members}
    given = {one.founder for one in signatures}
    if strangers := sorted(given - keys.keys()):
        raise P2PLedgerError(f"not among the founders: {', '.join(strangers)}", code="not_a_founder")
    by_key = {key: made for one in signatures for key, made in one.by_key.items() if key.hex() in keys[one.founder]}
    missing, hint = founding.missing_signers(by_key), "Each signs on its own machine: p2pledger network genesis sign"
    if forged := [name for name in missing if name in given]:
        raise P2PLedgerError(f"the signature of {', '.join(forged)} is not valid", hint=hint, code="bad_signature")
    if missing:
        what = f"signatures are missing from {len(missing)} of {len(keys)} founders: {', '.join(missing)}"
        raise P2PLedgerError(what, hint=hint, code="signature_missing")
    return by_key
