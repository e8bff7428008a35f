"""The rule of each operation."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, Final

from p2pledger.market.features.settlement.credit.rules import RULES as CREDIT_RULES
from p2pledger.market.features.settlement.entry.affirming import AffirmRule, AuthoriseVenueRule
from p2pledger.market.features.settlement.entry.allocating import AllocateBlockRule
from p2pledger.market.features.settlement.entry.cancelling import CancelRule
from p2pledger.market.features.settlement.entry.correcting import CorrectInstructionRule
from p2pledger.market.features.settlement.entry.holding import SetHoldRule
from p2pledger.market.features.settlement.entry.instructing import AddLegsRule, InstructRule
from p2pledger.market.features.settlement.fails.rules import AuthorisePenaltiesRule, SetFailRulesRule
from p2pledger.market.features.settlement.queue.rules import SetPriorityRule
from p2pledger.market.features.settlement.settling.part_rules import AllowPartialRule, SettlePartRule
from p2pledger.market.features.settlement.settling.rules import LockInstructionRule, SettleRule
from p2pledger.market.rule import Rule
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
    LockInstruction,
    SetHold,
    Settle,
)
from p2pledger.primitives.schema.schemas import Operation

RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {
        Instruct: InstructRule(),
        AddLegs: AddLegsRule(),
        Affirm: AffirmRule(),
        CorrectInstruction: CorrectInstructionRule(),
        SetHold: SetHoldRule(),
        Cancel: CancelRule(),
        AuthoriseVenue: AuthoriseVenueRule(),
        LockInstruction: LockInstructionRule(),
        Settle: SettleRule(),
        SetFailRules: SetFailRulesRule(),
        AuthorisePenalties: AuthorisePenaltiesRule(),
        AllowPartial: AllowPartialRule(),
        SettlePart: SettlePartRule(),
        AllocateBlock: AllocateBlockRule(),
        SetPriority: SetPriorityRule(),
        **CREDIT_RULES,
    }
)
