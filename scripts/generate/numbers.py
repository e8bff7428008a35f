"""The ledger's constants as a C header."""

from dataclasses import fields
from pathlib import Path

from p2pledger import core
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.ledger.trade_records import LastTradeNumber
from p2pledger.market import gas
from p2pledger.market.conditions import debts
from p2pledger.market.conditions.bonus_issues import PendingBonus
from p2pledger.market.conditions.corporate_actions import (
    ActionRow,
    ActionStatus,
    ClaimDays,
    ClosedActions,
    Entitled,
    MarketClaim,
    OpenAction,
)
from p2pledger.market.conditions.markets import MarketRow, Member
from p2pledger.market.conditions.omnibus import Seizing
from p2pledger.market.conditions.orders import OrderRow, OrderStatus
from p2pledger.market.conditions.parties import KeyedAccount, Rekeying, SubAccount, SubAccountByCustomer
from p2pledger.market.conditions.permissions import Flagging
from p2pledger.market.conditions.programs import ProgramRow
from p2pledger.market.conditions.reorganisations import Converting, Reorganised
from p2pledger.market.conditions.repeats import PrivateId, PrivateInstructionId
from p2pledger.market.conditions.retired import MAX_RETIRED_ENTRIES, Horizon, RetiredIds
from p2pledger.market.conditions.rulebook import ArticleRow
from p2pledger.market.containment import BULK_OPERATIONS
from p2pledger.market.execution.surcharges import FREE_REFUSALS, FREE_TRADING_REFUSALS
from p2pledger.market.features.approvals.rules import ApprovalRow, ApprovalStep
from p2pledger.market.features.channels.rows import ChannelRow
from p2pledger.market.features.exchange import order_rules, rows, uncrossing
from p2pledger.market.features.idempotency.rules import (
    MAX_COMPARED_WITH_EXPIRY,
    HeldKey,
    KeyPeriod,
    UsedContent,
    UsedKey,
)
from p2pledger.market.features.links.indexes import CROSSINGS
from p2pledger.market.features.netting import cycles
from p2pledger.market.features.netting.defaults import DefaultRow
from p2pledger.market.features.netting.guarantees import Guarantee
from p2pledger.market.features.offers.ended import EndedOffer
from p2pledger.market.features.offers.indexes import OFFERS_BY_ASSET
from p2pledger.market.features.parties.indexes import SHARES
from p2pledger.market.features.programs import host, receipts, running
from p2pledger.market.features.programs.rows import File, FileRow, Slot
from p2pledger.market.features.retention.feature import PAGE_COST
from p2pledger.market.features.retention.instructions import CORE_ROW_COST, MAX_CYCLES
from p2pledger.market.features.settlement import indexes
from p2pledger.market.features.settlement.actions.market_claims import LateLeg
from p2pledger.market.features.settlement.credit.commitments import CommitmentRow
from p2pledger.market.features.settlement.credit.usage import UseRow
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.indexes import NewSide
from p2pledger.market.features.settlement.matching.held_reports import HeldReport
from p2pledger.market.features.settlement.matching.near_matches import MAX_AFFIRMED_LISTED, AffirmedSides
from p2pledger.market.features.settlement.queue.floods import FLOOD_SLOT_MS, FLOOD_SPREAD_MS, FLOOD_STEP_MS, FLOOD_TASKS
from p2pledger.market.features.settlement.queue.rows import (
    DeferredAttempt,
    HoldingQueue,
    QueuedTrade,
    StoppedDelivery,
    StoppedTotal,
    WaitByRank,
    WaitBySize,
    WaitForRule,
)
from p2pledger.market.features.settlement.queue.stopped import RECHECK_MS
from p2pledger.market.features.settlement.rows import (
    EXPIRY_BUSINESS_DAYS,
    MAX_UNMATCHED_DAYS,
    RULES_VERSION,
    Matched,
    MatchingUpgrade,
    Processing,
    Settlement,
)
from p2pledger.market.features.settlement.search.match_index import MAX_SIMILAR
from p2pledger.market.features.settlement.search.terms import MAX_COUNTERPARTS, MAX_NEIGHBOURS
from p2pledger.market.features.settlement.timing.settings import FailRulesRow
from p2pledger.market.features.settlement.trade.parts import PartialConsent, PieceOf, Pieces
from p2pledger.market.features.settlement.trade.trade_keys import MAX_CANDIDATES, MAX_PASSED, KeyedInstruction
from p2pledger.market.holdings.backlog import Backlog
from p2pledger.market.holdings.due import DueKind, Parked
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag
from p2pledger.market.holdings.pacing import Pass
from p2pledger.market.holdings.packed import MAX_ENTRIES
from p2pledger.market.reading.indexes import PAGE_BYTES, SUBJECT_BYTES, IndexCount, IndexPage
from p2pledger.primitives.chain import validity
from p2pledger.primitives.chain.idempotency import MAX_COMPARED
from p2pledger.primitives.chain.parameters import DEFAULT_IDEMPOTENCY_DAYS, Parameters
from p2pledger.primitives.chain.transactions import MAX_REFERENCE_BYTES
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import (
    FREE_SEARCH_STEPS,
    LEGS_IN_BASE_COST,
    MATCH_WORK,
    MAX_EFFORT,
    USUAL_CLIENTS,
    USUAL_LINKS,
    USUAL_ORDER_VALUE_BITS,
    USUAL_SETTLED_LEGS,
    USUAL_TOLERANCE_BITS,
)
from p2pledger.primitives.market import channels, trading
from p2pledger.primitives.market.actions import ActionKind, Rounding
from p2pledger.primitives.market.approvals import MAX_STEPS
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.calendars import Lateness
from p2pledger.primitives.market.credit import LimitKind
from p2pledger.primitives.market.instructions import LegLabel, Origin
from p2pledger.primitives.market.instruments import Nature
from p2pledger.primitives.market.netting import DeclareDefault, NettingMode
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, Allocate, RoleNumber
from p2pledger.primitives.market.programs import MAX_ALLOWANCES, MAX_DATA_BYTES
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.responses.credit import CheckVerdict
from p2pledger.primitives.schema import salts
from p2pledger.primitives.schema.schemas import operation_name, schema_history_of
from p2pledger.primitives.text.rates import NO_RATE
from scripts.generate import NATIVE, notice

_STATUSES = (*Processing, *Matched, *Settlement)  # pending is 0 in the first and in the last
_INDEXES = ("PARTICIPATIONS", "OPEN_INSTRUCTIONS", "REFERENCES", "SETTLED_INSTRUCTIONS", "OUTCOME_COUNTS")


def header() -> str:
    """The header for the C core."""
    operations = {operation_name(kind).upper(): kind for kind in (*BULK_OPERATIONS, DeclareDefault)}
    limits = {
        "EXPIRY_BUSINESS_DAYS": EXPIRY_BUSINESS_DAYS,
        "MAX_UNMATCHED_DAYS": MAX_UNMATCHED_DAYS,
        "MAX_COUNTERPARTS": MAX_COUNTERPARTS,
        "MAX_SIMILAR": MAX_SIMILAR,
        "MAX_CANDIDATES": MAX_CANDIDATES,
        "MAX_PASSED": MAX_PASSED,
        "MAX_NEIGHBOURS": MAX_NEIGHBOURS,
        "SETTLEMENT_RULES": RULES_VERSION,
        "CLAIM_DAYS": ClaimDays.kind,
        "ACTIONS_ACTION": ActionRow.kind,
        "ACTIONS_OPEN": OpenAction.kind,
        "ACTIONS_CLOSED": ClosedActions.kind,
        "ACTIONS_BONUS": PendingBonus.kind,
        "ACTION_INTEREST": int(ActionKind.INTEREST),
        "ACTION_AMORTISATION": int(ActionKind.AMORTISATION),
        "ACTION_DIVIDEND": int(ActionKind.DIVIDEND),
        "ACTION_RIGHTS": int(ActionKind.RIGHTS),
        "ACTION_ANNOUNCED": int(ActionStatus.ANNOUNCED),
        "ACTIONS_CONVERTING": Converting.kind,
        "ACTIONS_REORGANISED": Reorganised.kind,
    }
    netting = {
        "NETTING_MARKET": MarketRow.kind,
        "NETTING_MARKET_FIELDS": schema_history_of(MarketRow).counts[0],
        "NETTING_MEMBER": Member.kind,
        "NETTING_CYCLE": cycles.CycleRow.kind,
        "NETTING_NET": cycles.Net.kind,
        "NETTING_ENTRY": cycles.Entry.kind,
        "NETTING_GIVES": cycles.Gives.kind,
        "NETTING_DEFAULT": DefaultRow.kind,
        "NETTING_PIECE": cycles.PIECE,
        "NETTING_GATHERING_PIECE": cycles.GATHERING_PIECE,
        "DUE_PER_BLOCK": 1 + [field.name for field in fields(Parameters)].index("due_per_block"),
    }
    retention = {
        "PACKED_MAX_ENTRIES": MAX_ENTRIES,
        "RETIRED_MAX_ENTRIES": MAX_RETIRED_ENTRIES,
        "RETIRED_IDS": RetiredIds.kind,
        "RETIRED_HORIZON": Horizon.kind,
        "PRIVATE_INSTRUCTION_ID": PrivateInstructionId.kind,
        "PRIVATE_ID": PrivateId.kind,
        "SALT_MARKER": int.from_bytes(salts.MARKER),
        "SALT_SHARED_BYTES": salts.SHARED_BYTES,
        "RETIRED_PIECE_OF": PieceOf.kind,
        "RETIRED_ROW_COST": CORE_ROW_COST,
        "RETIRED_PAGE_COST": PAGE_COST,
        "RETIRED_MAX_CYCLES": MAX_CYCLES,
        "FAILS_PIECES": Pieces.kind,
        "FAILS_RULES": FailRulesRow.kind,
        "FAILS_QUEUED_TRADE": QueuedTrade.kind,
        "FAILS_HOLDING_QUEUE": HoldingQueue.kind,
        "HOLDING_QUEUE_FIELDS": len(HoldingQueue.form),
        "FAILS_WAIT_BY_RANK": WaitByRank.kind,
        "SHARED_BACKLOG": Backlog.kind,
        "FAILS_WAIT_BY_SIZE": WaitBySize.kind,
        "FAILS_WAIT_FOR_RULE": WaitForRule.kind,
        "FAILS_STOPPED_DELIVERY": StoppedDelivery.kind,
        "FAILS_STOPPED_TOTAL": StoppedTotal.kind,
        "FAILS_DEFERRED_ATTEMPT": DeferredAttempt.kind,
        "FAILS_PARTIAL_CONSENT": PartialConsent.kind,
        "FAILS_PASS": Pass.kind,
        "RECHECK_MS": RECHECK_MS,
        "FLOOD_TASKS": FLOOD_TASKS,
        "FLOOD_STEP_MS": FLOOD_STEP_MS,
        "FLOOD_SLOT_MS": FLOOD_SLOT_MS,
        "FLOOD_SPREAD_MS": FLOOD_SPREAD_MS,
        "FAILS_PENALTY": Penalty.kind,
        "ACTIONS_MARKET_CLAIM": MarketClaim.kind,
        "ACTIONS_LATE_LEG": LateLeg.kind,
        "NETTING_GUARANTEE": Guarantee.kind,
    }
    indexed = {
        "INDEX_PAGE": IndexPage.kind,
        "INDEX_COUNT": IndexCount.kind,
        "INDEX_PAGE_BYTES": PAGE_BYTES,
        "INDEX_SUBJECT_BYTES": SUBJECT_BYTES,
        **{f"INDEX_{name}": getattr(indexes, name).number for name in _INDEXES},
        "INDEX_INSTRUCTIONS_BY_ASSET": indexes.INSTRUCTIONS_BY_ASSET.number,
        "GENERATION_RECORDS": core.trade_records.GENERATION_RECORDS,
        "INDEX_PARTICIPATIONS_BY_GENERATION": indexes.PARTICIPATIONS.generations,
        "INDEX_REFERENCES_BY_GENERATION": indexes.REFERENCES.generations,
        "LAST_TRADE_NUMBER": LastTradeNumber.kind,
        "STORED_TABLES": core.trade_records.STORED,
        "INDEX_OFFERS_BY_ASSET": OFFERS_BY_ASSET.number,
        "INDEX_CROSSINGS": CROSSINGS.number,
        "INDEX_SHARES": SHARES.number,
        "INDEX_SHARES_WIDTH": SHARES.width,
    }
    freezes = {
        "REGULATORY_ORDER_FIELDS": schema_history_of(OrderRow).counts[0],
        "ORDER_STANDING": int(OrderStatus.STANDING),
        "POWER_FREEZE": int(Power.FREEZE),
        "POWER_PARTIAL_FREEZE": int(Power.PARTIAL_FREEZE),
    }
    custody = {
        "CUSTODY_OMNIBUS": int(AccountKind.OMNIBUS),
        "SUB_ACCOUNT": SubAccount.kind,
        "SUB_ACCOUNT_BY_CUSTOMER": SubAccountByCustomer.kind,
        "SEIZING_SHARES": Seizing.kind,
        "VOTED_ARTICLE": ArticleRow.kind,
        "ALLOCATE_ROLES": sum(1 << number for number in RoleNumber if number.role in Allocate.article.roles),
        "NATURE_MIRROR": int(Nature.MIRROR),
    }
    exchange = {
        "EXCHANGE_FINISHED": rows.FinishedOrder.kind,
        "EXCHANGE_OPEN": rows.OpenOrder.kind,
        "EXCHANGE_QUEUED": rows.Queued.kind,
        "EXCHANGE_LEVEL": rows.Level.kind,
        "EXCHANGE_BOOK": rows.BookRow.kind,
        "EXCHANGE_TICKER": rows.Ticker.kind,
        "EXCHANGE_UNCROSSING": rows.Uncrossing.kind,
        "EXCHANGE_INTEREST": rows.Interest.kind,
        "EXCHANGE_IMMEDIATE": rows.Immediate.kind,
        "EXCHANGE_TRADER": rows.Trader.kind,
        "TRADING_BOOK_FIELDS": schema_history_of(rows.BookRow).counts[0],
        "TRADING_INCLUDED_MATCHES": order_rules.INCLUDED_MATCHES,
        "TRADING_MAX_MATCHES": order_rules.MAX_MATCHES,
        "TRADING_ORDERED_MATCH_COST": order_rules.ORDERED_MATCH_COST,
        "TRADING_MAX_LOCK_MS": order_rules.MAX_LOCK_MS,
        "TRADING_AUCTION_GRACE_MS": rows.AUCTION_GRACE_MS,
        "TRADING_MAX_ROUNDS": uncrossing.MAX_ROUNDS,
        "TRADING_PAGE_STEPS": uncrossing.PAGE_STEPS,
        "TRADING_REFERENCE_BYTES": trading.MAX_REFERENCE_BYTES,
        "TRADING_NO_RATE": NO_RATE,
    }
    choices = {
        "SIDE": trading.Side,
        "TIME_IN_FORCE": trading.TimeInForce,
        "SELF_TRADE": trading.SelfTradePolicy,
        "AUCTION": trading.AuctionRule,
        "BOOK": trading.BookPhase,
        "TRADING": trading.TradingOrderStatus,
        "STAGE": rows.Stage,
    }
    exchange |= {f"{prefix}_{each.name}": int(each) for prefix, kind in choices.items() for each in kind}
    actions = {"ACTIONS_ENTITLED": Entitled.kind, **{f"ROUNDING_{each.name}": int(each) for each in Rounding}}
    owed = {
        "DEBTS_COLLECTION": debts.Collection.kind,
        "DEBTS_PAYABLE": debts.Payable.kind,
        "DEBTS_DOMAIN": debts.DOMAIN,
    }
    effort = {
        "MAX_EFFORT_MATCHES": MAX_EFFORT // MATCH_WORK,
        "USUAL_SETTLED_LEGS": USUAL_SETTLED_LEGS,
        "KEYED_ACCOUNT": KeyedAccount.kind,
        "KEYED_INSTRUCTION": KeyedInstruction.kind,
        "HELD_REPORT": HeldReport.kind,
        "MATCHING_UPGRADE": MatchingUpgrade.kind,
        "REKEYING": Rekeying.kind,
        "NEW_SIDE": NewSide.kind,
        "AFFIRMED_SIDES": AffirmedSides.kind,
        "MAX_AFFIRMED_LISTED": MAX_AFFIRMED_LISTED,
        "FREE_SEARCH_STEPS": FREE_SEARCH_STEPS,
        "USUAL_TOLERANCE_BITS": USUAL_TOLERANCE_BITS,
        "LEGS_IN_BASE_COST": LEGS_IN_BASE_COST,
        "USUAL_CLIENTS": USUAL_CLIENTS,
        "USUAL_LINKS": USUAL_LINKS,
        "USUAL_ORDER_VALUE_BITS": USUAL_ORDER_VALUE_BITS,
    }
    programs = {
        "PROGRAM_ROW": ProgramRow.kind,
        "PROGRAM_FILE": FileRow.kind,
        "PROGRAM_SLOT": Slot.kind,
        "PROGRAM_CODE_FILE": int(File.CODE),
        "PROGRAM_RETURNED": int(core.evm.Status.RETURNED),
        "PROGRAM_CALL_GAS": running.CALL_GAS,
        "PROGRAM_BYTE_GAS": running.BYTE_GAS,
        "PROGRAM_READ_GAS": host.READ_GAS,
        "PROGRAM_MOVE_GAS": host.MOVE_GAS,
        "PROGRAM_PREPAID_GAS": gas.PREPAID_GAS,
        "PROGRAM_MAX_ALLOWANCES": MAX_ALLOWANCES,
        "PROGRAM_MAX_DATA_BYTES": MAX_DATA_BYTES,
        "PROGRAM_MAX_EVENTS": running.MAX_EVENTS,
        "PROGRAM_MAX_EVENT_BYTES": running.MAX_EVENT_BYTES,
        "PROGRAM_MAX_EVENT_BYTES_PER_PARTY": gas.MAX_EVENT_BYTES_PER_PARTY,
        "PROGRAM_MAX_STORED_OUTPUT": receipts.MAX_STORED_OUTPUT,
    }
    entries = {
        "CHANNEL_ROW": ChannelRow.kind,
        "CHANNEL_MAX_MEMBERS": channels.MAX_MEMBERS,
        "CHANNEL_KEY_TAG": channels.IDEMPOTENT_COMMAND_TAG[0],
    }
    approvals = {"APPROVAL_ROW": ApprovalRow.kind, "APPROVAL_STEP": ApprovalStep.kind, "APPROVAL_MAX_STEPS": MAX_STEPS}
    selectors = {
        f"SYSTEM_{name.partition('(')[0].upper()}": int.from_bytes(core.keccak256(name.encode())[:4], signed=True)
        for name in host.SYSTEM_FUNCTIONS
    }
    groups = (
        ("The first rules version of each gate", {f"GATE_{gate.name}": gate.since for gate in Gate}),
        ("Operations", {name: kind.code for name, kind in operations.items()}),
        ("Tables of the state", {table.name: int(table) for table in Table}),
        ("Flags of assets", {f"ASSET_{flag.name}": int(flag) for flag in AssetFlag}),
        ("Flags of accounts", {f"ACCOUNT_{flag.name}": int(flag) for flag in AccountFlag}),
        ("Debts: kinds of rows, and the domain of their identifiers", owed),
        ("The effort that bears no surcharge", effort),
        ("Kinds of limits", {f"LIMIT_{kind.name}": int(kind) for kind in LimitKind}),
        ("Other kinds of rows of CREDIT", {"COMMITMENT": CommitmentRow.kind, "CREDIT_USE": UseRow.kind}),
        ("Verdicts of pre-trade checks", {f"VERDICT_{verdict.name}": int(verdict) for verdict in CheckVerdict}),
        ("Buckets of a holding", {f"BUCKET_{bucket.name}": int(bucket) for bucket in Bucket}),
        ("Kinds of scheduled tasks", {f"DUE_{kind.name}": int(kind) for kind in DueKind}),
        ("The kind of the rows of parked tasks", {"PARKED_TASK": Parked.kind}),
        ("The kind of the row that stands while flags of permissions are updated", {"FLAGGING": Flagging.kind}),
        ("The kind of the rows of ended offers", {"ENDED_OFFER": EndedOffer.kind}),
        (
            "Idempotency keys",
            {
                "USED_KEY": UsedKey.kind,
                "KEY_PERIOD": KeyPeriod.kind,
                "USED_CONTENT": UsedContent.kind,
                "HELD_KEY": HeldKey.kind,
                "USED_KEYS_COMPARED": MAX_COMPARED,
                "USED_KEYS_COMPARED_WITH_EXPIRY": MAX_COMPARED_WITH_EXPIRY,
                "IDEMPOTENCY_DAYS": 1 + [field.name for field in fields(Parameters)].index("idempotency_days"),
                "DEFAULT_IDEMPOTENCY_DAYS": DEFAULT_IDEMPOTENCY_DAYS,
            },
        ),
        (
            "The deadlines of transactions",
            {
                "MIN_DEADLINE_BITS": validity.MIN_DEADLINE_MS.bit_length() - 1,
                "LONG_LIVED_STEP_MS": validity.LONG_LIVED_STEP_MS,
                "SHORT_LEAD_MS": validity.SHORT_LEAD_MS,
                "LONG_LEAD_MS": validity.LONG_LEAD_MS,
            },
        ),
        ("The longest reference of a transfer", {"MAX_PAYMENT_REFERENCE": MAX_REFERENCE_BYTES}),
        ("Roles of parties", {f"ROLE_{number.name}": int(number) for number in RoleNumber}),
        ("What allocations and crossings read. ALLOCATE_ROLES has a bit for each role", custody),
        ("Regulatory orders", freezes),
        ("Kinds of assets", {f"KIND_{kind.name}": int(kind) for kind in AssetKind}),
        (
            "What becomes of an instruction after the cut-off",
            {f"LATE_{kind.name}": int(kind) for kind in Lateness},
        ),
        ("Modes of netting", {f"NETTING_{mode.name}": int(mode) for mode in NettingMode}),
        ("Phases of a netting cycle", {f"PHASE_{phase.name}": int(phase) for phase in cycles.Phase}),
        ("Kinds of rows of netting, and what else a cycle reads", netting),
        ("Retention, and the kinds of rows that keep an instruction in the state", retention),
        ("The layout of indexes, and the numbers of those that the core updates", indexed),
        ("The exchange: kinds of rows, limits, and the values of its enumerations", exchange),
        ("Corporate actions: the kind of the rows of holders, and ways of rounding", actions),
        ("Programs: kinds of rows, gas and limits", programs),
        ("The selectors of the system functions, as signed numbers", selectors),
        ("Channels", entries),
        ("Approval requests", approvals),
        ("Who instructs", {f"ORIGIN_{origin.name}": int(origin) for origin in Origin}),
        ("The labels of legs", {f"LEG_LABEL_{label.name}": int(label) for label in LegLabel}),
        ("Where an instruction stands", {status.name: int(status) for status in _STATUSES}),
        ("Limits of instructions, the version of their rules, and the kind of rows with days of market claims", limits),
    )
    lines = [
        f"/* {notice('numbers')} */",
        "",
        "#ifndef P2L_NUMBERS_H",
        "#define P2L_NUMBERS_H",
        "",
        "#include <stdint.h>",
    ]
    for title, members in groups:
        # In C23, one member beyond int would give all members of its enumeration an unsigned type of 64 bits.
        wide = {name: number for name, number in members.items() if not -(2**31) <= number < 2**31}
        listed = [f"    {name} = {number}," for name, number in members.items() if name not in wide]
        lines += ["", f"/* {title}. */", "enum {", *listed, "};"]
        lines += [f"static constexpr uint64_t {name} = {number};" for name, number in wide.items()]
    lines += ["", "/* The refusals that bear no surcharge. */"]
    for name, reasons in ("FREE_REFUSALS", FREE_REFUSALS), ("FREE_TRADING_REFUSALS", FREE_TRADING_REFUSALS):
        lines.append(f"#define {name} {', '.join(str(int(reason)) for reason in reasons)}")
    roles = ", \\\n    ".join(f'"{number.role or ""}"' for number in RoleNumber)
    lines += ["", f'#define ALLOCATE_ARTICLE "{Allocate.article.name}"']
    lines += ["", "/* The roles of parties by their numbers, as table PARTIES writes them. */"]
    return "\n".join([*lines, f"#define ROLES \\\n    {roles}", "", "#endif", ""])


def files() -> dict[Path, str]:
    assert [int(number) for number in RoleNumber] == list(range(len(RoleNumber))), "C finds a role by its position"
    return {NATIVE / "generated" / "numbers.h": header()}
