"""A chain with funded accounts, which holds every key and signs transactions."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import count
from typing import Final

from p2pledger.client.access.keyfiles import development_keypair
from p2pledger.client.api.ledger_base import FieldInput, normalise_value
from p2pledger.client.api.outcomes import created_record_id
from p2pledger.engine.ledger import queries
from p2pledger.oversight.verification.offline_chain import Chain, FullBlock
from p2pledger.primitives.chain.activation import NEWEST_RULES
from p2pledger.primitives.chain.genesis import Genesis, Member, Register
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.transactions import Define, Issue, Operation, Transaction, Transfer
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.conversions import convert_integer, convert_text
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import AssetKind, asset_id
from p2pledger.primitives.notation.operations import parse_operation
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.policies import Policy

_ISSUER: Final = "issuer"
_START_MS: Final = 1_772_409_600_000
"""The genesis time: Monday 2026-03-02, at midnight UTC."""
_ISSUE_BYTES: Final = 64
_ENVELOPE_BYTES: Final = 256
"""Upper bounds in bytes: of an encoded ``Issue``, and of a single-signature transaction without its operations."""


class Sandbox(Chain):
    """A ``Chain`` of a new network with one validator, whose accounts are funded and whose keys are all here.

    ``accounts`` names members with the role broker. Each gets the ``holdings``, such as ``{"EUR@BANK": 1_000}``. An
    asset is a currency code or an ISIN, and a register. It has no decimals. The further member ``issuer`` keeps all
    registers and issues all assets. ``overrides`` sets genesis parameters by name, and ``rules`` is the rules version.

    The keys follow from ``seed``, so anybody can compute them, and equal calls give equal blocks. ``opening`` has the
    blocks that funded the accounts. Raises InvalidInput for a name, an amount or a parameter that is not valid.
    """

    def __init__(
        self,
        accounts: Iterable[str],
        holdings: Mapping[str, int],
        *,
        overrides: Mapping[str, int] | None = None,
        rules: int = NEWEST_RULES,
        seed: int = 0,
    ) -> None:
        if isinstance(accounts, str) or _ISSUER in (names := list(map(convert_text, accounts))):
            raise InvalidInput(f"accounts must be a list of names other than {_ISSUER!r}", code="usage")
        seed = convert_integer(seed)
        roles = {_ISSUER: ("bank", "depository", "issuer", "operator", "venue")}
        self._keys = {name: development_keypair(seed, "member", name) for name in (_ISSUER, *names)}
        node_key, assets = development_keypair(seed, "node", _ISSUER), [asset_id(asset) for asset in holdings]
        genesis = Genesis(
            name="sandbox",
            time_ms=_START_MS,
            validators=(Validator(node_key.public_key, 1, _ISSUER),),
            members=tuple(
                Member(name, Policy.of(self._keys[name].public_key), roles.get(name, ("broker",)))
                for name in (_ISSUER, *names)
            ),
            registers=tuple(
                Register(code, _ISSUER, code)
                for code in sorted({asset[12:].rstrip(b"\0").decode() for asset in assets})
            ),
            parameters=Parameters().with_overrides(overrides or {}),
            rules=convert_integer(rules),
        )
        super().__init__(genesis, node_key)
        self._accounts = {member.name: member.account for member in genesis.members}
        self._salts = count()  # Copies share it, so their transactions differ.
        self.opening = tuple(block for asset, units in holdings.items() for block in self._fund(asset, units, names))

    def keypair(self, name: str) -> Keypair:
        """Return a member's key. Raises InvalidInput ``unknown_account``."""
        if name not in self._keys:
            raise InvalidInput(f"there is no account {name!r}", code="unknown_account")
        return self._keys[name]

    def operation(self, name: str, /, **fields: FieldInput) -> Operation:
        """Return any operation by its name and fields. Records take their whole identifiers. Raises InvalidInput."""
        names = Names(self._accounts, {asset: row.decimals for asset, row in queries.assets(self.state)})
        plain = {field: normalise_value(field, value) for field, value in fields.items() if value is not None}
        return parse_operation(name, plain, names, self._salt())

    def record_id(self, operation: Operation) -> str:
        """Return the hexadecimal identifier of the record that an operation creates, or "" if it creates none."""
        return created_record_id(operation)

    def sign(self, operations: Sequence[Operation], payer: str, *others: str | Keypair) -> bytes:
        """Return one transaction of these operations, signed by the named members and with further keys.

        It is valid for the next ``replay_window`` blocks. Raises InvalidInput ``unknown_account``.
        """
        if isinstance(operations, Operation):
            raise InvalidInput("operations must be a list", hint="Write sign([operation], ...)", code="usage")
        valid_until = self.height + self.genesis.parameters.replay_window
        body = Transaction(self.genesis.network_id, valid_until, self._salt(), self.account(payer), tuple(operations))
        return body.sign([each if isinstance(each, Keypair) else self.keypair(each) for each in (payer, *others)])

    def transfer(self, source: str, target: str, asset: str, units: int) -> bytes:
        """Return a transfer of smallest units, signed by ``source``. Raises InvalidInput."""
        transfer = Transfer(self.account(source), self.account(target), asset_id(asset), _checked_units(units))
        return self.sign([transfer], source)

    def _salt(self) -> bytes:
        return next(self._salts).to_bytes(16, "big")

    def _fund(self, asset: str, units: int, names: Sequence[str]) -> Iterable[FullBlock]:
        """Define an asset and issue it, in blocks of one transaction."""
        parameters, identifier, instrument = self.genesis.parameters, asset_id(asset), asset.partition("@")[0]
        kind = AssetKind.MONEY if len(instrument) == 3 else AssetKind.SECURITY
        step = max(
            1, min(parameters.max_operations, (parameters.max_transaction_bytes - _ENVELOPE_BYTES) // _ISSUE_BYTES)
        )
        units = _checked_units(units)
        issues = [Issue(identifier, self._accounts[name], units) for name in names] if units else []
        define = Define(identifier, int(kind), 0, self._accounts[_ISSUER], instrument)
        groups: list[Sequence[Operation]] = [[define], *(issues[at : at + step] for at in range(0, len(issues), step))]
        for operations in groups:
            block = self.build([self.sign(operations, _ISSUER)])
            for reason in self.execute(block).refused().values():
                raise InvalidInput(f"{asset} cannot be issued", why=reason.sentence.rstrip("."), code=reason.title)
            yield block


def _checked_units(units: int) -> int:
    units = convert_integer(units)
    if type(units) is not int or not 0 <= units <= U64_MAX:
        raise InvalidInput(f"an amount must be an integer from 0 to 2^64 - 1, not {units!r}", code="bad_amount")
    return units
