"""The explicit confirmation of a change or genesis that could halt the network."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated

import typer

from p2pledger.cli.output import say

AcceptRiskOption = Annotated[
    bool,
    typer.Option("--accept-risk", help="Proceed despite the reported risk, such as a lost quorum or a leaked order."),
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


def warn(risk: str) -> None:
    from p2pledger.primitives.text.display import escape_invisible

    say(f"warning: {escape_invisible(risk)}")
