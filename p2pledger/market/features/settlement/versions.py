"""Selects settlement's rules by rules version (``market/versioned.py``).

Each entry names the current code first, and then the code in ``legacy/`` that it has replaced. To change a rule under a
new version, copy the old code to ``legacy/``, and add an entry here. That is either a whole rule class, or one *step*
that the current code takes as an argument, so that the rest of the rule is shared.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.credit import rules as credit_rules
from p2pledger.market.features.settlement.entry.affirming import AffirmRule, AuthoriseVenueRule
from p2pledger.market.features.settlement.entry.allocating import AllocateBlockRule
from p2pledger.market.features.settlement.entry.cancelling import CancelRule
from p2pledger.market.features.settlement.entry.correcting import CorrectInstructionRule
from p2pledger.market.features.settlement.entry.holding import SetHoldRule
from p2pledger.market.features.settlement.entry.instructing import AddLegsRule, InstructRule
from p2pledger.market.features.settlement.entry.keeping import KeepInstructionRule
from p2pledger.market.features.settlement.fails.rules import AuthorisePenaltiesRule, SetFailRulesRule
from p2pledger.market.features.settlement.legacy import affirming, joining, placing, queueing
from p2pledger.market.features.settlement.legacy.early_locks import require_no_proved_shortfall
from p2pledger.market.features.settlement.legacy.reindexing import reindex_unmatched
from p2pledger.market.features.settlement.matching.rekeying import rekey_instructions
from p2pledger.market.features.settlement.matching.searches import continue_searches, pair_waiting
from p2pledger.market.features.settlement.queue.rules import SetPriorityRule
from p2pledger.market.features.settlement.settling import failing, in_turn
from p2pledger.market.features.settlement.settling.part_rules import AllowPartialRule, SettlePartRule
from p2pledger.market.features.settlement.settling.rules import LockInstructionRule, SettleRule
from p2pledger.market.rule import BlockContext, Rule
from p2pledger.market.versioned import VersionedRule, by_version
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.fails import (
    AllocateBlock,
    AllowPartial,
    AuthorisePenalties,
    SetFailRules,
    SetPriority,
    SettlePart,
)
from p2pledger.primitives.market.instructions import (
    AddLegs,
    Affirm,
    AuthoriseVenue,
    Cancel,
    CorrectInstruction,
    Instruct,
    KeepInstruction,
    LockInstruction,
    SetHold,
    Settle,
)
from p2pledger.primitives.schema.schemas import Operation

RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {
        Instruct: VersionedRule(InstructRule(), before={Gate.PLACE_OF_TRADE: InstructRule(placing.place_accepted)}),
        AddLegs: VersionedRule(AddLegsRule(), before={Gate.PLACE_OF_TRADE: AddLegsRule(placing.place_accepted)}),
        CorrectInstruction: VersionedRule(
            CorrectInstructionRule(), before={Gate.PLACE_OF_TRADE: CorrectInstructionRule(placing.place_accepted)}
        ),
        Affirm: VersionedRule(AffirmRule(), before={Gate.PLACE_OF_TRADE: AffirmRule(affirming.match_affirmed)}),
        SetHold: SetHoldRule(),
        Cancel: CancelRule(),
        KeepInstruction: KeepInstructionRule(),
        AuthoriseVenue: AuthoriseVenueRule(),
        LockInstruction: VersionedRule(
            LockInstructionRule(), before={Gate.BOUNDS_DECIDE_NOTHING: LockInstructionRule(require_no_proved_shortfall)}
        ),
        Settle: SettleRule(),
        SetFailRules: SetFailRulesRule(),
        AuthorisePenalties: AuthorisePenaltiesRule(),
        AllowPartial: AllowPartialRule(),
        SettlePart: SettlePartRule(),
        AllocateBlock: AllocateBlockRule(),
        SetPriority: SetPriorityRule(),
        **credit_rules.RULES,
    }
)

# The feature ``netting`` owns the tasks that settle, and passes these two steps to them.
RECORD_FAILURE: Final = by_version(failing.record_failure, before={Gate.RECORDED_OBSTACLES: queueing.list_failure})
RETRY_NETTED: Final = by_version(
    in_turn.retry_between_cycles, before={Gate.RECORDED_OBSTACLES: queueing.retry_between_cycles}
)

REKEY_INSTRUCTIONS: Final = by_version(
    rekey_instructions, before={Gate.PLACE_OF_TRADE: partial(rekey_instructions, rekey=placing.rekey)}
)
_JOIN: Final = by_version(pair_waiting, before={Gate.PLACE_OF_TRADE: joining.join})


def search_or_reindex(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: continues the searches of the two parties whose digest is the reference.

    A reference of zeros continues the upgrade to rules version 5 instead, which has the same kind of task.
    """
    if any(reference):
        return continue_searches(books, block, reference, _JOIN)
    return reindex_unmatched(books, block, _JOIN)
