"""Gives each movement of a block its business cause, for each of its accounts. The index stores the result.

One feature explains a movement (``MovementCauses``). It is the first of these that exists:

    the feature that declares the type of the movement's ``Purpose``
    the feature whose record encumbers the units
    the feature of its operation

Rules attach a purpose where the others do not identify the record, as for a scheduled payment from free units.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import groupby
from operator import attrgetter, itemgetter
from typing import Any, Final

from p2pledger import core
from p2pledger.market.catalogue import FEATURES
from p2pledger.market.containment import is_rule_fault
from p2pledger.market.feature import MovementCauses, NotApplicable
from p2pledger.market.history.report import movement_of
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.movement import Movement, Note
from p2pledger.market.reading.causes import Delivery, ExecutedBlock, Original
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.codec import Value
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.trading import EnterTradingOrder
from p2pledger.primitives.responses.executions import ExecutionEntry
from p2pledger.primitives.responses.history import MAX_CAUSE_CHARACTERS

_LEG: Final = attrgetter("source", "target", "asset")
_DECLARED: Final = [
    (feature, each)
    for feature in FEATURES
    if not isinstance(feature.statement, NotApplicable)
    for each in feature.statement
    if isinstance(each, MovementCauses)
]
_BY_PURPOSE: Final = {kind: causes for _, causes in _DECLARED for kind in causes.purposes}
_BY_OPERATION: Final = {kind.code: causes for feature, causes in _DECLARED for kind in feature.rules}
_BY_ENCUMBRANCER: Final = [
    (each, causes)
    for feature, causes in _DECLARED
    if not isinstance(feature.encumbrancers, NotApplicable)
    for each in feature.encumbrancers
]


def causes_of(
    before: core.Version,
    after: core.Version,
    report: Iterable[tuple[int | None, Any]],
    height: int = 0,
    executions: Sequence[ExecutionEntry] = (),
) -> dict[bytes, list[Value]]:
    """Return, by account, the stored cause of each of its movements in order. ``report`` comes from ``report.told``.

    A block with trading orders needs its ``height`` and its ``executions``.
    """
    explainer = _Explainer(ExecutedBlock(before, after, _own_reference, _original, height, executions))
    for _, group in groupby(report, itemgetter(0)):
        items = [item for _, item in group]
        # A transfer with a reference has a subclass, and takes the general path.
        legs = [_LEG(item) for item in items if type(item) is core.PlainMovement and item.code == Transfer.code]
        if len(legs) == len(items):
            explainer.add_transfers(tuple(legs))
        else:
            explainer.add(items)
    return dict(explainer.causes)


class _Explainer:
    def __init__(self, block: ExecutedBlock) -> None:
        self._block = block
        self._transfers: dict[tuple[tuple[bytes, bytes, bytes], ...], list[tuple[bytes, str]]] = {}
        self._encumbrancers: dict[tuple[int, bytes], MovementCauses | None] = {
            (Bucket.ESCROWED, each.order): _BY_OPERATION[EnterTradingOrder.code] for each in block.executions
        }
        """A cache of the feature that explains the movements of each encumbrance.

        It is filled in advance for trading orders, which are many, so that the features need not be searched for them.
        """
        self.causes: defaultdict[bytes, list[Value]] = defaultdict(list)

    def add_transfers(self, legs: tuple[tuple[bytes, bytes, bytes], ...]) -> None:
        """Add a transaction that has only transfers, as (source, target, asset): the usual case in a large block."""
        if (found := self._transfers.get(legs)) is None:
            deliveries = tuple(map(Delivery._make, legs))
            causes = self._block.causes_of(deliveries)
            found = self._transfers[legs] = [
                side for leg in deliveries for side in dict(zip(leg[:2], map(str, causes[leg]), strict=True)).items()
            ]
        for account, cause in found:
            self.causes[account].append(cause)

    def add(self, reported: Sequence[object]) -> None:
        """Add the causes of the movements that one transaction, or all of a block's scheduled tasks, reported."""
        block = self._block
        items = [movement_of(each) if isinstance(each, core.PlainMovement) else each for each in reported]
        block.siblings = [each for each in items if isinstance(each, Movement)]
        for item in items:
            if isinstance(item, Note):
                block.notes[item.identifier] = item.value
            elif isinstance(item, Movement):
                causes = self._feature_of(item)
                for account in {item.source, item.target}:
                    if account is not None:
                        self.causes[account].append(self._stored(causes, item, account) if causes else "")

    def _feature_of(self, movement: Movement) -> MovementCauses | None:
        if movement.purpose is not None:
            return _BY_PURPOSE.get(type(movement.purpose.record))
        spot, found = movement.spot, None
        if spot != FREE_SPOT:
            key = spot.bucket, spot.reference
            if key not in self._encumbrancers:
                states = self._block.after, self._block.before
                owners = (
                    causes
                    for each, causes in _BY_ENCUMBRANCER
                    if each.bucket is spot.bucket and any(at.read(each.table, each.key(key[1])) for at in states)
                )
                self._encumbrancers[key] = next(owners, None)
            found = self._encumbrancers[key]
        return found or _BY_OPERATION.get(movement.operation)

    def _stored(self, causes: MovementCauses, movement: Movement, account: bytes) -> Value:
        """Return a movement's business cause for one account, in the index's format.

        That is the cause alone, or (cause, reference, detail, subject, counterparty). See
        ``primitives/responses/history.py``.
        """
        try:
            cause, reference, detail, subject, counterparty = causes.explain(self._block, movement, account)
        except Exception as error:
            if not is_rule_fault(error):
                raise
            return ""  # A bug in a description must not stop the index.
        if not (reference or detail or subject) and counterparty is None:
            return cause.value
        short = None if subject and subject == movement.spot.reference else subject
        return cause.value, reference[:MAX_CAUSE_CHARACTERS], detail[:MAX_CAUSE_CHARACTERS], short, counterparty


def _own_reference(block: ExecutedBlock, identifier: bytes) -> str:
    found = (causes.reference(block, identifier) for _, causes in _DECLARED if causes.reference)
    return next(filter(None, found), "")


def _original(block: ExecutedBlock, identifier: bytes) -> Original | None:
    found = (causes.original(block, identifier) for _, causes in _DECLARED if causes.original)
    return next(filter(None, found), None)
