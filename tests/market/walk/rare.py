"""Deliberate draws for the operations, tasks and reasons that a walk may miss by chance.

After a walk, each one that never occurred is pursued on a fresh stage. Only one that cannot be reached stays missing,
so a change in the random draws does not fail the walk.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.primitives.chain import transactions as tx
from p2pledger.primitives.chain.transactions import OPERATIONS
from p2pledger.primitives.market import (
    actions,
    approvals,
    ballots,
    board,
    bookings,
    cap_table,
    channels,
    contracts,
    drafts,
    escrow,
    fails,
    governance,
    instructions,
    links,
    money,
    netting,
    offerings,
    orders,
    parties,
    programs,
    recovery,
    reorganisations,
    repos,
    restrictions,
    trading,
)
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.credit import CommitUnits
from p2pledger.primitives.market.instruments import Accredit, SetVenue
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.market.trading import Side
from p2pledger.primitives.names import AssetKind, stake_id
from p2pledger.primitives.schema.schemas import Operation, operation_name
from tests.market.features.corporate_actions.reorganising import VOLUNTARY
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE, account
from tests.market.trading import affirm, calendar, dvp, instruct, offer
from tests.market.walk import confidential as pool_draws
from tests.market.walk import cross_ledger as cross_ledger_draws
from tests.market.walk import offerings as offering_draws
from tests.market.walk import programs as program_draws
from tests.market.walk import rscoin as rscoin_draws
from tests.market.walk.contract_terms import loan
from tests.market.walk.fails import late_match
from tests.market.walk.idempotency import KeyedWalker
from tests.market.walk.keys import book_trade
from tests.market.walk.room import LOOSE, UNKNOWN_ASSET, Room, SeededDice, opening
from tests.market.walk.stage import SEATS, opened
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker

ALICE, BOB = account("alice"), account("bob")
_STAGES, _STEPS = 20, 40
"""The limits of one pursuit."""
_BOOK = trading.SetBook(account("sse"), "BOND", BOND, CASH, 10**6, 1)
_DELISTED, _REDEMPTION = trading.BookPhase.DELISTED, actions.ActionKind.REDEMPTION
_OF_ORDERS = (
    "reason book_closed", "reason bad_trading_order", "reason off_limits", "reason not_filled",
    "reason trading_order_ended", "scheduled task trading_order_expiry", "scheduled task uncross_book",
)  # fmt: skip

Draw = Callable[[Room], list[Operation]]


def _kinds(*kinds: type[Operation]) -> Draw:
    return lambda room: room.drawn(room.pick(kinds))


def _trade(room: Room) -> instructions.Instruct:
    return instruct("alice", dvp(), "bob", trade_day=room.today, settle_day=room.today + 1, salted=room.salt())


def _affirmed_side(room: Room) -> list[Operation]:
    made = replace(_trade(room), own_reference="A", legs=tuple(dvp(quantity=3, price=41)))
    return [made, instructions.Affirm(made.id, BOB, made.digest)]


def _report_in_doubt(room: Room) -> list[Operation]:
    """Both firms instruct a trade without a place, and then a venue reports an equal one."""
    made, venue = _trade(room), account("sse")
    sale = replace(made, own_reference=made.salt.hex()[-6:])
    report = replace(made, by=venue, origin=instructions.Origin.VENUE, counterparty=b"")
    return [SetVenue(account("csdc"), BOND, venue, True), sale, replace(sale, by=BOB, counterparty=ALICE), report]


def _correction(made: instructions.Instruct) -> Operation:
    return instructions.CorrectInstruction(made.id, ALICE, "", made.trade_day, made.settle_day, "", tuple(dvp(price=9)))


def _distant_trade(room: Room) -> list[Operation]:
    return [replace(_trade(room), settle_day=room.today + 1_000)]


def _distant_venue_payment(room: Room) -> list[Operation]:
    """No authority covers a venue's instruction that moves only money."""
    made = replace(_trade(room), by=account("sse"), origin=instructions.Origin.VENUE, counterparty=b"")
    return [replace(made, settle_day=room.today + 1_000, leg_count=1, legs=(instructions.Leg(ALICE, BOB, CASH, 1),))]


def _many_trades(room: Room) -> list[Operation]:
    made, height = _trade(room), room.stage.height
    return [replace(made, salt=bytes((1, number)) + height.to_bytes(14, "big")) for number in range(100)]


def _locked(room: Room) -> list[Operation]:
    made = _trade(room)
    return [made, instructions.Affirm(made.id, BOB, made.digest), instructions.LockInstruction(made.id, ALICE)]


def _order(room: Room, power: orders.Power, **terms: object) -> orders.Order:
    return orders.Order(account("regulator"), account("court"), room.salt(), power, asset=BOND, **terms)


def _seizure(room: Room, **terms: object) -> orders.Order:
    return _order(room, orders.Power.FORCED_TRANSFER, account=ALICE, target=BOB, **terms)


def _ended_escrow(room: Room) -> list[Operation]:
    if room.escrows:
        return [escrow.ReturnEscrow(room.escrows[0].id, BOB)]
    made = escrow.OpenEscrow(ALICE, room.salt(), BOND, 1, BOB, after_height=1, expires_ms=room.now_ms + DAY_MS)
    return [made, escrow.ReturnEscrow(made.id, BOB)]


def _ended_contract(room: Room) -> list[Operation]:
    """Agree on a loan, and then end it twice."""
    if agreed := [row.terms for _, row in room.books.rows(ContractRow)]:
        return [contracts.EndContract(agreed[0].id)]
    terms = Terms.read(loan(room, room.today + 1, room.today + 3, "NC"))
    return [contracts.AgreeContract(ALICE, BOB, room.salt(), terms.encode())]


def _other_terms(room: Room) -> list[Operation]:
    made = offer(expires_ms=room.now_ms + DAY_MS)
    return [made, TakeOffer(made.id, account("bob"), 1, CASH, made.takes_amount - 1, BOND, made.gives_amount)]


def _two_accounts_quote(room: Room) -> list[Operation]:
    made = board.RequestQuotes(BOB, room.salt(), Side.SELL, BOND, 1, CASH, room.now_ms + DAY_MS)
    terms = made.id, Side.BUY, BOND, 1, 1_000_000, CASH, made.expires_ms
    return [made, *(board.SendQuote(by, room.salt(), *terms) for by in (ALICE, opened("segregated")))]


def _votes(room: Room) -> list[Operation]:
    return room.drawn(room.pick((ballots.CastBallot,) * 4 + (ballots.AppointProxy, ballots.CallVote)))


def _custodian_after_customer(room: Room) -> list[Operation]:
    ballot = _votes(room)[-1]
    if not isinstance(ballot, ballots.CastBallot):
        return [ballot]
    own = replace(ballot, by=BOB, asset=BOND, votes=(), holder=b"", omnibus=opened("pool"))
    return [own, replace(own, by=account("broker"), holder=BOB)]


def _tender(room: Room) -> reorganisations.AnnounceReorganisation:
    return replace(VOLUNTARY["tender"], salt=room.salt(), record_day=room.today)


def _closed_register(room: Room) -> list[Operation]:
    """A dividend with the same record date keeps the register closed beyond the first block."""
    terms = actions.ActionKind.DIVIDEND, SHARE, 1, CASH, 1, room.today, room.today + 1
    dividend = actions.AnnounceAction(account("issuer"), room.salt(), *terms)
    return [dividend, _tender(room)]


_OF_VOTES = (
    *(f"operation {name}" for name in ("cast_ballot", "appoint_proxy")),
    *(f"scheduled task {name}" for name in ("count_voters", "close_vote")),
    *(f"reason {name}" for name in ("bad_vote_terms", "vote_not_open", "no_votes", "bad_ballot", "ballot_stands")),
)


def _frozen_real_time_trade(room: Room) -> list[Operation]:
    market = calendar("NOW", weekend=(), opening=0, cut_off=1_440, real_time=True)
    made = instruct(
        "alice", dvp(), "bob", trade_day=room.today, settle_day=room.today, calendar="NOW", salted=room.salt()
    )
    return [market, _order(room, orders.Power.FREEZE, account=ALICE), made, affirm(made, "bob")]


def _purchase_over_a_cap(room: Room) -> list[Operation]:
    """Each further one posts cover, which starts a pass over those before it."""
    market = calendar("CAPS", weekend=(), opening=0, cut_off=1_440)
    terms = netting.SetNetting(market.by, "CAPS", netting.NettingMode.CASH, (), CASH)
    days = {"trade_day": room.today, "settle_day": room.today}
    made = instruct("alice", dvp(price=10**9), "bob", calendar="CAPS", salted=room.salt(), **days)
    return [market, terms, netting.PostCover(BOB, "CAPS", CASH, 1), made, affirm(made, "bob")]


def _full_offering(room: Room) -> list[Operation]:
    issue, made, *_ = offering_draws.opening(room, offerings.Method.PRICE_AUCTION)
    made = replace(made, lot=0)
    return [issue, made, offerings.Subscribe(ALICE, made.id, made.quantity)]


_OF_CAP_TABLES = (
    "no_share_class", "bad_cap_table_terms", "above_authorised", "unknown_grant", "bad_vesting", "not_exercisable",
    "options_vested", "bad_history",
)  # fmt: skip
_OF_SALES = [
    f"reason {name}"
    for name in (
        "transfer_restricted", "bad_restriction", "consent_missing", "locked_up", "below_floor", "bad_sale",
        "wrong_sale_phase", "no_such_right",
    )
]  # fmt: skip
_OF_KEYS = ("reason already_done", "reason key_reused")
_DRAWS: dict[str, Draw] = {
    "operation appeal": lambda room: [
        made := _order(room, orders.Power.FREEZE, account=ALICE, appeal_until_ms=room.now_ms + DAY_MS),
        orders.Appeal(made.id, ALICE, bytes(32)),
    ],
    "operation cancel_recovery": _kinds(recovery.SetRecovery, recovery.CancelRecovery),
    "operation correct_value": _kinds(contracts.PublishValue, contracts.CorrectValue),
    "operation start_recovery": _kinds(recovery.SetRecovery, recovery.StartRecovery),
    "operation drop_permission": _kinds(parties.SetPermission, parties.DropPermission),
    "operation execute_draft": _kinds(drafts.PostDraft, drafts.ExecuteDraft),
    "scheduled task assess_penalties": _kinds(fails.AuthorisePenalties),
    "scheduled task collect_penalties": _kinds(fails.AuthorisePenalties),
    "scheduled task retry_funded": _kinds(fails.AuthorisePenalties),
    "scheduled task review_fails": _frozen_real_time_trade,
    "scheduled task requeue_blocked": _frozen_real_time_trade,
    "scheduled task requeue_all": _kinds(fails.SetPriority),
    "scheduled task requeue_capped": _purchase_over_a_cap,
    "scheduled task serve_queue": _kinds(fails.SetPriority),
    "scheduled task retry_queued": _kinds(fails.SetPriority),
    "scheduled task restate_penalties": lambda room: late_match(room, may_charge=False),
    "scheduled task watch_cut_off": _kinds(fails.AuthorisePenalties),
    "scheduled task default": _kinds(netting.DeclareDefault),
    "scheduled task guardians": _kinds(recovery.SetRecovery),
    "scheduled task margin": _kinds(contracts.AgreeMargin),
    "scheduled task repo_debt": _kinds(repos.OpenRepo, actions.AnnounceAction, actions.FundAction),
    "scheduled task resume_actions": _kinds(actions.AnnounceAction),
    "scheduled task return_committed": _kinds(CommitUnits),
    "scheduled task review_guarantee": _kinds(netting.PostCover),
    "scheduled task index_rows": _many_trades,
    "scheduled task reindex_unmatched": lambda room: [_trade(room)],
    "scheduled task review_unmatched": _distant_trade,
    "scheduled task unaffirmed_timeout": _distant_venue_payment,
    "scheduled task unmatched_timeout": _distant_trade,
    "scheduled task rekey_instructions": lambda room: [_trade(room)],
    "scheduled task rejection_expiry": lambda room: [
        made := _affirmed_side(room)[0],
        instructions.Cancel(made.id, BOB),
    ],
    "scheduled task forget_affirmed": _affirmed_side,
    "operation correct_instruction": lambda room: [made := _trade(room), _correction(made)],
    "operation keep_instruction": lambda room: [
        *(made := _affirmed_side(room)),
        instructions.Cancel(made[0].id, BOB),
        instructions.KeepInstruction(made[0].id, ALICE),
    ],
    "reason already_matched": lambda room: [*(made := _affirmed_side(room)), _correction(made[0])],
    "reason ambiguous_affirmation": lambda room: [
        replace(_trade(room), by=BOB, counterparty=ALICE, legs=tuple(dvp(quantity=3))),
        *_affirmed_side(room),
    ],
    "reason price_unclear": lambda room: [
        replace(_trade(room), legs=(dvp()[0], replace(dvp()[1], taker=account("carol"))), leg_count=2)
    ],
    "operation pair_booking": _kinds(bookings.PairBooking),
    "reason already_booked": lambda room: [*book_trade(room, "alice"), *book_trade(room, "bob")],
    "reason unknown_booking": lambda room: [bookings.PairBooking(bytes(32), ALICE)],
    "scheduled task forget_booking": lambda room: book_trade(room, "alice"),
    "scheduled task forget_trade_list": _kinds(bookings.ListBookedTrades),
    "reason account_exists": lambda room: [opening(LOOSE[0])],
    "reason asset_exists": lambda room: [tx.Define(BOND, AssetKind.SECURITY, 0, account("issuer"), "A bond")],
    "reason unknown_asset": lambda room: [tx.Transfer(ALICE, BOB, UNKNOWN_ASSET, 1)],
    "reason unknown_register": lambda room: [links.AgreeLink(b"CSDC", b"NONE", BOND[:12], 1)],
    "reason stake_exists": lambda room: [replace(room.stake(), amount=5)] * 2,
    "reason stake_needed": lambda room: [
        tx.Unstake(account("keeper"), stake_id(account("keeper"), seat.to_bytes(16, "big")))
        for seat in range(len(SEATS))
    ],
    "reason is_mirror": lambda room: [
        links.AgreeLink(b"CSDC", b"CCDC", SHARE[:12], 9),
        links.Cross(ALICE, SHARE, b"CCDC", 1, room.salt()),
    ],
    "reason not_matched": lambda room: [made := _trade(room), instructions.LockInstruction(made.id, ALICE)],
    "reason on_hold": lambda room: [
        *(made := _locked(room))[:2],
        instructions.SetHold(made[0].id, ALICE, True),
        made[2],
    ],
    "reason irrevocable": lambda room: [*(made := _locked(room)), instructions.Cancel(made[0].id, ALICE)],
    "reason out_of_reach": lambda room: [*_locked(room), _seizure(room, consumes=(Bucket.SETTLING,))],
    "reason order_short": lambda room: [_seizure(room, quantity=10**9)],
    "reason second_approver": lambda room: [replace(_seizure(room), approver=account("regulator"))],
    "reason order_too_wide": lambda room: [
        _order(room, orders.Power.PARTIAL_FREEZE, party=account("giant"), quantity=5, catches_later=True)
    ],
    "reason bad_evidence": _kinds(tx.Report),
    "reason not_accredited": lambda room: [Accredit(account("csdc"), account("issuer"), 1), tx.Issue(BOND, ALICE, 1)],
    "reason looks_alike": _kinds(parties.RegisterParty),
    "reason conditions_unmet": _kinds(escrow.FulfilEscrow),
    "reason action_closed": _kinds(actions.WithdrawAction),
    "reason unknown_contract": lambda room: [contracts.EndContract(bytes(32))],
    "reason contract_ended": _ended_contract,
    "reason above_attestation": _kinds(tx.Issue, money.Attest),
    "reason above_issue_size": _kinds(tx.Issue),
    "reason cap_without_cover": _kinds(netting.JoinMarket),
    "reason cycle_closed": _kinds(netting.CloseCycle),
    "reason stale_price": _kinds(repos.OpenRepo),
    **dict.fromkeys(
        (
            "operation execute_approved",
            "operation decide_approval",
            "scheduled task approval_expiry",
            *(f"reason {x}" for x in ("unknown_approval", "bad_approval", "approval_ended", "not_approved")),
        ),
        _kinds(approvals.DecideApproval, approvals.ExecuteApproved),
    ),
    "reason last_signature": _kinds(drafts.SignDraft),
    "reason unknown_draft": lambda room: [drafts.SignDraft(bytes(32), ALICE)],
    "reason no_recovery": _kinds(recovery.CancelRecovery),
    **dict.fromkeys(("reason bad_proposal", "reason locks_out", "reason bad_parameter"), _kinds(governance.Propose)),
    **dict.fromkeys(
        ("reason unknown_proposal", "reason not_a_voter", "reason voted_twice"),
        _kinds(governance.CastVote),
    ),
    "reason proposal_closed": _kinds(governance.WithdrawProposal),
    "scheduled task posting_expiry": _kinds(board.PostIndication),
    **dict.fromkeys(
        ("reason unknown_posting", "reason bad_posting", "reason not_addressed"), _kinds(board.AcceptQuote)
    ),
    **dict.fromkeys(_OF_VOTES, _votes),
    "reason ballot_stands": _custodian_after_customer,
    "reason unknown_vote": lambda room: [ballots.WithdrawVote(bytes(32))],
    "reason unknown_channel": lambda room: [channels.CloseChannel(ALICE, "never opened")],
    "reason bad_channel": lambda room: [channels.OpenChannel(ALICE, "\0")],
    **dict.fromkeys(_OF_KEYS, _kinds(tx.Pay)),
    "reason too_many_quotes": _two_accounts_quote,
    **dict.fromkeys(_OF_ORDERS, _kinds(trading.EnterTradingOrder, trading.CancelTradingOrder, trading.SetBookPhase)),
    "reason bad_book": lambda room: [replace(_BOOK, lot=0)],
    "reason unknown_book": lambda room: [trading.HaltBook(_BOOK.venue, bytes(32), True)],
    "reason unknown_trading_order": lambda room: [trading.CancelTradingOrder(ALICE, bytes(32))],
    "scheduled task book_timetable": lambda room: [_BOOK, trading.SetBookPhase(_BOOK.venue, _BOOK.id, _DELISTED)],
    "scheduled task delist_books": lambda room: [
        _BOOK,
        actions.AnnounceAction(
            account("issuer"), room.salt(), _REDEMPTION, BOND, 1, CASH, 1, room.today, room.today + 1
        ),
    ],
    "scheduled task cancel_old_bids": lambda room: [
        _BOOK,
        trading.EnterTradingOrder(ALICE, room.salt(), _BOOK.id, Side.BUY, 1, _BOOK.tick, trading.TimeInForce.GTC),
        actions.AnnounceAction(
            account("issuer"), room.salt(), actions.ActionKind.DIVIDEND, BOND, 1, CASH, 1, room.today, room.today + 1
        ),
    ],
    "scheduled task reorganise": _kinds(reorganisations.AnnounceReorganisation),
    "reason register_closed": _closed_register,
    "scheduled task offering": _kinds(offerings.OpenOffering),
    "reason bad_offering": lambda room: [replace(offering_draws.opening(room, None)[1], price=0)],
    "reason not_subscribed": lambda room: [
        *(made := offering_draws.opening(room, None)[:2]),
        offerings.WithdrawSubscription(ALICE, made[1].id),
    ],
    **dict.fromkeys(
        ("scheduled task campaign", "reason bad_milestone", "reason related_party"),
        _kinds(offerings.VoteInCampaign, offerings.ReportMilestone),
    ),
    "reason unknown_offering": lambda room: [offerings.Subscribe(ALICE, bytes(32), 1)],
    "reason offering_closed": lambda room: [*(made := room.drawn(offerings.CancelOffering)), made[-1]],
    "reason bad_subscription": _kinds(offerings.Subscribe),
    "reason offering_full": _full_offering,
    "reason subscription_binding": lambda room: [
        *(made := offering_draws.opening(room, None, 1_500)),
        offerings.WithdrawSubscription(ALICE, made[1].id),
    ],
    "reason wrong_secret": _kinds(offerings.RevealSecret),
    "reason bad_election": lambda room: [made := _tender(room), reorganisations.Elect(ALICE, made.id, BOND, 1)],
    **dict.fromkeys(
        (
            "scheduled task certify_holders",
            "scheduled task option_expiry",
            *(f"reason {name}" for name in _OF_CAP_TABLES),
        ),
        _kinds(*cap_table.CAP_TABLE_OPERATIONS),
    ),
    "scheduled task sale": _kinds(restrictions.AcceptSale),
    **dict.fromkeys(_OF_SALES, _kinds(*restrictions.RESTRICTION_OPERATIONS)),
    "reason not_restricted": lambda room: [restrictions.LiftRestrictions(account("issuer"), BOND, 1)],
    "reason unknown_sale": lambda room: [restrictions.AcceptSale(ALICE, bytes(32))],
    "reason program_account": program_draws.recovery,
    "reason unknown_program": lambda room: [programs.CallProgram(ALICE, ALICE)],
    "reason program_finished": lambda room: [
        made := program_draws.deployment(room),
        *[program_draws.call(ALICE, made.id, "close")] * 2,
    ],
    "reason bad_program": lambda room: [
        made := program_draws.deployment(room),
        programs.GrowProgram(made.by, made.id, 1),
    ],
    "reason program_limit": lambda room: [replace(program_draws.deployment(room), bytecode=bytes(1))],
    "reason program_fault": lambda room: [replace(program_draws.deployment(room), bytecode=b"\xfe")],
    "reason out_of_gas": lambda room: [replace(program_draws.deployment(room), gas=1)],
    **dict.fromkeys(("reason program_reverted", "scheduled task wake_up"), _kinds(programs.CallProgram)),
    "scheduled task forget_stake": _kinds(tx.Unstake),
    "scheduled task clear_program": _kinds(programs.SweepProgram),
    "reason market_stopped": _kinds(orders.StopMarket),
    **rscoin_draws.RARE,
    **pool_draws.RARE,
    **cross_ledger_draws.RARE,
    "scheduled task place_again": _report_in_doubt,
    "reason terms_differ": _other_terms,
    "reason retired": _ended_escrow,
    "reason before_window": lambda room: [replace(_trade(room), trade_day=room.today - 100)],
    "reason beyond_powers": _kinds(governance.Decree),
}
"""By the name in ``Tally.missing``. An operation that is not listed is simply drawn again and again."""
_OWN_KIND = {f"operation {operation_name(kind)}": _kinds(kind) for kind in OPERATIONS.values()}
_UNDER_SIMPLEX = ("operation replace_node_key", "operation set_validators", "operation report", "reason bad_evidence")
_MORE_STEPS = {"operation replace_node_key": 60}  # The seat begins two epochs after its vote.
_AFTER_UPGRADE = {
    "scheduled task index_rows": 6,
    "scheduled task reindex_unmatched": 1,
    "scheduled task review_unmatched": 1,
    "scheduled task rekey_instructions": 1,
}
"""The steps before the upgrade. Indexing needs a task only for more older rows than one block takes."""
_BEFORE_QUEUE = ("scheduled task retry_funded", "scheduled task review_fails")
_WITH_RETENTION = (
    "operation replace_node_key",  # Only this genesis has the newest rules under Simplex.
    "reason retired",
    "reason before_window",
)
_OVER_DAYS = (*_OF_VOTES, "reason register_closed", *pool_draws.OVER_DAYS)
_PAUSE_DAYS = {
    "scheduled task forget_booking": 2,
    "scheduled task forget_trade_list": 46,
    "scheduled task forget_refusal": 8,
    "scheduled task unaffirmed_timeout": 91,
    "scheduled task unmatched_timeout": 91,
    "scheduled task forget_affirmed": 25,
    "scheduled task rejection_expiry": 25,
}
GOALS = tuple(_DRAWS)


def pursue(goal: str, tally: Tally, *, is_fast: bool = False, walker_kind: type[Walker] = Walker) -> None:
    """Draw for an operation, task or reason until it has occurred, or the limits are reached."""
    draw, dice = _DRAWS.get(goal) or _OWN_KIND.get(goal), SeededDice.of(0)
    engine, earlier_rules = "simplex" if goal in _UNDER_SIMPLEX else "pos", 4 if goal in _AFTER_UPGRADE else 0
    if goal in _BEFORE_QUEUE:
        earlier_rules = 7
    for _ in range(_STAGES if draw else 0):
        retains = "genesis" if goal in _WITH_RETENTION else ""
        kind = KeyedWalker if goal in _OF_KEYS else walker_kind
        walker = kind.on(engine, dice, tally, earlier_rules, is_fast=is_fast, retains=retains)
        room = walker.room
        for step in range(1, _MORE_STEPS.get(goal, _STEPS) + 1):
            pause_ms = (
                DAY_MS
                * _PAUSE_DAYS.get(goal, 1)
                * (step % 10 == 0 and (goal.startswith("scheduled task") or bool(retains) or goal in _OVER_DAYS))
            )
            walker.send([room.transaction(draw(room))], room.moment_of_next_block() + pause_ms)
            if step >= _AFTER_UPGRADE.get(goal, 1) and goal not in _BEFORE_QUEUE:
                walker.upgrade()
            if goal not in tally.missing() or goal.split()[-1] in {kind.name.lower() for kind in walker.stage.worked}:
                break
        walker.finish()
        if goal not in tally.missing():
            return


def complete(tally: Tally, *, is_fast: bool = False) -> None:
    """Pursue everything that a walk has missed."""
    for goal in tally.missing():
        if goal in tally.missing():
            tally.others[f"pursued after the walk: {goal}"] += 1
            pursue(goal, tally, is_fast=is_fast)
