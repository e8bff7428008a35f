"""Selects between a current rule and the frozen ones that it has replaced.

A small difference between rules versions is a one-line gate. For a larger one, the frozen code moves to the feature's
``legacy`` folder or file, which current code never imports. The feature's declaration then names both:

    Affirm: VersionedRule(AffirmRule(), before={Gate.PLACE_OF_TRADE: AffirmRule(legacy_match)})

Each key of ``before`` is the gate that has ended a frozen rule. A block runs the oldest rule that has not ended.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import wraps
from typing import Concatenate

from p2pledger.engine.ledger.books import Books
from p2pledger.market.rule import BlockContext, Rule
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.schema.schemas import Operation

type Step[**P, R] = Callable[Concatenate[Books, BlockContext, P], R]
"""A scheduled task's handler, or any other part of a rule."""


def _frozen_by_version[T](before: Mapping[Gate, T]) -> dict[int, T]:
    """Return the frozen rule of each rules version that has one."""
    assert len({gate.since for gate in before}) == len(before), "two frozen rules end with the same version"
    newest_first = sorted(before, key=lambda gate: gate.since, reverse=True)
    return {version: before[gate] for gate in newest_first for version in range(gate.since)}


class VersionedRule[OperationT: Operation]:
    """An operation's rule in all rules versions. They must require the same signers."""

    def __init__(self, current: Rule[OperationT], *, before: Mapping[Gate, Rule[OperationT]]) -> None:
        self.current, self._frozen = current, _frozen_by_version(before)
        self.must_sign = current.must_sign
        self.__doc__ = current.__doc__  # The reference of operations is generated from it.

    def execute(self, books: Books, operation: OperationT, block: BlockContext) -> None:
        self._frozen.get(block.rules_version, self.current).execute(books, operation, block)


def by_version[**P, R](current: Step[P, R], *, before: Mapping[Gate, Step[P, R]]) -> Step[P, R]:
    """Return a function that calls the step of its block's rules version."""
    frozen = _frozen_by_version(before)

    @wraps(current)
    def run(books: Books, block: BlockContext, /, *arguments: P.args, **options: P.kwargs) -> R:
        return frozen.get(block.rules_version, current)(books, block, *arguments, **options)

    return run
