"""Loans, options and forwards on the ledger."""

from typing import Any

from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.contracts.rows import ContractRow, ContractStatus
from p2pledger.market.overview.views import view
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.contracts import AgreeContract, PublishValue, SecureContract
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.text.dates import day_text
from tests.market.market_world import BOND, CASH, SHARE, World, account
from tests.market.small_market import key
from tests.market.trading import TODAY, salt

MONEY = asset_text(CASH)
TOMORROW = day_text(TODAY + 1)
PEOPLE = ("alice", "bob", "carol", "dave")


def loan(**terms: Any) -> dict[str, Any]:
    """100.00 CNY from tomorrow on for five years, at 3 % each half-year."""
    return {
        "contractType": "PAM",
        "contractRole": "RPA",
        "statusDate": day_text(TODAY),
        "currency": MONEY,
        "initialExchangeDate": TOMORROW,
        "maturityDate": "2031-03-03",
        "notionalPrincipal": "100",
        "nominalInterestRate": "0.03",
        "dayCountConvention": "AAICMA",
        "cycleAnchorDateOfInterestPayment": "2026-09-03",
        "cycleOfInterestPayment": "P6M",
        "gracePeriod": "P3D",
        **terms,
    }


def agreed(by: str = "alice", other: str = "bob", publishers: tuple[str, ...] = (), age: int = 0, **terms: Any) -> Any:
    given = Terms.read({name: value for name, value in terms.items() if value is not None})
    return AgreeContract(
        account(by), account(other), salt(), given.encode(), tuple(account(name) for name in publishers), age
    )


def begun(world: World, contract: AgreeContract) -> bytes:
    names = {account(name): name for name in PEOPLE}
    world.do(contract, names[contract.by], names[contract.other])
    return contract.id


def row_of(world: World, identifier: bytes) -> ContractRow:
    row = world.row(ContractRow, ContractRow.key(identifier))
    assert row is not None
    return row


def run(world: World, identifier: bytes, until_ms: int = 2**62) -> ContractRow:
    """A block at each moment at which the ledger wants to look at it, up to a time, or to its end."""
    attempts = 0
    while 0 < (row := row_of(world, identifier)).next_ms <= until_ms:
        attempts = attempts + 1 if row.status is ContractStatus.UNTOLD else 0
        assert attempts < 300 or until_ms < 2**62, "it waits for a value that nobody publishes"
        world.wait_until(max(row.next_ms, world.now_ms))
    return row


def everything(world: World) -> dict[tuple[str, str], int]:
    return {
        (name, what): world.holding(name, asset).total
        for name in PEOPLE
        for what, asset in (("cash", CASH), ("bond", BOND), ("share", SHARE))
    }


def changes(world: World, before: dict[tuple[str, str], int]) -> dict[tuple[str, str], int]:
    return {what: held - before[what] for what, held in everything(world).items() if held != before[what]}


def option(**terms: Any) -> dict[str, Any]:
    """The right to what a share is worth above 50.00 in a month."""
    return {
        "contractType": "OPTNS",
        "contractRole": "BUY",
        "statusDate": day_text(TODAY),
        "currency": MONEY,
        "maturityDate": day_text(TODAY + 30),
        "optionType": "C",
        "optionStrike1": "50",
        "contractStructure": [{"object": {"marketObjectCode": "ACME"}, "referenceType": "MOC", "referenceRole": "UDL"}],
        "purchaseDate": TOMORROW,
        "priceAtPurchaseDate": "1.20",
        "gracePeriod": "P0D",
        **terms,
    }


def publish(world: World, day: int, value: str, by: str = "auditor", name: str = "ACME") -> None:
    world.do(PublishValue(account(by), name, day, value), by)


def emptied(world: World, name: str) -> None:
    world.do(Transfer(account(name), account("dave"), CASH, world.free(name, CASH)), name)


def pledge(world: World, contract: bytes, who: str, asset: bytes, amount: int) -> None:
    world.do(SecureContract(contract, account(who), asset, amount), who)


def forward(**terms: Any) -> dict[str, Any]:
    """20 bonds for 99.50 in a week."""
    return {
        "contractType": "FXOUT",
        "contractRole": "RPA",
        "statusDate": day_text(TODAY),
        "currency": asset_text(BOND),
        "currency2": MONEY,
        "notionalPrincipal": "20",
        "notionalPrincipal2": "99.50",
        "maturityDate": day_text(TODAY + 7),
        "gracePeriod": "P2D",
        **terms,
    }


def told[Told](world: World, kind: type[Told], name: str, about: bytes) -> Told:
    block = BlockContext(world.height, world.now_ms, world.spec, world.rules_version)
    return unpack(kind, view(world.version, block, key("alice").public_key, name, (about,)))
