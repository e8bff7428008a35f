"""The declaration of the feature validators."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.attestations import Attested, Period
from p2pledger.engine.ledger.elections.ranking import Ranked, Ranking, check_ranking
from p2pledger.engine.ledger.elections.stake_total import StakeTotal, check_total
from p2pledger.engine.ledger.queries import check_native_supply
from p2pledger.engine.ledger.rules_in_force import RulesRow
from p2pledger.engine.ledger.tables import (
    EvidenceRow,
    Issued,
    Native,
    ParameterRow,
    Stake,
    Staked,
    ValidatorsRow,
)
from p2pledger.market.feature import (
    Feature,
    Identified,
    NotApplicable,
    View,
    is_public,
)
from p2pledger.market.features.validators.capacity_view import capacity
from p2pledger.market.features.validators.elastic import AttestLatencyRule, DecisionRow
from p2pledger.market.features.validators.evidence_view import evidence
from p2pledger.market.features.validators.replaced_keys import ReplacedKeyRow
from p2pledger.market.features.validators.seats import ReportRule
from p2pledger.market.features.validators.staking import (
    PayRule,
    StakeRule,
    UnstakeRule,
    WithdrawnStake,
    forget_stake,
)
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.chain import transactions as tx
from p2pledger.primitives.chain.capacity import AttestLatency
from p2pledger.primitives.schema.fields import (
    Blob,
)

_NO_UNITS: Final = NotApplicable("native money pays fees and stakes, and is no asset of a register")

VALIDATORS: Final = Feature(
    name="validators",
    rows=(
        ParameterRow,
        ValidatorsRow,
        EvidenceRow,
        ReplacedKeyRow,
        RulesRow,
        Native,
        Issued,
        Stake,
        Staked,
        WithdrawnStake,
        Ranked,
        Ranking,
        StakeTotal,
        Period,
        Attested,
        DecisionRow,
    ),
    rules={
        tx.Pay: PayRule(),
        tx.Stake: StakeRule(),
        tx.Unstake: UnstakeRule(),
        tx.Report: ReportRule(),
        AttestLatency: AttestLatencyRule(),
    },
    scheduled_tasks={DueKind.FORGET_STAKE: forget_stake},
    views=(
        View("capacity", capacity, (), Visibility.PUBLIC),
        View("evidence", evidence, (Blob("after", 0, 40),), Visibility.PUBLIC),
    ),
    indexes=(),
    invariants=(check_native_supply, check_ranking, check_total),
    encumbrancers=_NO_UNITS,
    tasks=NotApplicable("nodes attest and report by themselves"),
    statement=_NO_UNITS,
    exposure=_NO_UNITS,
    cash_ladder=_NO_UNITS,
    retention=NotApplicable("validator sets prove old blocks, and evidence bars a key for good"),
    reorganisation=NotApplicable("stakes are in native money, which cannot be reorganised"),
    identifiers=(Identified("stake", Stake, lambda row: (row.account,), is_public),),
    runs_in_stop=(DueKind.FORGET_STAKE,),
)
