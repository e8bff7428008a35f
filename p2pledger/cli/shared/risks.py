"""The option ``--accept-risk``, which lets a command pass the checks that it names."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Annotated

import typer

from p2pledger.cli.output import echo
from p2pledger.client.risks import DEFAULT_RISKS, Risk, accepting, confirm_risks, parse_risks

AcceptedRisks = list[str] | None
"""The values of the option. An empty text stands for the option without a value."""

AcceptRiskOption = Annotated[
    AcceptedRisks,
    typer.Option(
        "--accept-risk",
        metavar="RISK",
        help="Proceed despite this risk, which a refusal has named; may be repeated (see 'p2pledger docs risks').",
    ),
]


def risk_scope(accepted: AcceptedRisks) -> AbstractContextManager[None]:
    """Return a context in which the checks of risks follow ``--accept-risk``."""
    given = accepted or []
    return accepting(parse_risks(given) | (DEFAULT_RISKS if "" in given else frozenset()))


def confirm(found: Mapping[Risk, Sequence[str]], accepted: AcceptedRisks, *, is_harmless: bool = False) -> None:
    """Raise InvalidInput ``risk_not_accepted`` for the risks that are not accepted, and print the others as warnings.

    ``is_harmless`` accepts them all, for a command that only shows or simulates.
    """
    from p2pledger.primitives.text.display import escape_invisible

    escaped = {risk: [escape_invisible(each) for each in sentences] for risk, sentences in found.items()}
    with risk_scope(accepted), accepting(found if is_harmless else ()):
        confirm_risks(escaped, "Remove the cause", warn)


def warn(risk: str) -> None:
    from p2pledger.primitives.text.display import escape_invisible

    echo(f"warning: {escape_invisible(risk)}")
