"""The declaration of the feature programs."""

from __future__ import annotations

from typing import Final

from p2pledger.market.conditions.programs import ProgramRow
from p2pledger.market.feature import Feature, MovementCauses, NotApplicable, View
from p2pledger.market.features.programs import lifecycle, trials, views
from p2pledger.market.features.programs.host import ProgramPayment
from p2pledger.market.features.programs.invariants import check_programs
from p2pledger.market.features.programs.rows import (
    Deployment,
    Failing,
    FileRow,
    LastAdmitted,
    Quota,
    Slot,
    Waiting,
    WakeUp,
)
from p2pledger.market.features.programs.rules import RULES
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.market.programs import MAX_DATA_BYTES
from p2pledger.primitives.schema.fields import Account, Blob, Digest, Number, Text, TimeMs

_PROGRAM: Final = Account("program")
_TRIAL: Final = Blob("operation", 1, trials.MAX_OPERATION_BYTES), TimeMs("time_ms")
_READ: Final = _PROGRAM, Account("caller", optional=True), Blob("data", 0, MAX_DATA_BYTES), TimeMs("time_ms")

PROGRAMS: Final = Feature(
    name="programs",
    rows=(ProgramRow, Deployment, FileRow, Slot, Quota, WakeUp, Failing, Waiting, LastAdmitted),
    rules=RULES,
    scheduled_tasks={
        DueKind.RESUME_WAKE_UPS: lifecycle.resume_wake_ups,
        DueKind.WAKE_UP: lifecycle.wake,
        DueKind.CLEAR_PROGRAM: lifecycle.clear,
    },
    views=(
        View("program", views.program, (_PROGRAM,), Visibility.NAMED),
        View(
            "programs",
            views.programs,
            (Account("party", optional=True), Account("after", optional=True)),
            Visibility.OWN,
        ),
        View("program_file", views.program_file, (_PROGRAM, Text("file", 1, 16)), Visibility.NAMED),
        View("program_storage", views.program_storage, (_PROGRAM, Digest("after", optional=True)), Visibility.OWN),
        View(
            "program_receipt", views.program_receipt, (Number("valid_until"), Digest("transaction")), Visibility.NAMED
        ),
        View("program_read", trials.program_read, _READ, Visibility.OWN),
        View("program_simulation", trials.program_simulation, _TRIAL, Visibility.OWN),
        View(
            "program_trace", trials.program_trace, (*_TRIAL, Number("first", 0, trials.MAX_FIRST_STEP)), Visibility.OWN
        ),
    ),
    indexes=(),
    invariants=(check_programs,),
    encumbrancers=NotApplicable("a program's units are free units of its own account"),
    tasks=views.tasks,
    statement=(MovementCauses(views.explain, (ProgramPayment,)),),
    exposure=views.exposure,
    cash_ladder=NotApplicable("only a program's code knows whom it will pay, and when"),
    retention=NotApplicable("a program that finishes is cleared at once, and its description stays like its account"),
    reorganisation=NotApplicable("its holdings convert like any others, and it restates its numbers with `outturn`"),
)
