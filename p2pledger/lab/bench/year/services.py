"""Daily business for the features other than settlement. Each day starts and finishes the same small amount in each.

It has parties and assets of its own, and rounds of its own, so the trades of ``business.py`` stay on the bulk path.
Each method plays one feature for a day. It yields transactions as (hour, signers, operations), enters their effects in
the benchmark's books, and notes the arguments with which the feature's views answer at the close.
"""

from __future__ import annotations

from collections.abc import Iterator
from hashlib import sha256
from heapq import merge
from operator import itemgetter
from typing import Final

from p2pledger import core
from p2pledger.client.access.consortium import BANK
from p2pledger.client.confidential.keys import ViewingKey
from p2pledger.client.confidential.legs import prove_leg
from p2pledger.client.confidential.notes import NoteContents, new_ticket, note_keypair
from p2pledger.client.programs.compiler import CompiledProgram, template
from p2pledger.client.programs.interface import encode_values
from p2pledger.lab.bench.year.business import GROSS, Business, Orders
from p2pledger.lab.bench.year.foreign import FOREIGN, LINK, foreign_vote
from p2pledger.lab.bench.year.views import ViewInputs
from p2pledger.lab.load.trades import isin_of
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.transactions import Define, Issue, Redeem
from p2pledger.primitives.codec import Value, encode
from p2pledger.primitives.market import (
    ballots,
    board,
    cap_table,
    channels,
    confidential,
    offerings,
    restrictions,
    rscoin,
    trading,
)
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.market.cross_ledger import CheckpointLink, CrossLeg, CrossTerms, LedgerPart
from p2pledger.primitives.market.governance import CastVote, Option, Propose
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.money import AuthoriseMoney, MoneyKind
from p2pledger.primitives.market.orders import Appeal, Order, Power, StopMarket
from p2pledger.primitives.market.programs import Allowance, CallProgram, DeployProgram, PublishProgramFile, address_of
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, Outturn, ReorganisationKind
from p2pledger.primitives.market.trading import BookPhase, Side, TimeInForce
from p2pledger.primitives.names import AssetKind, asset_id, asset_text, genesis_account_id
from p2pledger.primitives.responses.confidential import PoolKeys
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.primitives.text.prices import PRICE_SCALE

_COMPANY, _EXCHANGE, _CENTRAL_BANK, _INVESTOR, _DEALER, _REGULATOR, _COURT, _DEPOSITORY, _BANK = map(
    genesis_account_id, ("company", "exchange", "PBOC", "investor", "dealer", "regulator", "court", "CSDC", BANK)
)
_CASH, _BASE_MONEY = asset_id(f"HKD@{BANK}"), asset_id("CNY@PBOC")
_SECURITIES: Final = tuple(asset_id(f"{isin_of(f'HK{number:09d}')}@CSDC") for number in range(7))
_LISTED, _UNLISTED, _OFFERED, _FUNDED, _COMMON, _RESTRICTED, _POOLED = _SECURITIES
_OPENING_UNITS, _OPENING_CASH = 10**7, 10**12
_PRICE, _CENTS = 5 * PRICE_SCALE, 500
"""The price of one unit of any security, as an order book's scaled price and in cents."""
_TIMETABLE: Final = ((540, BookPhase.CALL), (570, BookPhase.CONTINUOUS), (900, BookPhase.CLOSED))
_BOOK: Final = trading.SetBook(
    *(_EXCHANGE, "LISTED", _LISTED, _CASH, PRICE_SCALE // 100, 1),
    reference_price=_PRICE,
    calendar=GROSS,
    timetable=tuple(trading.PhaseChange(*each) for each in _TIMETABLE),
)
_SPLIT_EVERY: Final = 5
_SECRET: Final = bytes(32)
"""The seed of all notes, and the hash of all documents."""

_Steps = Iterator[tuple[float, str, list[Operation]]]


def _creation_code(program: CompiledProgram, *arguments: object) -> bytes:
    return program.bytecode + encode_values(program.interface.constructor.inputs, arguments)


class FeatureWorkload:
    """Generates daily transactions for the features other than settlement, such as order books and votes.

    Sign each round before taking the next, because a new note's identifier depends on the transaction that creates it.
    """

    def __init__(self, business: Business, genesis: Genesis) -> None:
        self._business, self._books, self._salt, self._genesis = business, business.books, business.salt, genesis
        self._viewers = regulator, keeper = [
            ViewingKey.derive(_SECRET, asset=each) for each in (_REGULATOR, _DEPOSITORY)
        ]
        self._pool_keys = PoolKeys(1, regulator.public, keeper.public, regulator.box_key, keeper.box_key)
        self._notes: dict[bytes, NoteContents] = {}
        self._jar, self._escrow = template("blank"), template("escrow")
        code, abi = _creation_code(self._jar, _CASH), sha256(self._jar.abi).digest()
        self._jar_deployment = DeployProgram(_DEALER, self._salt(), "Tip jar", code, abi=abi)
        self._vote = self._cross_trade = b""
        self.questions: dict[str, ViewInputs] = {}
        """The arguments for each view, by its name."""

    def opening(self) -> Iterator[Orders]:
        """Yield the operations that set up the features, in steps. Each step needs those before it."""
        held = (_LISTED, _UNLISTED, _RESTRICTED, _POOLED)
        issues = [
            Issue(_BASE_MONEY, _BANK, _OPENING_CASH),
            *(Issue(_CASH, each, _OPENING_CASH) for each in (_INVESTOR, _DEALER)),
            *(Issue(each, _COMPANY, _OPENING_UNITS) for each in (_OFFERED, _FUNDED)),
            *(Issue(asset, each, _OPENING_UNITS) for asset in held for each in (_INVESTOR, _DEALER)),
        ]
        for issue in issues:
            self._books.issue(issue.target, issue.asset, issue.amount)
        yield {
            ("CSDC", "company", BANK, "PBOC"): [
                Define(_CASH, AssetKind.MONEY, 2, _BANK, "Hong Kong dollar"),
                Define(_BASE_MONEY, AssetKind.MONEY, 2, _CENTRAL_BANK, "Reserves"),
                *(Define(each, AssetKind.SECURITY, 0, _COMPANY, asset_text(each)) for each in _SECURITIES),
            ]
        }
        yield {("PBOC",): [AuthoriseMoney(_CENTRAL_BANK, _BASE_MONEY, MoneyKind.BASE)]}
        yield {("CSDC", "company", BANK, "PBOC"): [*issues, SetVenue(_DEPOSITORY, _LISTED, _EXCHANGE, True)]}
        [validator] = (seat.name for seat in self._genesis.validators)
        link = Propose(genesis_account_id(validator), self._salt(), "A link", (Option("link", (LINK.encode(),)),))
        yield {
            ("exchange",): [_BOOK, trading.AdmitTrader(_EXCHANGE, _DEALER, True)],
            ("company", "CSDC", "regulator"): [
                cap_table.SetShareClass(_COMMON, "Common", "C"),
                cap_table.SetOptionPool(_COMMON, "staff", _OPENING_UNITS),
                restrictions.RestrictTransfers(_COMPANY, _RESTRICTED, _CASH, needs_approval=True, company_refusal=True),
                confidential.OpenPool(_POOLED, _REGULATOR, *(each.pool_key() for each in self._viewers)),
            ],
            ("dealer",): [self._jar_deployment, PublishProgramFile(_DEALER, self._jar_deployment.id, self._jar.abi)],
            (validator,): [link, CastVote(link.by, link.id, (1,))],
        }

    def rounds(self, day: int) -> Iterator[tuple[int, Orders]]:
        """Yield a day's operations in rounds, each round with its time."""
        features = (
            *(self._order_book, self._board, self._offering, self._campaign, self._options, self._restricted_sale),
            *(self._ballot, self._split, self._programs, self._confidential, self._link, self._rscoin, self._orders),
            self._channel,
        )
        for hour, signers, operations in merge(*(each(day) for each in features), key=itemgetter(0)):
            yield self._business.time_ms(day, hour), {tuple(signers.split()): operations}

    def _query(self, reader: str, views: str, **values: Value) -> None:
        inputs = ViewInputs(self._business.keys[reader].public_key, values)
        self.questions |= dict.fromkeys(views.split(), inputs)

    def _book_sale(self, day: int, seller: bytes, buyer: bytes, asset: bytes, units: int) -> None:
        self._books.transfer(day, seller, buyer, asset, units)
        self._books.transfer(day, buyer, seller, _CASH, units * _CENTS)

    def _order_book(self, day: int) -> _Steps:
        """Generate an opening auction, a continuous trade, a cancellation, and a bid that expires the next morning."""

        def order(by: bytes, side: Side, units: int, expires_ms: int = 0) -> trading.EnterTradingOrder:
            lasting = TimeInForce.GTC if expires_ms else TimeInForce.DAY
            return trading.EnterTradingOrder(by, self._salt(), _BOOK.id, side, units, _PRICE, lasting, expires_ms)

        yield 9.2, "investor dealer", [order(_INVESTOR, Side.BUY, 30), ask := order(_DEALER, Side.SELL, 100)]
        bid = order(_INVESTOR, Side.BUY, 5, self._business.time_ms(day + 1, 7))
        yield 10, "investor dealer", [order(_INVESTOR, Side.BUY, 20), trading.CancelTradingOrder(_DEALER, ask.id), bid]
        self._book_sale(day, _DEALER, _INVESTOR, _LISTED, 50)
        self._books.pledge(day, day + 1, _INVESTOR, _CASH, 5 * _CENTS)
        self._query(
            "investor",
            "book_terms book book_status trading_order trading_orders",
            book=_BOOK.id,
            order=bid.id,
            party=_INVESTOR,
            levels=10,
        )
        self._query(
            "exchange", "book_orders traders venue_standing", book=_BOOK.id, venue=_EXCHANGE, accounts=(_DEALER,)
        )

    def _board(self, day: int) -> _Steps:
        """Generate an indication of interest, and a request whose quote is half accepted.

        The rest expires overnight.
        """
        until_ms, terms = self._business.time_ms(day + 1, 7), (_UNLISTED, 40)
        request = board.RequestQuotes(_INVESTOR, self._salt(), Side.BUY, *terms, _CASH, until_ms, (_DEALER,))
        quote = board.SendQuote(_DEALER, self._salt(), request.id, Side.SELL, *terms, _PRICE, _CASH, until_ms, 10)
        indication = board.PostIndication(_DEALER, self._salt(), Side.SELL, *terms, _CASH, until_ms)
        yield 10, "investor dealer", [indication, request, quote, board.AcceptQuote(_INVESTOR, quote.id, _UNLISTED, 20)]
        self._book_sale(day, _DEALER, _INVESTOR, _UNLISTED, 20)
        self._books.pledge(day, day + 1, _DEALER, _UNLISTED, 20)
        self._query("investor", "board negotiations", security=_UNLISTED, party=_INVESTOR)

    def _offering(self, day: int) -> _Steps:
        """Generate an offering in which two investors each ask for the whole amount, and get half."""
        closes_ms = self._business.time_ms(day, 11)
        made = offerings.OpenOffering(
            *(_COMPANY, self._salt(), _OFFERED, 100, _PRICE, _CASH, closes_ms, f"S-{day}"),
            offerings.Method.PRO_RATA,
        )
        bids = [offerings.Subscribe(each, made.id, 100) for each in (_INVESTOR, _DEALER)]
        yield 10, "company CSDC investor dealer", [made, *bids]
        for bid in bids:
            self._book_sale(day, _COMPANY, bid.investor, _OFFERED, 50)
        self._query("company", "offerings offering subscriptions", security=_OFFERED, offering=made.id)

    def _campaign(self, day: int) -> _Steps:
        """Generate a crowdfunding campaign whose investor releases the money of its only milestone."""
        closes_ms = self._business.time_ms(day, 11)
        terms = _FUNDED, 10, _PRICE, _CASH, 10 * _CENTS, closes_ms, closes_ms, f"C-{day}", 20
        made = offerings.OpenCampaign(
            _COMPANY, self._salt(), *terms, (offerings.Milestone("launch", 80, closes_ms + 30 * DAY_MS),)
        )
        yield 10, "company CSDC investor", [made, offerings.Subscribe(_INVESTOR, made.id, 10)]
        report = offerings.ReportMilestone(_COMPANY, made.id, 1, made.id)
        yield (
            14,
            "company investor",
            [report, offerings.VoteInCampaign(_INVESTOR, made.id, offerings.Verdict.RELEASE, report.report)],
        )
        self._book_sale(day, _COMPANY, _INVESTOR, _FUNDED, 10)
        self._query("investor", "campaign", campaign=made.id)

    def _options(self, day: int) -> _Steps:
        """Generate a grant of 100 options, of which 60 are exercised and the rest expire. Cancel yesterday's shares."""
        label, today = f"G-{day}", self._business.date_of(day)
        grant = cap_table.GrantOptions(_COMMON, label, _INVESTOR, 100, _PRICE, _CASH, "staff", expiry_day=today)
        yield 10, "company", [grant]
        yield 12, "investor", [cap_table.ExerciseOptions(_COMMON, label, 60)]
        self._books.issue(_COMPANY, _COMMON, 60, day)
        self._book_sale(day, _COMPANY, _INVESTOR, _COMMON, 60)
        if day > 1:
            yield 14, "investor company CSDC", [Redeem(_COMMON, _INVESTOR, 60)]
            self._books.issue(_INVESTOR, _COMMON, -60, day)
        self._query(
            "company",
            "cap_table cap_table_journal cap_table_records option_grants grant_vesting",
            company=_COMPANY,
            label=label,
            day=today,
            first=5 * day - 4,
        )
        self._query(
            "company", "amended_terms", is_change=False, code=cap_table.SetShareClass.code, key=encode((_COMMON,))
        )
        self._query(
            "company", "expected_terms", operation=encode(cap_table.ExerciseOptions(_COMMON, label, 1).values())
        )
        self._query("company", "open_actions", asset=_COMMON, action=b"")
        self._query("company", "share_certificate", company=_COMPANY, label=f"C-{day}")

    def _restricted_sale(self, day: int) -> _Steps:
        """Generate one approved sale of restricted shares, and one whose offer expires the next morning."""
        terms = _INVESTOR, _RESTRICTED, 10, _PRICE, self._business.time_ms(day + 1, 7)
        sale, unanswered = (restrictions.OfferSale(_DEALER, self._salt(), *terms) for _ in range(2))
        answers = restrictions.AcceptSale(_INVESTOR, sale.id), restrictions.ApproveSale(_COMPANY, sale.id)
        yield 10, "dealer investor company", [sale, *answers]
        yield 14, "dealer", [unanswered]
        self._books.pledge(day, day + 1, _DEALER, _RESTRICTED, 10)
        self._book_sale(day, _DEALER, _INVESTOR, _RESTRICTED, 10)
        self._query("investor", "restrictions sale sales", asset=_RESTRICTED, sale=sale.id, party=_INVESTOR)

    def _channel(self, day: int) -> _Steps:
        """Generate a channel that lasts one day and has one entry."""
        yield 10, "dealer", [channels.OpenChannel(_DEALER, "journal", (_INVESTOR,))]
        yield 11, "investor", [channels.AppendEntry(_INVESTOR, _DEALER, "journal", self._salt())]
        yield 12, "dealer", [channels.CloseChannel(_DEALER, "journal")]
        self._query("dealer", "channels", owner=_DEALER)

    def _ballot(self, day: int) -> _Steps:
        """Generate a holders' vote: the holders at the end of one day vote on the next day, one of them by proxy."""
        dates = self._business.date_of(day), self._business.time_ms(day + 1, 15)
        made = ballots.CallVote(_COMPANY, self._salt(), "Approve the accounts", (_UNLISTED,), *dates)
        yield 10, "company CSDC", [made]
        if vote := self._vote:
            cast = [
                ballots.CastBallot(_DEALER, vote, _UNLISTED, made.choices[:1], holder=each) for each in (b"", _INVESTOR)
            ]
            yield 10, "investor dealer", [ballots.AppointProxy(_INVESTOR, vote, _DEALER), *cast]
            self._query("company", "vote votes ballots", vote=vote, asset=_UNLISTED)
            self._query("investor", "voting_rights", vote=vote, party=_INVESTOR)
        self._vote = made.id

    def _split(self, day: int) -> _Steps:
        """Generate the listed share's daily price and its splits, which alternate between 2 for 1 and 1 for 2."""
        today = self._business.date_of(day)
        operations: list[Operation] = [
            PublishValue(_DEPOSITORY, f"{asset_text(_LISTED)}/{asset_text(_CASH)}", today, str(_CENTS // 100))
        ]
        if day % _SPLIT_EVERY == 0:
            new, old = (2, 1) if day // _SPLIT_EVERY % 2 else (1, 2)
            terms = ReorganisationKind.SPLIT, _LISTED, today, (Outturn(_LISTED, new * PRICE_SCALE, old),)
            operations.append(made := AnnounceReorganisation(_COMPANY, self._salt(), *terms))
            self._books.split(day, _LISTED, new, old)
            self._query("investor", "reorganisation outturns", action=made.id, party=_INVESTOR)
        yield 14, "CSDC company" if operations[1:] else "CSDC", operations

    def _programs(self, day: int) -> _Steps:
        """Generate a call of a long-lived program, and a new escrow whose wake-up refunds it the next morning."""
        jar, pay_in = self._jar_deployment.id, self._jar.interface.function("pay_in", 1)
        allowances, deadline_s = (Allowance(_CASH, _CENTS),), self._business.time_ms(day + 1, 7) // 1_000
        call = CallProgram(
            _INVESTOR, jar, pay_in.selector + encode_values(pay_in.inputs, [_CENTS]), allowances=allowances
        )
        code = _creation_code(self._escrow, address_of(_DEALER), address_of(_COURT), _CASH, _CENTS, deadline_s)
        escrow = DeployProgram(_INVESTOR, self._salt(), f"Escrow {day}", code, 1_000_000, allowances)
        yield 21, "investor", [call, escrow]  # Late, so that the receipt is there at the close.
        for program in (jar, escrow.id):
            self._books.transfer(day, _INVESTOR, program, _CASH, _CENTS)
        self._books.transfer(day + 1, escrow.id, _INVESTOR, _CASH, _CENTS)
        sent, held = self._business.last_signed["investor",], self._escrow.interface.function("held", 0).selector
        self._query(
            "investor",
            "program programs program_storage program_read",
            program=escrow.id,
            party=_INVESTOR,
            caller=_INVESTOR,
            data=held,
        )
        self._query("investor", "program_file", program=jar, file="abi")
        self._query("investor", "program_receipt", valid_until=sent.valid_until, transaction=sent.id)
        self._query("investor", "program_simulation program_trace", operation=encode(call.values()))

    def _confidential(self, day: int) -> _Steps:
        """Move units into the confidential pool, transfer some inside it, and withdraw yesterday's notes."""
        pool, business = confidential.pool_account(_POOLED), self._business

        def notes(*amounts: tuple[bytes, int]) -> list[NoteContents]:
            return [NoteContents.new(new_ticket(_SECRET, owner), units) for owner, units in amounts]

        def named(signers: str, made: list[NoteContents]) -> dict[bytes, NoteContents]:
            sent = business.last_signed[tuple(signers.split())].id
            return {confidential.note_id(sent, number): each for number, each in enumerate(made)}

        withdrawals: list[Operation] = []
        for note, each in self._notes.items():
            owner, opened = each.ticket.account, (each.ticket.salt, each.amount, each.blinder)
            withdrawals.append(confidential.WithdrawNote(owner, _POOLED, note, owner, *opened))
            self._books.transfer(day, pool, owner, _POOLED, each.amount)
        yield 10, "investor dealer", withdrawals
        entered, paid = notes((_DEALER, 60), (_DEALER, 40)), notes((_INVESTOR, 70), (_DEALER, 30))
        leg = prove_leg({}, entered, self._pool_keys, entering=100)
        yield 10, (signers := "dealer CSDC"), [confidential.EnterPool(_DEALER, _POOLED, 100, leg)]
        self._books.transfer(day, _DEALER, pool, _POOLED, 100)
        business.keys |= {f"note-{at}": note_keypair(_SECRET, each.ticket) for at, each in enumerate(entered)}
        leg = prove_leg(named(signers, entered), paid, self._pool_keys)
        yield 14, (signers := "CSDC note-0 note-1"), [confidential.TransferNotes(_POOLED, leg)]
        self._notes = named(signers, paid)
        self._query("CSDC", "pool pools notes note", asset=_POOLED, note=next(iter(self._notes)))
        self._query("dealer", "note_withdrawal", asset=_POOLED, account=_DEALER)

    def _link(self, day: int) -> _Steps:
        """Generate a delivery against a payment on the linked ledger, whose vote arrives the next day."""
        own, now_ms = self._genesis.hash, self._business.time_ms(day, 10)
        delivery, payment = (
            CrossLeg(_DEALER, _INVESTOR, _UNLISTED, 10),
            CrossLeg(_INVESTOR, _DEALER, _CASH, 10 * _CENTS),
        )
        parts = LedgerPart(own, (delivery,), as_of_ms=now_ms), LedgerPart(FOREIGN, (payment,), as_of_ms=now_ms)
        earmark = CrossTerms(self._salt(), self._business.time_ms(day, 15), parts).earmark(own)
        relayed = [foreign_vote(self._cross_trade, own, day, now_ms)] if day > 1 else []
        yield 10, "dealer", [*relayed, earmark, CheckpointLink(FOREIGN)]
        self._cross_trade = earmark.id
        self._books.pledge(day, day + 1, _DEALER, _UNLISTED, 10)
        self._books.transfer(day + 1, _DEALER, _INVESTOR, _UNLISTED, 10)
        views = "ledger_links awaited_votes trade_votes cross_trade cross_trades"
        self._query("dealer", views, ledger=FOREIGN, trade=earmark.id, trades=(earmark.id,), party=_DEALER)

    def _rscoin(self, day: int) -> _Steps:
        """Generate an RSCoin period with four of eight mintettes.

        A bank redeems 99 cents of yesterday's note, and takes a new note of 100.
        """
        keys = [sha256(b"mintette %d" % ((day + seat) % 8)).digest() for seat in range(rscoin.SHARD_SIZE)]
        mintettes = tuple(rscoin.MintetteAddress(key, "127.0.0.1", 1) for key in keys)
        note = rscoin.Note(day.to_bytes(32, "big") + b"\0", keys[0], 99, _BANK)
        root, entries = rscoin.NoteRoot(core.merkle_root([note.encode()]), 1), max(0, 2 * day - 3)
        operations: list[Operation] = [
            rscoin.OpenRscoinPeriod(
                _CENTRAL_BANK, _BASE_MONEY, day, mintettes, (root,), entries, day + 98 if entries else 0
            ),
            *([rscoin.RedeemRscoin(_BANK, _BASE_MONEY, note.amount, note.id, note.owner, 0)] if entries else []),
            rscoin.IssueRscoin(_BANK, _BASE_MONEY, 100, note.owner),
        ]
        yield 10, f"PBOC {BANK}", operations
        reserved = 1 if entries else 100
        self._books.transfer(day, _BANK, _CENTRAL_BANK, _BASE_MONEY, reserved)
        self._books.pledge(day, 0, _CENTRAL_BANK, _BASE_MONEY, reserved)
        self._query("PBOC", "rscoin rscoin_monies rscoin_entries", asset=_BASE_MONEY, first=entries)
        self._query(BANK, "rscoin_redemption", asset=_BASE_MONEY, account=_BANK, amount=1)

    def _orders(self, day: int) -> _Steps:
        """Generate an overnight freeze with an appeal, and a market-wide stop of six minutes in the evening."""
        until_ms, regulators = self._business.time_ms(day + 1, 7), (_REGULATOR, _COURT)
        terms = Power.PARTIAL_FREEZE, b"", _DEALER, _POOLED, 10, _SECRET, until_ms, until_ms
        freeze = Order(_REGULATOR, _COURT, self._salt(), *terms)
        yield 14, "regulator court dealer", [freeze, Appeal(freeze.id, _DEALER, _SECRET)]
        yield 20, "regulator court", [StopMarket(*regulators, self._salt(), self._business.time_ms(day, 20.1))]
        self._query("regulator", "orders order_records party_orders", party=_DEALER)
