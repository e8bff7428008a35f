"""Builds the transactions that give a new ledger its assets and their first holders.

A genesis has accounts and registers but no assets. These are made by ordinary transactions, signed by whoever keeps
the register: it defines its assets, then issues units to members. Where two registers keep one instrument, their
depositories may link them. Many operations go into one transaction.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from decimal import Decimal
from hashlib import sha256
from itertools import islice, permutations
from typing import TYPE_CHECKING, Final

from p2pledger.client.access.consortium import Consortium, MemberPlan
from p2pledger.primitives.chain.transactions import Define, Issue, Transaction
from p2pledger.primitives.conversions import convert_integer
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.market.instruments import Accredit, Describe, InstrumentStatus, Nature, SetStatus
from p2pledger.primitives.market.links import AgreeLink
from p2pledger.primitives.names import AssetKind, asset_id, register_code, suggest_name
from p2pledger.primitives.reasons import Reason, reason_message
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.amounts import number_text, parse_amount
from p2pledger.primitives.text.dates import DAY_MS

if TYPE_CHECKING:  # A sandbox uses this file, and loads no client.
    from p2pledger.client.api.client import Client

type Holding = int | str | Decimal
"""Smallest units, or an amount such as "100.00", whose digits also give a new asset its decimals."""
_MAX_DECIMALS: Final = 18
_ISIN_CHARACTERS: Final = 12
"""The length of an ISIN, which distinguishes a security's name from a money's."""
_OPERATION_BYTES: Final = 200
"""An upper bound on the size of a Define or Issue operation, used to keep a transaction within its limit."""


@dataclass(frozen=True, slots=True)
class AssetPlan:
    """An asset to define. ``asset`` is its name as users write it; its issuer comes from ``issuers_of``."""

    asset: str
    kind: AssetKind
    decimals: int
    name: str


async def carry_out(client: Client, transactions: Sequence[bytes], failure: str, *, timeout_s: float) -> None:
    """Submit transactions and wait until all are final.

    If one is refused, raise P2PLedgerError ``not_opened`` with the message ``failure``.
    """
    for outcome in await client.submit_and_wait(transactions, timeout_s=timeout_s):
        if outcome.code:
            why = f"{reason_message(outcome.code)} (operation {outcome.operation})"
            if outcome.code == Reason.NOT_ACCREDITED:
                why += "; these assets need a network with accredited_issuers=0"
            raise P2PLedgerError(failure, why=why, code="not_opened")


def sample_assets() -> tuple[AssetPlan, ...]:
    """Return the sample assets: money, a bond that both depositories keep, and a share.

    They allow every kind of trade.
    """
    return (
        AssetPlan("CNY@ICBC", AssetKind.MONEY, 2, "Renminbi"),
        AssetPlan("CND100000017@CCDC", AssetKind.SECURITY, 0, "Government bond"),
        AssetPlan("CND100000017@CSDC", AssetKind.SECURITY, 0, "Government bond"),
        AssetPlan("CNE100000007@CSDC", AssetKind.SECURITY, 0, "Sample share"),
    )


def sample_holdings(consortium: Consortium) -> dict[tuple[str, str], int]:
    """Return the sample units by (asset, member). Each broker gets a million of each security, and a billion fen."""
    brokers = [member.name for member in consortium.genesis.members if "broker" in member.roles]
    return {
        (plan.asset, broker): 10**9 if plan.kind is AssetKind.MONEY else 10**6
        for plan in sample_assets()
        for broker in brokers
    }


def plain_assets(assets: Iterable[str]) -> list[AssetPlan]:
    """Return the plans of assets without decimals, each a currency code or an ISIN with its register."""
    instruments = {asset: asset.partition("@")[0] for asset in assets}
    return [
        AssetPlan(asset, AssetKind.MONEY if len(instrument) == 3 else AssetKind.SECURITY, 0, instrument)
        for asset, instrument in instruments.items()
    ]


def plan_members(members: Iterable[MemberPlan | str] | Mapping[str, Sequence[str]]) -> tuple[MemberPlan, ...]:
    """Return the plans of members that are given as plans, as names of brokers, or as roles by name."""
    if not isinstance(members, Mapping):
        return tuple(each if isinstance(each, MemberPlan) else MemberPlan(each, ("broker",)) for each in members)
    for name, roles in members.items():
        if isinstance(roles, str) or not isinstance(roles, Iterable):
            raise InvalidInput(f"the roles of {name!r:.80} must be a list, such as ['broker']", code="usage")
    return tuple(MemberPlan(name, tuple(roles)) for name, roles in members.items())


def plan_holding(asset: str, holding: Holding, known: Iterable[AssetPlan] = ()) -> tuple[AssetPlan, int]:
    """Return the asset's plan, from ``known`` if it is there, and the smallest units. Raises InvalidInput."""
    asset_id(asset)
    plan = next((each for each in known if each.asset == asset), None)
    if not isinstance(holding, str | Decimal):
        units = convert_integer(holding)
        if type(units) is not int or not 0 <= units < 2**64:
            what = f"the holding of {asset} must be an integer from 0 to 2^64 - 1, or a text such as '100.00'"
            raise InvalidInput(f"{what}, not {holding!r:.80}", code="bad_amount")
        return plan or plain_assets([asset])[0], units
    text = number_text(holding)
    if (decimals := len(text.strip().partition(".")[2])) > _MAX_DECIMALS:
        raise InvalidInput(f"the holding of {asset} has more than {_MAX_DECIMALS} decimals", code="bad_amount")
    plan = plan or replace(plain_assets([asset])[0], decimals=decimals)
    return plan, parse_amount(text, plan.decimals, asset)


def keepers_of_holdings(holdings: Mapping[str, Holding], kept: Collection[str]) -> list[MemberPlan]:
    """Return a member for each register of these assets that is not ``kept`` yet, named by its code.

    Raises InvalidInput for an invalid asset or amount.
    """
    for asset, holding in holdings.items():
        if not 0 < plan_holding(asset, holding)[1] < 2**63:
            what = f"the holding of {asset} must be from 1 to 2^63 - 1 smallest units, not {holding!r}"
            raise InvalidInput(what, code="bad_amount")
    codes = sorted({asset.partition("@")[2] for asset in holdings} - set(kept))
    return [MemberPlan(code, ("bank", "depository", "issuer"), code) for code in codes]


def define_transactions(
    consortium: Consortium, plans: Iterable[AssetPlan], *, valid_until: int, fee: int | None = None
) -> list[bytes]:
    """Return signed transactions that define the assets. Submit them before those that issue units."""
    listed = list(plans)
    issuers = issuers_of(consortium, [plan.asset for plan in listed])
    return _signed(
        consortium,
        (
            (
                (keeper_of(consortium, plan.asset), issuers[plan.asset]),
                Define(
                    asset_id(plan.asset),
                    int(plan.kind),
                    plan.decimals,
                    consortium.account(issuers[plan.asset]),
                    plan.name,
                ),
            )
            for plan in listed
        ),
        valid_until,
        fee,
    )


def admit_transactions(
    consortium: Consortium, plans: Sequence[AssetPlan], *, valid_until: int, fee: int
) -> list[bytes]:
    """Return the transactions that the sample securities need before their issue under ``accredited_issuers``.

    Each issuer is a depository, and accredits itself for a year.
    """
    genesis, issuers = consortium.genesis, issuers_of(consortium, [plan.asset for plan in plans])
    transactions: list[bytes] = []
    for plan in plans:
        if genesis.parameters.accredited_issuers and plan.kind is AssetKind.SECURITY and plan in sample_assets():
            signers = keeper_of(consortium, plan.asset), issuers[plan.asset]
            (keeper, issuer), asset, day = (
                map(consortium.account, signers),
                asset_id(plan.asset),
                genesis.time_ms // DAY_MS,
            )
            cfi, ticker = ("DBFTFR", "BOND") if plan.asset.startswith("CND") else ("ESVUFR", "SHARE")
            operations = (
                Accredit(issuer, issuer, genesis.time_ms + 365 * DAY_MS),
                Describe(keeper, asset, Nature.NATIVE, cfi, "", ticker, "CNY", 0, day, 0, "China"),
                SetStatus(keeper, asset, InstrumentStatus.ACTIVE),
            )
            transactions += _signed(consortium, ((signers, each) for each in operations), valid_until, fee)
    return transactions


def issue_transactions(
    consortium: Consortium, holdings: Mapping[tuple[str, str], int], *, valid_until: int, fee: int | None = None
) -> list[bytes]:
    """Return signed transactions that issue these units, given by (asset, member).

    If several registers keep an instrument, ``holdings`` must include all its assets.
    """
    issuers = issuers_of(consortium, {asset for asset, _ in holdings})
    return _signed(
        consortium,
        (
            ((issuers[asset],), Issue(asset_id(asset), consortium.account(member), units))
            for (asset, member), units in holdings.items()
        ),
        valid_until,
        fee,
    )


def link_transactions(
    consortium: Consortium, kept: Mapping[str, Sequence[str]], limits: Mapping[str, int], *, valid_until: int
) -> list[bytes]:
    """Return signed transactions by which depositories link their registers in both directions.

    ``kept`` maps each instrument to the codes of its registers, and ``limits`` to the units that may cross to the other
    register.
    """
    by_keepers: dict[tuple[str, str], list[Operation]] = {}
    for instrument, registers in kept.items():
        for source, target in permutations(registers, 2):
            link = AgreeLink(
                register_code(source),
                register_code(target),
                instrument.encode().ljust(12, b"\0"),
                limits[instrument],
            )
            one, other = sorted(keeper_of(consortium, f"{instrument}@{code}") for code in (source, target))
            by_keepers.setdefault((one, other), []).append(link)
    return [
        transaction
        for keepers, operations in by_keepers.items()
        for transaction in _transactions(consortium, operations, keepers, valid_until)
    ]


def issuers_of(consortium: Consortium, assets: Iterable[str]) -> dict[str, str]:
    """Return each asset's issuer, which is the keeper of its register.

    A security in several registers needs a single issuer in order to cross between them. That is the keeper of the
    register whose code sorts first.
    """
    listed = sorted(assets)
    first: dict[str, str] = {}
    for asset in listed:
        first.setdefault(asset.partition("@")[0], asset)
    is_security = {asset: len(asset.partition("@")[0]) == _ISIN_CHARACTERS for asset in listed}
    return {
        asset: keeper_of(consortium, first[asset.partition("@")[0]] if is_security[asset] else asset)
        for asset in listed
    }


def keeper_of(consortium: Consortium, asset: str) -> str:
    """Return the name of the member that keeps an asset's register. Raises InvalidInput for an unknown register."""
    code = asset.partition("@")[2]
    for register in consortium.genesis.registers:
        if register.code == code:
            return register.depository
    known = [register.code for register in consortium.genesis.registers]
    raise InvalidInput(f"there is no register {code!r}", hint=suggest_name(code, known), code="unknown_register")


def _signed(
    consortium: Consortium, operations: Iterable[tuple[tuple[str, ...], Operation]], valid_until: int, fee: int | None
) -> list[bytes]:
    """Return signed transactions for (signers, operation) pairs. Operations with the same signers are combined."""
    by_signers: dict[tuple[str, ...], list[Operation]] = {}
    for signers, operation in operations:
        by_signers.setdefault(tuple(dict.fromkeys(signers)), []).append(operation)
    return [
        transaction
        for signers, items in by_signers.items()
        for transaction in _transactions(consortium, items, signers, valid_until, fee)
    ]


def _transactions(
    consortium: Consortium,
    operations: Sequence[Operation],
    signers: Sequence[str],
    valid_until: int,
    fee: int | None = None,
) -> Iterator[bytes]:
    """Pack operations into as few transactions as possible, signed by these members. The first signer pays.

    ``fee`` is the fee per operation, if it differs from the genesis.
    """
    parameters = consortium.genesis.parameters
    most = min(parameters.max_operations, parameters.max_transaction_bytes // _OPERATION_BYTES)
    for part in _chunks(operations, most):
        # The same opening of the same network gives the same transactions, so that sending it twice does no harm.
        salt = sha256(b"".join(repr(operation).encode() for operation in part)).digest()[:16]
        transaction = Transaction(
            consortium.genesis.network_id,
            valid_until,
            salt,
            consortium.account(signers[0]),
            tuple(part),
            (parameters.least_fee if fee is None else fee) * len(part),
        )
        yield transaction.sign([consortium.keypair(signer) for signer in signers])


def _chunks(items: Sequence[Operation], most: int) -> Iterator[list[Operation]]:
    rest = iter(items)
    while part := list(islice(rest, most)):
        yield part
