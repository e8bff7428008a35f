"""The ordered effects that a node produces for one input, and the jobs that it has handed out.

The node and its components add their effects here, and the entry point that received the input returns them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from p2pledger.engine.consensus import engine as consensus
from p2pledger.engine.node.effects import Compute, Effect, JobKind, Log, Stage, TraceMark, block_trace_marks
from p2pledger.primitives.chain.blocks import Block

NodeEffect = Effect | consensus.Effect


class Outbox:
    """Collects the effects of one node. ``now_ms`` is the time of the current input."""

    def __init__(self) -> None:
        self.now_ms = 0
        self.is_tracing = False
        """Whether trace marks are emitted for batches and blocks."""
        self._effects: list[NodeEffect] = []
        self._jobs: dict[int, Callable[[Any], None]] = {}
        self._job_count = 0
        self.inline_left_us = 0
        """The remaining budget for inline jobs in this ``proceed``, in microseconds."""
        self.inline_jobs: list[tuple[Callable[[], Any], Callable[[Any], None]]] = []

    def put(self, *effects: NodeEffect) -> None:
        self._effects += effects

    def extend(self, effects: Iterable[NodeEffect]) -> None:
        self._effects += effects

    def drain(self) -> list[NodeEffect]:
        """Return and clear the queued effects."""
        effects, self._effects = self._effects, []
        return effects

    def schedule_job(
        self,
        run: Callable[[], Any],
        done: Callable[[Any], None],
        *,
        cost_us: int,
        hashes: Callable[[Any], int] | None = None,
        kind: JobKind = JobKind.BOUNDED,
    ) -> None:
        """Schedule a heavy, pure computation. ``done`` gets its result."""
        self._job_count += 1
        self._jobs[self._job_count] = done
        self.put(Compute(self._job_count, run, cost_us, hashes, kind))

    def schedule_inline_job(
        self, run: Callable[[], Any], done: Callable[[Any], None], *, cost_us: int, max_us: int = 0
    ) -> None:
        """Like ``schedule_job``, but keep a small job for ``run_inline_jobs``, which saves the node a second
        ``proceed``. If the job may take longer than its estimate, the budget is charged ``max_us``.
        """
        if (charge_us := max(cost_us, max_us)) < self.inline_left_us:
            self.inline_left_us -= charge_us
            self.inline_jobs.append((run, done))
        else:
            self.schedule_job(run, done, cost_us=cost_us)

    def run_inline_jobs(self) -> bool:
        """Run the queued inline jobs. Return whether there were any."""
        if not self.inline_jobs:
            return False
        while self.inline_jobs:
            run, done = self.inline_jobs.pop(0)
            done(run())
        return True

    def on_computed(self, job: int, result: Any) -> None:
        """Pass the result of a ``Compute`` to its callback."""
        self._jobs.pop(job)(result)

    def log(self, level: str, event: str, *fields: tuple[str, str | int]) -> None:
        self.put(Log(level, event, fields))

    def report_offence(self, sender: bytes, code: str, sentence: str) -> None:
        """Log and report a peer's protocol violation."""
        self.log("warning", code, ("peer", sender.hex()[:16]), ("sentence", sentence))
        self.put(consensus.Offence(sender, code))

    def trace_stage(self, stage: Stage, item: bytes, size_bytes: int = 0, *, is_block: bool = False) -> None:
        """Emit the trace mark of a batch's or block's stage."""
        if self.is_tracing:
            self.put(TraceMark(stage, item, size_bytes, is_block))

    def trace_block(self, stage: Stage, block: Block) -> None:
        """Emit the trace marks of a complete block's stage."""
        if self.is_tracing:
            self.extend(block_trace_marks(stage, block))
