"""A closed network with planted secrets. Two variants differ in every secret and in nothing else.

Carol is the outsider. She trades with the account VAULT and calls a program of the account DEPLOYER, and must not
learn their owners. All other business is between the account HIDDEN and one partner. She knows the identifiers of its
records, and must learn nothing else about them.
"""

from dataclasses import dataclass, replace
from pathlib import Path

from p2pledger.market.contracts.terms import Terms
from p2pledger.primitives.chain.transactions import Issue, Open, Transfer
from p2pledger.primitives.codec import encode
from p2pledger.primitives.market.cap_table import ExerciseOptions, SetShareClass
from p2pledger.primitives.market.contracts import AgreeContract, Eligible, EndContract, PublishValue
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.drafts import PostDraft
from p2pledger.primitives.market.escrow import OpenEscrow
from p2pledger.primitives.market.governance import PortAccount
from p2pledger.primitives.market.instructions import AuthoriseVenue, Leg, Origin
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.netting import JoinMarket, PostCover
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from p2pledger.primitives.market.repos import AgreeRepoTerms, NovateRepo, OpenRepo, RepoKind
from p2pledger.primitives.market.restrictions import RestrictTransfers
from p2pledger.primitives.market.trading import AdmitTrader, EnterTradingOrder, SetBook, Side
from p2pledger.primitives.names import asset_text, opened_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.text.rates import read_rate
from tests.closed.secret_company import COMMON, LABELS, PREFERRED, plant_company, plant_pool, plant_program
from tests.closed.secret_notes import plant_notes
from tests.closed.secret_trade import plant_trade
from tests.market.features.approvals.requests import requesting
from tests.market.features.netting.house import NET
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.small_market import key
from tests.market.trading import TODAY, at
from tests.oversight.data.trading_days import CAROL, SSE, made, trading_days

CSDC, AUDITOR = account("csdc"), account("auditor")
OPENINGS = [Open(CSDC, bytes(16), Policy.of(key(name).public_key)) for name in ("vault", "hidden", "deployer")]
VAULT, HIDDEN, DEPLOYER = (opened_account_id(CSDC, each.salt, each.policy.values()) for each in OPENINGS)
SALT = bytes(16)


@dataclass(frozen=True)
class Secrets:
    owner: str
    partner: str
    units: int
    reference: str
    developer: str


VARIANTS = Secrets("alice", "broker", 731, "MARKED-ONE", "broker"), Secrets("bob", "dave", 857, "MARKED-TWO", "dealer")


@dataclass(frozen=True)
class Planted:
    """``records``: identifiers by kind. ``probes``: operations whose signers follow from secrets.

    ``arguments``: values for the parameters of the views of programs.
    """

    directory: Path
    records: dict[str, list[bytes]]
    probes: list
    heights: range
    arguments: dict[str, list]


def swap(seller: bytes, buyer: bytes, units: int) -> list[Leg]:
    return [Leg(seller, buyer, BOND, units), Leg(buyer, seller, CASH, 100 * units)]


def plant(directory: Path, secrets: Secrets, *, is_closed: bool = True, **parameters: int) -> Planted:
    owner, partner, units = account(secrets.owner), account(secrets.partner), secrets.units
    everybody = f"csdc vault hidden {secrets.owner} {secrets.partner} issuer icbc sse auditor regulator court dealer"
    everybody += " deployer"

    def trade(name: str, legs: list[Leg], **changes):
        found = made(0, name, legs, **changes)
        return found if name.startswith("OWN") else replace(found, reference=secrets.reference)

    terms = {
        "contractType": "PAM", "contractRole": "RPA", "statusDate": "2026-03-02", "currency": asset_text(CASH),
        "initialExchangeDate": "2026-03-05", "maturityDate": "2027-03-02", "notionalPrincipal": str(units),
        "gracePeriod": "P1D",
    }  # fmt: skip
    loan = AgreeContract(HIDDEN, partner, SALT, Terms.read(terms).encode())
    repo = OpenRepo(HIDDEN, partner, SALT, RepoKind.TITLE_TRANSFER, BOND, units, CASH, end_day=TODAY + 3)
    escrow = OpenEscrow(HIDDEN, SALT, BOND, units, partner, preimage_hash=bytes(32), expires_ms=at(TODAY + 5, 9))
    draft = PostDraft(HIDDEN, SALT, (encode(Transfer(partner, HIDDEN, BOND, units).values()),), at(TODAY + 5, 9))
    order = Order(account("regulator"), account("court"), SALT, Power.FREEZE, b"", HIDDEN, SHARE, catches_later=True)
    limit = SetLimit(account("icbc"), partner, LimitKind.CREDIT, CASH, 10**9 + units)
    book = SetBook(SSE, "BOND", BOND, CASH, 10**6, 1)
    ask = EnterTradingOrder(HIDDEN, SALT, book.id, Side.SELL, 5, 10**8, reference=secrets.reference)
    trades = [
        trade("SETTLED", swap(HIDDEN, partner, units)),
        trade("FAILING", swap(HIDDEN, partner, 10**6 + units)),
        trade("LATER", swap(HIDDEN, partner, units), settle_day=TODAY + 3),
        trade("NETTED", swap(HIDDEN, partner, units), calendar=NET),
        trade("OWN", swap(VAULT, CAROL, 1)),
        trade("OWN-FAILING", swap(VAULT, CAROL, 10**6)),
        trade("OWN-LATER", swap(VAULT, CAROL, 1), settle_day=TODAY + 3),
    ]
    standing = [
        *OPENINGS,
        *(RegisterAccount(each, owner, CSDC, Tier.INVESTOR, AccountKind.OWN) for each in (VAULT, HIDDEN)),
        RegisterAccount(DEPLOYER, account(secrets.developer), CSDC, Tier.INVESTOR, AccountKind.OWN),
        *(Issue(asset, each, 500_000) for asset in (BOND, CASH) for each in (VAULT, HIDDEN, partner)),
        Issue(CASH, CAROL, 500_000),
        *(AuthoriseVenue(each, SSE, True) for each in (VAULT, HIDDEN, partner)),
        PostCover(partner, NET, CASH, 100_000),
        *(JoinMarket(each, NET, CASH, cap) for each, cap in ((HIDDEN, 0), (partner, 100_000))),
        SetVenue(CSDC, BOND, SSE, True),
        book,
        AdmitTrader(SSE, owner, True),
        PublishValue(AUDITOR, asset_text(BOND), TODAY, "1"),
        AgreeRepoTerms(HIDDEN, partner, CASH, (Eligible(BOND, read_rate("10%")),), (AUDITOR,), 30, 100),
    ]
    request = requesting(HIDDEN, [[Transfer(HIDDEN, CAROL, BOND, units)]], draft.expires_ms)
    with trading_days(directory, **parameters) as days:
        if is_closed:
            days.close_network()
        days.block(at(TODAY, 8), *(([each], everybody) for each in standing))
        first = days.world.height
        days.block(
            at(TODAY, 9),
            *(([each], everybody) for each in (loan, repo, escrow, draft, order, limit, ask)),
            *(([each], "sse") for each in trades),
            ([Transfer(HIDDEN, partner, BOND, units), Transfer(partner, HIDDEN, CASH, units)], everybody),
            ([Transfer(CAROL, VAULT, CASH, 100), Transfer(VAULT, CAROL, BOND, 1)], "carol vault"),
            (request, everybody),
        )
        for hour in (10, 14, 16, 23):
            for second in range(2):
                days.block(at(TODAY, hour, 0, second))
        of_company = plant_company(days, HIDDEN, secrets.owner, secrets.partner, units)
        of_program, arguments = plant_program(days, DEPLOYER, HIDDEN, units)
        note = plant_pool(days, HIDDEN)
        across, ledger = plant_trade(days, HIDDEN, partner, units)
        plant_notes(days, HIDDEN, secrets.owner)
        days.index()
        heights = range(first, days.world.height + 1)
    records = {"instruction": trades, "contract": [loan], "repo": [repo], "draft": [draft], "other": [order]}
    records |= {"book": [book], "order": [ask], "escrow": [escrow], "trade": [across], **of_company, **of_program}
    records["approval"] = request[:1]
    amended = [(AgreeRepoTerms, (HIDDEN, account(each.partner), CASH)) for each in VARIANTS]
    amended += [(SetShareClass, (COMMON,)), (RestrictTransfers, (PREFERRED,))]
    arguments["amended"] = [{"code": str(kind.code), "key": encode(values).hex()} for kind, values in amended]
    arguments["amendments"] = [(bytes([kind.code]) + encode(values)).hex() for kind, values in amended]
    expected = [replace(repo, buyer=account(each.partner), units=1) for each in VARIANTS]
    expected += [ExerciseOptions(COMMON, label, 1) for label in LABELS]
    arguments["expected"] = [{"operation": encode(each.values()).hex()} for each in expected]
    probes = [
        EndContract(loan.id),
        NovateRepo(repo.id, CAROL),
        PortAccount(VAULT, CAROL, Policy.of(key("carol").public_key)),
        SetLimit(account("icbc"), account("broker"), LimitKind.CREDIT, CASH, 1),
        replace(
            trade("FAILING", swap(CAROL, account("alice"), 1)),
            by=CAROL,
            origin=Origin.PARTY,
            counterparty=account("alice"),
            reference=VARIANTS[0].reference,
            own_reference="PROBE",
        ),
    ]
    identifiers = {kind: [each.id for each in some] for kind, some in records.items()}
    return Planted(
        directory, identifiers, probes, heights, {**arguments, "note": [note.hex()], "ledger": [ledger.hex()]}
    )
