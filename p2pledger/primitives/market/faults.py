"""Operations on parked tasks: scheduled tasks that the ledger set aside after a fault in their rule."""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.schema.field_types import Account
from p2pledger.primitives.schema.properties import ArticleTerms, Command
from p2pledger.primitives.schema.schemas import Operation, within

TASK_BYTES: Final = 41
"""The size of a scheduled task's identifier, which is its key in the queue: time, kind and reference."""

_Task = Annotated[bytes, within(TASK_BYTES, TASK_BYTES)]


_PARKED_TASKS_ARTICLE: Final = ArticleTerms(59, "parties and operators retry or cancel parked tasks", fixed=True)


@dataclass(frozen=True, slots=True)
class RetryTask(Operation):
    """Puts a parked task, a scheduled task that was suspended after a fault, back into the queue."""

    code: ClassVar[int] = 128
    rules_version: ClassVar[int] = 5
    article = _PARKED_TASKS_ARTICLE
    command = Command("party retry-task", "Put a parked task back into the queue.", after="parked")
    winds_down = True

    by: Account
    """A party to the task, or an operator."""
    task: _Task
    """The task's key, as ``p2pledger party parked`` lists it."""


@dataclass(frozen=True, slots=True)
class CancelTask(Operation):
    """Deletes a parked task, a scheduled task that was suspended after a fault. Signed by all of its parties."""

    code: ClassVar[int] = 129
    rules_version: ClassVar[int] = 5
    article = _PARKED_TASKS_ARTICLE
    command = Command("party cancel-task", "Delete a parked task.")
    winds_down = True

    by: Account
    """A party to the task, or an operator."""
    task: _Task
    """The task's key, as ``p2pledger party parked`` lists it."""


FAULT_OPERATIONS: Final = (RetryTask, CancelTask)
"""The operations on parked tasks, with codes 128 and 129."""
