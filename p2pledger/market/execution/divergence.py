"""Explains a block whose result differs between nodes. On a network with an application, that is the likeliest cause.

A node has only the others' root, and not their rows. So it executes the block again, which finds a result that varies
from run to run. Otherwise it lists the block's writes, for a comparison with another node.
"""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger import core
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.market.execution.transition import execute_block
from p2pledger.market.features.applications.differences import (
    changed_rows,
    describe_block,
    describe_writes,
    first_difference,
)
from p2pledger.primitives.chain.blocks import Header


def explain_divergence(
    parent: core.Version | None, batches: Sequence[core.Columns], header: Header, spec: Chainspec, outcome: Outcome
) -> str:
    """Name the application, the block's calls and, with the ``parent`` state, the rows that may differ."""
    sentences = [describe_block(header.height, batches, outcome.version)]
    if parent is not None:
        again = execute_block(parent, batches, header=header, spec=spec).version
        rows = changed_rows(parent, outcome.version)
        found = first_difference(parent, rows, changed_rows(parent, again), "in a second execution")
        sentences.append(f"The first difference: {found.sentence}" if found else describe_writes(rows))
    return ". ".join([*sentences, "See 'p2pledger docs start/applications'"])
