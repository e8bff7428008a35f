"""Read-only queries on a version of the state. A version never changes, so any thread may read it.

Everything comes out in the order of the keys, so two nodes with the same root answer alike. Queries of long tables take
``after`` and ``limit``. For the next page, pass the last key of the answer.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from heapq import heapreplace
from typing import TYPE_CHECKING, Final

from p2pledger._compat.aliases import add_released_names
from p2pledger._compat.imports import moved_names
from p2pledger.engine.ledger.books import Readable
from p2pledger.engine.ledger.tables import (
    Account,
    Asset,
    FinalityRow,
    Holding,
    Issued,
    Lock,
    Native,
    ParameterRow,
    Party,
    Register,
    ReplayRow,
    Stake,
    Staked,
    Table,
    ValidatorsRow,
    engine_key,
    holding_key,
    parameter_key,
    replay_key,
    validators_key,
)
from p2pledger.primitives.chain.parameters import OPTIONAL_NAMES, Parameters
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.deferred import dataclass

__all__ = [
    "HoldingLine",
    "LockLine",
    "account_of",
    "accounts_named",
    "asset_row",
    "assets",
    "holders_of",
    "holding_of",
    "holdings_of",
    "locks_of",
    "parameters_of",
    "parties",
    "party_of",
    "registers",
    "rows",
    "stakes_owned_by",
    "validators_of",
]

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)

_FEW_ACCOUNTS: Final = 16
_PAGE_ROWS: Final = 1_000


@dataclass(frozen=True, slots=True)
class HoldingLine:
    """One line of a statement: an account's holding of an asset."""

    asset: bytes
    account: bytes
    holding: Holding


@dataclass(frozen=True, slots=True)
class LockLine:
    """The amount of a holding that one controller may release."""

    asset: bytes
    account: bytes
    controller: bytes
    amount: int


def rows(
    version: Readable, table: int, prefix: bytes = b"", after: bytes | None = None
) -> Iterator[tuple[bytes, bytes]]:
    """Yield a table's encoded rows with a prefix and after ``after``, in key order, reading page by page."""
    while True:
        page = version.scan(table, prefix, after, _PAGE_ROWS)
        yield from page
        if len(page) < _PAGE_ROWS:
            return
        after = page[-1][0]


def assets(version: Readable) -> Iterator[tuple[bytes, Asset]]:
    for key, row in rows(version, Table.ASSETS):
        yield key, Asset.decode(row)


def asset_row(version: Readable, asset: bytes) -> Asset | None:
    row = version.get(Table.ASSETS, asset)
    return None if row is None else Asset.decode(row)


def account_of(version: Readable, account: bytes) -> Account | None:
    row = version.get(Table.ACCOUNTS, account)
    return None if row is None else Account.decode(row)


def party_of(version: Readable, account: bytes) -> Party | None:
    row = version.get(Table.PARTIES, account)
    return None if row is None else Party.decode(row)


def parties(version: Readable) -> Iterator[tuple[bytes, Party]]:
    for key, row in rows(version, Table.PARTIES):
        yield key, Party.decode(row)


def accounts_named(version: Readable, name: str) -> tuple[bytes, ...]:
    """Return the accounts of the parties with this name, in key order."""
    return tuple(account for account, party in parties(version) if party.name == name)


def registers(version: Readable) -> Iterator[tuple[bytes, Register]]:
    """Yield each register with its 4-byte code."""
    for key, row in rows(version, Table.REGISTERS):
        yield key, Register.decode(row)


def parameters_of(version: Readable) -> Parameters:
    """Return the parameters in the state. A missing one means that the state is broken, unless it is optional."""
    values = []
    for number, name in enumerate(Parameters.__dataclass_fields__, 1):
        row = version.get(Table.PARAMETERS, parameter_key(number))
        assert row is not None or name in OPTIONAL_NAMES, f"the state is broken: parameter {number} is missing"
        values.append(0 if row is None else ParameterRow.decode(row).value)
    return Parameters(*values)


def validators_of(version: Readable, epoch: int) -> Validators | None:
    row = version.get(Table.VALIDATORS, validators_key(epoch))
    return None if row is None else ValidatorsRow.decode(row).validators(epoch)


def read_replay_row(version: Readable, valid_until: int, transaction_id: bytes) -> ReplayRow | None:
    """Return a transaction's stored outcome. The state keeps it until its ``valid_until`` has passed."""
    row = version.get(Table.REPLAY, replay_key(valid_until, transaction_id))
    return None if row is None else ReplayRow.decode(row)


def holding_of(version: Readable, asset: bytes, account: bytes) -> Holding:
    """Return a holding. It is all zeros if nothing is held, or the asset or account does not exist."""
    row = version.get(Table.HOLDINGS, holding_key(asset, account))
    return Holding() if row is None else Holding.decode(row)


def holdings_of(version: Readable, account: bytes) -> Iterator[HoldingLine]:
    """Yield an account's holding of each asset that it holds."""
    for asset, _ in rows(version, Table.ASSETS):
        row = version.get(Table.HOLDINGS, holding_key(asset, account))
        if row is not None:
            yield HoldingLine(asset, account, Holding.decode(row))


def holdings_of_all(version: Readable, accounts: Sequence[bytes]) -> Iterator[HoldingLine]:
    """Yield the holdings of each account in turn. The accounts after the first must be in ascending order.

    With many accounts, it skips ahead to each asset's next holder. So an asset costs at most two rows for each of its
    holders, however many empty accounts there are, such as those of finished programs.
    """
    first = len(accounts) if len(accounts) <= _FEW_ACCOUNTS else 1
    for account in accounts[:first]:
        yield from holdings_of(version, account)
    waiting = [(first, asset) for asset, _ in rows(version, Table.ASSETS)] if accounts[first:] else []
    while waiting and waiting[0][0] < len(accounts):
        at, asset = waiting[0]
        after = holding_key(asset, accounts[at])
        if (row := version.get(Table.HOLDINGS, after)) is not None:
            yield HoldingLine(asset, accounts[at], Holding.decode(row))
        found = version.scan(Table.HOLDINGS, asset, after, 1)
        heapreplace(waiting, (bisect_left(accounts, found[0][0][16:], at + 1) if found else len(accounts), asset))


def holders_of(
    version: Readable, asset: bytes, *, after: bytes | None = None, limit: int = _PAGE_ROWS
) -> list[HoldingLine]:
    """Return up to ``limit`` holders of one asset after the account ``after``, ordered by account."""
    last = None if after is None else holding_key(asset, after)
    page = version.scan(Table.HOLDINGS, asset, last, limit)
    return [HoldingLine(asset, key[16:], Holding.decode(row)) for key, row in page]


def locks_of(version: Readable, asset: bytes, account: bytes) -> Iterator[LockLine]:
    """Yield the locks on one holding, ordered by the controller's account."""
    for key, row in rows(version, Table.LOCKS, asset + account):
        yield LockLine(asset, account, key[48:], Lock.decode(row).amount)


def native_balance(version: Readable, account: bytes) -> int:
    """Return an account's free native money, which excludes its stakes."""
    row = version.get(Table.NATIVE, account)
    return 0 if row is None else Native.decode(row).free


def stakes_owned_by(version: Readable, account: bytes) -> Iterator[tuple[bytes, Stake]]:
    """Yield (identifier, stake) of an account's stakes, by identifier. It reads the whole table."""
    for identifier, row in rows(version, Table.STAKES):
        stake = Stake.decode(row)
        if stake.account == account:
            yield identifier, stake


def confirmation_depth(version: Readable, asset: bytes) -> int:
    """Return the confirmation depth that an asset's holders require; 0 means waiting for the engine's finality."""
    row = version.get(Table.FINALITY, asset)
    return 0 if row is None else FinalityRow.decode(row).confirmations


def check_native_supply(version: Readable) -> list[str]:
    """Return a message for each inconsistency in the native money; an empty list if there is none.

    Free plus staked money must equal the amount issued, and each key's total must equal the sum of its stakes.
    """
    row = version.get(Table.ENGINE, engine_key(0))
    issued = 0 if row is None else Issued.decode(row).amount
    free = sum(Native.decode(data).free for _, data in rows(version, Table.NATIVE))
    behind: dict[bytes, Staked] = {}
    for _, data in rows(version, Table.STAKES):
        stake = Stake.decode(data)
        before = behind.get(stake.key, Staked())
        behind[stake.key] = Staked(before.amount + stake.amount, before.rows + 1)
    staked = sum(entry.amount for entry in behind.values())
    findings = []
    if free + staked != issued:
        findings.append(f"{free} of native money are free and {staked} staked, but {issued} were issued")
    if {key: Staked.decode(data) for key, data in rows(version, Table.STAKED)} != behind:
        findings.append("the total stake of a key differs from the sum of its stakes")
    return findings


add_released_names(__name__)
