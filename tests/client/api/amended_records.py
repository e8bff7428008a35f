"""A world with one record of each kind that can be amended, and a client that reads it."""

from contextlib import nullcontext
from copy import copy
from functools import cache
from types import SimpleNamespace
from typing import Any, NamedTuple

import trio

from p2pledger.client.api.preparing.amendments import build_amendment, fetch_terms
from p2pledger.client.risks import accept_risk
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.conditions.rulebook import BOOK
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.overview.views import view
from p2pledger.market.reading.access import NoView
from p2pledger.primitives.chain.transactions import Define
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.market import changes
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, Rounding, ServiceBond
from p2pledger.primitives.market.calendars import CashTolerance, HalfDay, Lateness, OffsetChange, SetCalendar
from p2pledger.primitives.market.cap_table import SetOptionPool, SetShareClass
from p2pledger.primitives.market.channels import OpenChannel
from p2pledger.primitives.market.contracts import AgreeMargin, Eligible
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.face_values import SetFaceValue
from p2pledger.primitives.market.fails import AllowPartial, AuthorisePenalties, PenaltyRate, SetFailRules
from p2pledger.primitives.market.instructions import CorrectInstruction, Leg
from p2pledger.primitives.market.instruments import Accredit, Describe, Nature, SetHolderRules, SetVenue
from p2pledger.primitives.market.links import AgreeLink
from p2pledger.primitives.market.money import AuthoriseMoney, LockedTrades, MoneyKind, Quarantine
from p2pledger.primitives.market.netting import JoinMarket, NettingMode, PostCover, SetNetting
from p2pledger.primitives.market.parties import (
    Effect,
    IssueClaim,
    RegisterParty,
    RoleNumber,
    SetPermission,
    TrustIssuer,
)
from p2pledger.primitives.market.recovery import SetRecovery
from p2pledger.primitives.market.repos import AgreeRepoTerms
from p2pledger.primitives.market.restrictions import RestrictTransfers
from p2pledger.primitives.market.trading import AuctionRule, BookPhase, PhaseChange, SetBook
from p2pledger.primitives.names import AssetKind, asset_id
from p2pledger.primitives.notation.operations import format_fields
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.queries import ViewAnswer
from p2pledger.primitives.schema.amendments import key_of, term_fields
from p2pledger.primitives.schema.schemas import Operation, schema_of
from p2pledger.primitives.text.dates import NO_OFFSET
from p2pledger.primitives.text.rates import read_rate
from tests.client.api.world_node import WorldNode
from tests.market.features.contracts.contracts import agreed, loan
from tests.market.features.governance import council
from tests.market.market_world import (
    BASE_CASH,
    BOND,
    CASH,
    DAY_MS,
    HOUR_MS,
    OTHER_CASH,
    ROLES,
    SHARE,
    START_MS,
    account,
    opened,
)
from tests.market.small_market import key
from tests.market.trading import TODAY, dvp, instruct

ALICE, BOB, CAROL, DAVE, BROKER, ISSUER = map(account, ("alice", "bob", "carol", "dave", "broker", "issuer"))
CSDC, OPERATOR, AUDITOR, SSE, PBOC, ICBC = map(account, ("csdc", "operator", "auditor", "sse", "pboc", "icbc"))
COMMON, JUNIOR = asset_id("US5949181045@CSDC"), asset_id("US88160R1014@CSDC")
NAMES = Names(
    {name: account(name) for name in ROLES},
    {BOND: 0, SHARE: 0, COMMON: 0, JUNIOR: 0, CASH: 2, OTHER_CASH: 2, BASE_CASH: 2},
)
LATER_MS = START_MS + 30 * DAY_MS
SATURDAY = TODAY + 5
LOAN = agreed(publishers=("auditor",), **loan())
SIDE = instruct("alice", dvp(), "bob", settle_day=TODAY + 2)
BONDS, SHARES = ((Eligible(asset, read_rate("5%")),) for asset in (BOND, SHARE))
SEATS = (Validator(key("foreign").public_key, 1, "foreign"),)


class Client(WorldNode):
    """Reads a world with one party's key."""

    def __init__(self, world, reader="alice"):
        super().__init__(world)
        self.reader = reader
        self.signing_clock = SimpleNamespace(now_ms=lambda: world.now_ms, is_in_force=self._is_in_force)

    async def _is_in_force(self, gate):
        return gate.applies(self.world.rules_version)

    async def query(self, kind, name, arguments):
        try:
            data = view(self.world.version, self.world.place, key(self.reader).public_key, name, arguments)
        except NoView as refusal:
            raise RequestFailed(refusal.sentence, code=refusal.code) from None
        return ViewAnswer(self.world.height, bytes(32), data).values()

    async def read_shared(self, kind, queries):
        answers = []
        for _, (name, arguments) in queries:
            try:
                answers.append(await self._view_answer(name, arguments))
            except RequestFailed as refusal:
                answers.append(refusal)
        return answers


def amend(world, record, *terms, reader="alice", earlier=(), may_drop=True):
    """Return the amendment that a client builds from the record's key, its own fields, and these of its terms."""
    kind = type(record)
    form = schema_of(kind)
    texts = format_fields(form, {field.name: getattr(record, field.name) for field in form}, NAMES)
    fields = {name: texts[name] for name in (*kind.amends.key, *kind.amends.own, *terms)}
    with accept_risk("dropped-item") if may_drop else nullcontext():
        return trio.run(lambda: build_amendment(Client(world, reader), kind, fields, NAMES, earlier=earlier))


def terms_of(world, record):
    """Return the versions of a record's terms, without the state that a link adds."""
    versions = trio.run(fetch_terms, Client(world), type(record), key_of(record))
    return tuple(version[: len(term_fields(type(record)))] for version in versions)


def send(world, record, *signers):
    """Execute an operation, or vote for a change. Return whether it took effect."""
    if isinstance(record, Operation):
        return world.judged(record, *signers)[0] == "ok"
    made = council.proposal(record)
    if world.judged(made, "csdc")[0] != "ok":
        return False
    council.accept(world, made)
    world.block()
    return council.status(world, made) == "enacted"


def bond_terms(rate):
    return Terms.read(loan(nominalInterestRate=rate)).encode()


def plain_calendar(name):
    return SetCalendar(OPERATOR, name, NO_OFFSET, (), (), 480, 1_080, 960, Lateness.REFUSE)


class Case(NamedTuple):
    """First terms that differ from the defaults, and another value for each. The ledger refuses the ``fixed`` alone."""

    first: Any
    signers: str
    others: dict[str, Any]
    fixed: str = ""
    before: tuple[tuple[Operation, str], ...] = ()


PERMISSION = Effect.DENY, RoleNumber.BROKER, BROKER, (1,), "D", b"CSDC", 70, START_MS, LATER_MS
OTHER_PERMISSION = {
    "effect": Effect.ALLOW, "role": RoleNumber.BANK, "party": b"", "operations": (1, 2), "instrument_class": "",
    "register": b"", "most_amount": 0, "from_ms": 0, "until_ms": 0,
}  # fmt: skip
CASES = (
    Case(
        AnnounceAction(
            ISSUER, bytes(16), ActionKind.DIVIDEND, SHARE, 10, CASH, 900, TODAY + 5, TODAY + 9, "ONE",
            Rounding.HALF_UP, read_rate("4%"), 90, 360, TODAY + 4,
        ),
        "issuer csdc",
        {
            "kind": ActionKind.INTEREST, "asset": BOND, "per": 20, "money": OTHER_CASH, "amount": 800,
            "record_day": TODAY + 6, "payment_day": TODAY + 8, "calendar": "", "rounding": Rounding.DOWN,
            "rate": read_rate("5%"), "days": 180, "year_days": 365, "ex_day": 0,
        },
        "asset kind",
    ),
    Case(
        ServiceBond(ISSUER, BOND, 1_000, bond_terms("0.03"), 3, Rounding.HALF_UP, (AUDITOR,), 4),
        "issuer csdc",
        {
            "per": 100, "terms": bond_terms("0.04"), "record_days": 1, "rounding": Rounding.DOWN, "publishers": (),
            "greatest_age": 0,
        },
    ),
    Case(
        AgreeMargin(LOAN.id, CASH, 500, 50, "MARK", BONDS),
        "alice bob",
        {"money": OTHER_CASH, "threshold": 0, "minimum_transfer": 0, "mark": "", "eligible": ()},
        "money",
        ((LOAN, "alice bob"),),
    ),
    Case(
        AuthoriseMoney(PBOC, CASH, MoneyKind.BANK, BASE_CASH, ICBC, AUDITOR, HOUR_MS),
        "pboc icbc",
        {
            "kind": MoneyKind.BASE, "reserve_asset": OTHER_CASH, "reserve_account": BOB, "attestor": BROKER,
            "greatest_age_ms": DAY_MS,
        },
        "kind reserve_asset reserve_account",
        ((AuthoriseMoney(PBOC, BASE_CASH, MoneyKind.BASE), "pboc"),),
    ),
    Case(
        Quarantine(PBOC, CASH, True, bytes(32), LockedTrades.HOLD),
        "pboc",
        {"locked_trades": LockedTrades.SETTLE},
        before=(
            (AuthoriseMoney(PBOC, BASE_CASH, MoneyKind.BASE), "pboc"),
            (AuthoriseMoney(PBOC, CASH, MoneyKind.BANK, BASE_CASH, ICBC, AUDITOR, HOUR_MS), "pboc icbc"),
        ),
    ),
    Case(
        Describe(CSDC, BOND, Nature.MIRROR, "DBFTFB", "XSHG", "B31", "CNY", 9_000, TODAY, TODAY + 900, "CN", (BOB,)),
        "csdc issuer",
        {
            "nature": Nature.NATIVE, "cfi": "DBVTFB", "mic": "", "ticker": "B32", "currency": "EUR", "issue_size": 0,
            "issue_day": TODAY - 1, "maturity_day": 0, "governing_law": "DE", "documents": (),
        },
    ),
    Case(
        SetHolderRules(CSDC, BOND, ("kyc",), ("banned",), ("CN", "DE"), 50, 900_000),
        "csdc",
        {"required": (), "refused": (), "countries": (), "most_holders": 0, "most_share_ppm": 0},
    ),
    Case(
        SetNetting(OPERATOR, "ONE", NettingMode.BOTH, (600,), CASH, BROKER, BONDS, (AUDITOR,), 2),
        "operator broker",
        {
            "mode": NettingMode.CASH, "times": (), "money": OTHER_CASH, "central_counterparty": b"", "eligible": (),
            "publishers": (BOB,), "greatest_age": 0,
        },
        "mode",
    ),
    Case(
        JoinMarket(ALICE, "ONE", CASH, 700, 2),
        "alice operator",
        {"money": OTHER_CASH, "cap": 0, "terms": 1},
        "money terms",
        (
            (SetNetting(OPERATOR, "ONE", NettingMode.BOTH), "operator"),
            (SetNetting(OPERATOR, "ONE", NettingMode.CASH, money=CASH), "operator"),
            (PostCover(ALICE, "ONE", CASH, 700), "alice"),
        ),
    ),
    Case(OpenChannel(ALICE, "minutes", (BOB,), (CAROL,)), "alice", {"writers": (), "readers": ()}),
    Case(
        RegisterParty(CSDC, opened("csdc", "erin"), "Erin", "5493001KJTIIGC8Y1R12", "DE", (RoleNumber.INVESTOR,)),
        "csdc erin",
        {"name": "Erin Ltd", "lei": "", "country": "FR", "roles": (RoleNumber.BROKER,)},
    ),
    Case(SetPermission(OPERATOR, "no bonds", *PERMISSION), "operator", OTHER_PERMISSION),
    Case(
        IssueClaim(BROKER, ALICE, "kyc", "full", LATER_MS),
        "broker",
        {"value": "", "until_ms": 0},
        before=((TrustIssuer(OPERATOR, "kyc", BROKER, True), "operator"),),
    ),
    Case(
        RestrictTransfers(
            ISSUER, SHARE, CASH, (ALICE,), tuple(sorted((BOB, CAROL))), 2, True, True, True, True, 5, 6, LATER_MS,
            LATER_MS, read_rate("60%"), 10**9, 400,
        ),
        "issuer csdc bob carol",
        {
            "money": OTHER_CASH, "founders": (DAVE,), "representatives": tuple(sorted((BOB, DAVE))), "threshold": 1,
            "needs_approval": False, "company_refusal": False, "investor_refusal": False, "tag_along": False,
            "company_days": 15, "investor_days": 15, "locked_until_ms": 0, "founders_locked_until_ms": 0,
            "drag_majority": read_rate("0%"), "floor_price": 10**8, "issuable": 300, "replaces": 7,
        },
        "replaces",
    ),
    Case(
        SetCalendar(
            OPERATOR, "TWO", NO_OFFSET + 60, (5, 6), (TODAY + 8,), 480, 1_080, 960, Lateness.MOVE, (SATURDAY,),
            (HalfDay(TODAY + 9, 720),), (OffsetChange(LATER_MS, NO_OFFSET + 120),), True, (CashTolerance(CASH, 25),),
        ),
        "operator",
        {
            "utc_offset": NO_OFFSET, "weekend": (5,), "holidays": (), "opening_minute": 500, "cut_off_minute": 1_000,
            "settlement_minute": 900, "late": Lateness.REFUSE, "working_days": (), "half_days": (),
            "offset_changes": (), "real_time": False, "cash_tolerances": (),
        },
    ),
    Case(
        SetFailRules(
            OPERATOR, "ONE", CASH, (AUDITOR,), (PenaltyRate("all", read_rate("0.1%")),), (), read_rate("2%"), 3, 7, 30
        ),
        "operator",
        {
            "money": OTHER_CASH, "publishers": (BOB,), "rates": (PenaltyRate("all", read_rate("0.2%")),),
            "cash_rate": read_rate("0%"), "greatest_age": 0, "buy_in_days": 0, "retry_minutes": 0,
        },
    ),
    Case(
        CorrectInstruction(SIDE.id, ALICE, "T-9", TODAY, TODAY + 3, "ONE", (Leg(ALICE, BOB, BOND, 7),)),
        "alice",
        {
            "reference": "", "trade_day": TODAY - 3, "settle_day": TODAY + 4, "calendar": "",
            "legs": (Leg(ALICE, BOB, BOND, 8),),
        },
        before=((SIDE, "alice"),),
    ),
    Case(AllowPartial(ALICE, True, b"", BOND, 40), "alice", {"on": False, "least": 0}),
    Case(
        SetRecovery(ALICE, tuple(sorted((BOB, CAROL))), 2, 72, True),
        "alice",
        {"guardians": tuple(sorted((BOB, DAVE))), "threshold": 1, "lock_hours": 48, "may_suspend": False},
    ),
    Case(AgreeLink(b"CSDC", b"CCDC", BOND[:12], 500, LATER_MS), "csdc ccdc", {"limit": 900, "until_ms": 0}),
    Case(
        AgreeRepoTerms(ALICE, BOB, CASH, BONDS, (AUDITOR,), 9, 70, 5, read_rate("1%"), 360, "ONE"),
        "alice bob",
        {
            "eligible": SHARES, "publishers": (BROKER,), "greatest_age": 3, "threshold": 0, "grace_days": 1,
            "price_tolerance": read_rate("5%"), "year_days": 365, "calendar": "",
        },
    ),
    Case(
        SetShareClass(JUNIOR, "Series A", "A", 10_000, True, COMMON, 3, 2, "10", "2"),
        "issuer",
        {
            "name": "Series B", "prefix": "B", "authorised": 0, "preferred": False, "converts_to": b"",
            "numerator": 1, "denominator": 1, "votes_per_share": "1", "seniority": "1",
        },
        "converts_to",
        (
            (Define(COMMON, int(AssetKind.SECURITY), 0, ISSUER, "Common"), "csdc issuer"),
            (Define(JUNIOR, int(AssetKind.SECURITY), 0, ISSUER, "Junior"), "csdc issuer"),
            (SetShareClass(COMMON, "Common", "C"), "issuer"),
        ),
    ),
    Case(
        SetBook(
            SSE, "ACME", SHARE, CASH, 10**8, 10, 100, 10, 5 * 10**9, read_rate("10%"), AuctionRule(1), True, "ONE",
            (PhaseChange(540, BookPhase.CONTINUOUS), PhaseChange(900, BookPhase.CLOSED)),
        ),
        "sse",
        {
            "security": BOND, "money": OTHER_CASH, "tick": 10**7, "lot": 20, "buy_lot": 0, "quoted_per": 1,
            "price_limit": read_rate("0%"), "auction_rule": AuctionRule(0), "members_only": False, "calendar": "",
            "timetable": (PhaseChange(600, BookPhase.CONTINUOUS), PhaseChange(900, BookPhase.CLOSED)),
        },
        "security money quoted_per",
        ((SetVenue(CSDC, SHARE, SSE, True), "csdc"),),
    ),
    Case(SetLimit(BROKER, ALICE, LimitKind.CREDIT, CASH, 900), "broker alice", {"limit": 0}),
    Case(Accredit(OPERATOR, ISSUER, LATER_MS), "operator", {"until_ms": LATER_MS + DAY_MS}),
    Case(
        AuthorisePenalties(ALICE, "ONE", CASH, 500),
        "alice",
        {"daily_limit": 70},
        before=((SetFailRules(OPERATOR, "ONE", CASH, (AUDITOR,)), "operator"),),
    ),
    Case(
        SetOptionPool(COMMON, "staff", 500),
        "issuer",
        {"reserved": 70},
        before=(
            (Define(COMMON, int(AssetKind.SECURITY), 0, ISSUER, "Common"), "csdc issuer"),
            (SetShareClass(COMMON, "Common", "C"), "issuer"),
        ),
    ),
    Case(SetFaceValue(CSDC, BOND, 10**10), "csdc", {"face_value": 10**11}),
    Case(changes.SetRoles(BROKER, (RoleNumber.BANK,)), "", {"roles": (RoleNumber.BROKER,)}),
    Case(changes.SetArticle(BOOK["set_calendar"].name, (RoleNumber.BANK,)), "", {"roles": (RoleNumber.BROKER,)}),
    Case(changes.SetBylaw("hours", "From nine."), "", {"text": "From ten."}),
    Case(changes.SetPermission("no bonds", *PERMISSION), "", OTHER_PERMISSION),
    Case(changes.SeatValidator("sse", key("node sse").public_key, 2), "", {"key": key("new").public_key, "weight": 1}),
    Case(
        changes.SetVotingRule(
            changes.Question.PARAMETERS, changes.Method.SEAT, 55, 40, 600, 90, changes.Default.ACCEPT
        ),
        "",
        {
            "method": changes.Method.THRESHOLD, "threshold": 66, "quorum": 50, "deadline_s": 900, "time_lock_s": 0,
            "default": changes.Default.REJECT,
        },
    ),
    Case(
        changes.LinkLedger("abroad", BOB, 500, SEATS, 0, 3_600, 20, 5, (changes.AssetCap(CASH, 900),), 1),
        "",
        {
            "name": "overseas", "epoch_blocks": 600, "trust_period_s": 7_200, "max_open": 30, "max_per_party": 6,
            "caps": (), "restarts": 2,
        },
    ),
)  # fmt: skip
CASE_OF = {type(case.first): case for case in CASES}


def before_record(kind):
    """Return a world in which a case's first terms can be set."""
    return copy(_before_record(kind))


def with_record(kind):
    return copy(_with_record(kind))


@cache
def _before_record(kind):
    world = council.council(("csdc", "sse"))
    world.witnessed = False
    world.do(plain_calendar("ONE"), "operator")
    world.open("csdc", "erin")
    for operation, signers in CASE_OF[kind].before:
        world.do(operation, *signers.split())
    return world


@cache
def _with_record(kind):
    world, case = before_record(kind), CASE_OF[kind]
    assert send(world, case.first, *case.signers.split())
    return world
