"""A market with rows for every view."""

from dataclasses import replace
from functools import cache

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import EvidenceRow
from p2pledger.market.catalogue import CATALOGUE
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.ballots import rows as ballots
from p2pledger.market.features.governance.ledger_links import link_ledger
from p2pledger.market.features.indexes.maintenance import update_indexes
from p2pledger.market.features.instruments.mirrors import Statement
from p2pledger.market.features.netting.cover import Debt
from p2pledger.market.features.obligations.rows import DebtCause, owe
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.holdings.due import DueKind, Parked, ParkedFor, due_key
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.codec import encode
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction
from p2pledger.primitives.market.board import PostIndication
from p2pledger.primitives.market.bookings import ListBookedTrades
from p2pledger.primitives.market.cap_table import AddRecord, GrantOptions, RecordKind, SetShareClass
from p2pledger.primitives.market.changes import SetParameter
from p2pledger.primitives.market.confidential import EnterPool
from p2pledger.primitives.market.contracts import AgreeContract, PublishValue
from p2pledger.primitives.market.credit import CommitUnits, LimitKind
from p2pledger.primitives.market.face_values import SetFaceValue
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, Allocate, RegisterAccount, Tier
from p2pledger.primitives.market.repos import OpenRepo, RepoKind
from p2pledger.primitives.market.restrictions import OfferSale, RestrictTransfers
from p2pledger.primitives.market.trading import AdmitTrader, Side
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.rates import NO_RATE
from tests.market import small_market
from tests.market.authority import by_authority
from tests.market.credit_world import grant
from tests.market.features.approvals.requests import requesting
from tests.market.features.ballots import ballots as ballots_support
from tests.market.features.cap_table.company import PREFERRED, define
from tests.market.features.confidential import notes
from tests.market.features.corporate_actions.reorganising import VOLUNTARY, announce
from tests.market.features.cross_ledger.ledgers import sale, unlinked
from tests.market.features.drafts.drafts import posting
from tests.market.features.exchange import venue
from tests.market.features.governance import council
from tests.market.features.netting.house import NET, SSE, house, run, trade
from tests.market.features.offerings.raising import with_offerings
from tests.market.features.programs import assembly
from tests.market.features.repo.repos import TERMS
from tests.market.features.settlement.sides import purchase
from tests.market.market_world import BOND, CASH, OTHER_CASH, SHARE, account, opened
from tests.market.trading import TODAY, dvp, instruct, salt

ALICE, BOB, CAROL, BROKER = map(account, ("alice", "bob", "carol", "broker"))
POOL = opened("broker", "pool")
OTHERS = ("bob", "carol", "dave")


def add_rare_rows(books, place, instruction):
    """Write the rows that only faults, fails and defaults leave."""
    for number, other in enumerate(map(account, OTHERS), 1):
        books.put_evidence(other, 0, EvidenceRow(number, 1, 0))
        books.put(Statement, BOND + number.to_bytes(4), Statement(0, number % 2, bytes(32), 1, 1))
        books.put(Debt, Debt.key(NET.encode().ljust(16, b"\0"), ALICE, other), Debt(number))
        owe(books, place, ALICE, other, CASH, number, DebtCause.REPO, bytes(32))
        penalty = Penalty(TODAY + number, 0, ALICE, other, BOND, 1, True, NO_RATE, 1, CASH)
        books.put(Penalty, penalty.key_under(instruction), penalty)
        park(books, number)


def add_ballots(books, vote):
    """Write the ballots that Alice has cast as a proxy, which would need the record date to pass."""
    for voter in (ballots.Voter(account(name)) for name in OTHERS):
        cast = ballots.Ballot(b"", ALICE, ballots.Capacity.PROXY, 1, 1, 1, (1, 0, 0))
        books.put(ballots.Ballot, ballots.ballot_key(vote, voter, 0), cast)
        books.put(ballots.VotesFor, ballots.VotesFor.key(vote[:16], ALICE[:16], voter.key), ballots.VotesFor(b""))


def add_company(world):
    """Add a restricted class whose holders have options, and offer Alice a share. Return the views' arguments."""
    define(world, PREFERRED)
    world.do(SetShareClass(PREFERRED, "Series A", "PA"), "issuer")
    for name in OTHERS:
        world.do([Issue(PREFERRED, account(name), 1), GrantOptions(PREFERRED, name, account(name), 1)], "issuer")
        world.do(AddRecord(account("issuer"), name, RecordKind.SAFE, account(name)), "issuer")
    world.do(RestrictTransfers(account("issuer"), PREFERRED, CASH), "issuer", "csdc")
    sales = [OfferSale(account(name), salt(), ALICE, PREFERRED, 1, 10**8, world.now_ms + 86_400_000) for name in OTHERS]
    world.do(sales, *OTHERS)
    return {"company": account("issuer"), "label": "bob", "first": 1, "day": 0, "sale": sales[0].id}


def add_programs(world):
    """Add three programs with three slots each. Return the arguments; those under ``view()`` are its own."""
    program, *_ = [assembly.deploy(world, "STOP", "1 1 SSTORE 1 2 SSTORE 1 3 SSTORE") for _ in range(3)]
    operation = encode(assembly.call(program, "any").values())
    values = {"program": program, "file": "code", "time_ms": 0, "valid_until": 0, "transaction": bytes(32)}
    values |= {"method": "any", "proof": b"", "is_keyed": 0, "after_number": 0, "application_result()": {"height": 1}}
    values |= {
        "application_results()": {"height": 1},
        "application_query_by()": {"by": ALICE},
        "names": (),
    }
    trial = {"operation": operation}
    return {**values, "programs()": {"party": BROKER}, "program_simulation()": trial, "program_trace()": trial}


def park(books, number):
    task = due_key(number, DueKind.ESCROW_EXPIRY, bytes(32))
    books.put(Parked, Parked.key(task), Parked(1, 1, (ALICE,)))
    books.put(ParkedFor, ParkedFor.key(ALICE, task), ParkedFor())


def write(world, add):
    with world.version.branch() as branch:
        books = Books(branch)
        add(books)
        books.post(branch)
        world.version, _ = update_indexes(CATALOGUE.indexes, world.version, branch.commit(), world.place, in_bulk=False)


@cache
def market():
    """Return a world in which each list has several lines for Alice, and the arguments that ask for them."""
    world = house(alice={BOND: 1_000, SHARE: 1_000, CASH: 10**6}, **{name: {CASH: 10**6} for name in OTHERS})
    world.witnessed = False
    trades = [trade(world, "alice", other) for other in OTHERS]
    run(world)
    height = world.height
    world.open("broker", "pool")
    world.do(RegisterAccount(POOL, BROKER, account("csdc"), Tier.BROKER, AccountKind.OMNIBUS), "broker", "pool", "csdc")
    world.do([Transfer(ALICE, POOL, BOND, 100), CommitUnits(ALICE, SSE, BOND, 5, NET)], "alice")
    loan = Terms.read(
        {
            "contractType": "PAM", "contractRole": "RPA", "statusDate": "2026-03-02", "currency": asset_text(CASH),
            "initialExchangeDate": "2027-03-02", "maturityDate": "2028-03-02", "notionalPrincipal": "1",
            "gracePeriod": "P1D",
        }
    )  # fmt: skip
    shares = [Allocate(POOL, b"", account("regulator"), asset, 5) for asset in (BOND, CASH)]  # The tests' reader.
    world.do([Transfer(BOB, POOL, CASH, 5), *shares], "bob", "broker")
    for days, other in enumerate(OTHERS, 1):
        world.do(Allocate(POOL, b"", account(other), BOND, 10), "broker")
        world.do(AgreeContract(ALICE, account(other), salt(), loan.encode()), "alice", other)
        world.do(replace(TERMS, other=account(other), calendar=""), "alice", other)
        dates = TODAY + days, TODAY + days + 1
        coupon = AnnounceAction(account("issuer"), salt(), ActionKind.INTEREST, BOND, 1, CASH, 1, *dates)
        world.do(coupon, "issuer", "csdc")
        tender = announce(world, replace(VOLUNTARY["tender"], asset=BOND), days=9)
        vote = ballots_support.call(world, assets=(BOND,))
        world.do(by_authority(power=Power.FREEZE, account=ALICE, asset=SHARE), "regulator", "court")
        grant(world, LimitKind.COUNTERPARTY, "alice", other, CASH, 5)
        grant(world, LimitKind.COUNTERPARTY, other, "alice", CASH, 5)
        council.propose(world, SetParameter("due_per_block", 500 + days))
        steps = [[Transfer(ALICE, BOB, BOND, 2 * days + number)] for number in (1, 2)]  # Equal ones are repeats.
        request = requesting(ALICE, steps, world.now_ms + 10**9, salt())
        world.do(request, "alice")
        world.do(posting(world, Transfer(ALICE, BOB, BOND, 1), by=other), other)
        deal = OpenRepo(ALICE, account(other), salt(), RepoKind.TITLE_TRANSFER, BOND, 1, CASH)
        world.do([posting(world, deal, by=other), ListBookedTrades(account(other), ALICE, 0, 0, salt())], other)
        world.do(PostIndication(ALICE, salt(), Side.SELL, BOND, days, CASH, world.now_ms + 86_400_000), "alice")
        terms = replace(venue.TERMS, symbol=other)
        world.do(
            [SetVenue(account("csdc"), BOND, SSE, True), terms, AdmitTrader(SSE, account(other), True)], "sse", "csdc"
        )
    world.do([replace(venue.ask("alice", 1, 100), book=terms.id) for _ in OTHERS], "alice")
    world.do([SetFaceValue(account("csdc"), asset, 10**8) for asset in (BOND, SHARE)], "csdc")
    world.do([PublishValue(ALICE, name, day, "1") for name in "AB" for day in (1, 2)], "alice")
    offerings = with_offerings(world, *OTHERS)
    company = add_company(world)
    programs = add_programs(world)
    entry = EnterPool(ALICE, CASH, 3, notes.leg(world.books, CASH, {}, ("alice", 2), ("bob", 1)))
    world.do([notes.opening(CASH), notes.opening(OTHER_CASH), entry], "alice", "icbc", "cmbc", "regulator")
    day = world.now_ms // 86_400_000
    for by, other, price in [("alice", "bob", 70), ("bob", "alice", 71)] * 2:
        world.do(instruct(by, dvp(price=price), other, trade_day=day, settle_day=day + 1), by)
    write(world, lambda books: link_ledger(books, world.place, unlinked("B").link()))
    across = [sale(world, unlinked("B"), 1).earmark(world.genesis.hash) for _ in OTHERS]
    world.do(across, "alice")
    write(world, lambda books: add_rare_rows(books, world.place, trades[0]))
    write(world, lambda books: add_ballots(books, vote.id))
    values = {
        **dict.fromkeys(("party", "subject", "member", "who", "owner"), ALICE),
        **{f"{name}()": {"first_day": 0, "last_day": 99_999} for name in ("firm_trades", "booked_trade_lists")},
        "side_answers()": {"operations": (encode(purchase().values()),)},
        "route()": {"payer": ALICE, "payee": BOB, "amount": 1, "source": CASH, "offers": ()},
        "account_keys()": {"keys": tuple(small_market.key(name).public_key for name in OTHERS), "signatures": (),},
        "nearest_party()": {"name": "alise"},
        "published_values()": {"publisher": ALICE, "name": ""},
        "reader": account("regulator"), "account": POOL,
        "venue": SSE, "asset": BOND, "market": NET, "calendar": NET, "cycle": 1, "height": height, "all": True,
        "instruction": trades[0], "limit": 100, "reference": "", "operation": Transfer.code, "number": 1,
        "operations": (encode(Issue(BOND, BOB, 1).values()),), "kind": "repo", "digits": "abcd",
        "action": tender.id, "amendment": encode(SetShareClass(BOND, "A", "A").values()),
        "vote": vote.id, "own_reference": "A-1", "common_reference": "",
        "ledger": unlinked("B").hash, "trade": across[0].id, "trades": (across[0].id,),
        **offerings,
        **company,
        **programs,
        "face_values()": {"asset": b""}, "only": "", "records": (vote.id,), "instructions": (bytes(32),),
        "identifiers": (ALICE, BOND), "customer_holdings()": {"party": account("regulator")},
        "notes()": {"asset": CASH}, "note": bytes(32), "approval": request[0].id,
        "book": terms.id, "symbol": "", "levels": 1, "accounts": (ALICE,), "order": bytes(32),
        **dict.fromkeys(("contract", "repo", "draft", "escrow"), bytes(32)),
        **dict.fromkeys(("skip", "amount", "removed"), 0),
    }  # fmt: skip
    return world, values
