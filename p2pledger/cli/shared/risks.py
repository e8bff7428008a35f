"""The explicit confirmation of a step that could halt the network, lock an account or leak an order."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import Annotated

import typer

from p2pledger.cli.output import echo

AcceptRiskOption = Annotated[
    bool,
    typer.Option("--accept-risk", help="Proceed despite the reported risk, such as a lost quorum or a mistyped key."),
]


def confirm(risks: Sequence[str], *, is_accepted: bool, override: str = "pass --accept-risk") -> None:
    """Raise InvalidInput ``risk_not_accepted`` if there are risks.

    If the user has accepted them, only print a warning.
    """
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.primitives.text.display import escape_invisible

    if risks and not is_accepted:
        hint = f"Nothing was done. Remove the cause, or {override}"
        raise InvalidInput(escape_invisible("; ".join(risks)), hint=hint, code="risk_not_accepted")
    for risk in risks:
        warn(risk)


def risk_scope(is_accepted: bool) -> AbstractContextManager[None]:
    """Return a context in which the library's own checks of risks follow ``--accept-risk``."""
    from p2pledger.client.api.checks.upgrade_risks import accept_risk

    return accept_risk() if is_accepted else nullcontext()


def warn(risk: str) -> None:
    from p2pledger.primitives.text.display import escape_invisible

    echo(f"warning: {escape_invisible(risk)}")
