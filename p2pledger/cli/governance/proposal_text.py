"""Formats a governance proposal for the terminal."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from p2pledger.cli.output import listing, table
from p2pledger.cli.shared.views import time_text
from p2pledger.client.api.preparing.proposals import change_text, option_names
from p2pledger.primitives.market.governance import Option
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.governance import ProposalLine, ProposalStatement, ProposalStatus, VoterLine
from p2pledger.primitives.text.display import escape_invisible


def standing_text(line: ProposalLine) -> str:
    """Describe a proposal's status, and the next step that it waits for."""
    text = f"{line.status} at height {line.decided_height}"
    if line.status is ProposalStatus.OPEN:
        text = f"open until {time_text(line.deadline_ms)}"
    elif line.status is ProposalStatus.ACCEPTED:
        text += f", to be enacted from {time_text(line.unlocked_ms)}"
    elif line.status is ProposalStatus.ENACTED:
        text = f"enacted at height {line.enacted_height}, in force from height {line.effective_height}"
    elif line.status is ProposalStatus.FAILED:
        text = f"accepted at height {line.decided_height}, but failed"
    if line.status.is_pending and line.earliest_height:
        text += f"; not enacted before height {line.earliest_height}"
    return f"{text} ({escape_invisible(line.why)})" if line.why else text


def options_text(options: Sequence[Option], names: Names) -> str:
    lines = []
    for number, option in enumerate(options, start=1):
        if options[1:]:
            lines.append(f"option {number}: {escape_invisible(option.name)}")
        lines += [f"  {change_text(change, names)}" for change in option.changes]
    return "\n".join(lines)


def proposal_text(response: ProposalStatement, names: Names) -> str:
    line = response.proposal
    head = escape_invisible(f"{'decree' if line.is_decree else 'proposal'} {line.number} of {line.by}: {line.title}")
    parts = [f"{head}\n{standing_text(line)}", options_text(response.options, names)]
    return "\n\n".join(parts if line.is_decree else [*parts, *_count(response)])


def _count(response: ProposalStatement) -> Iterator[str]:
    called = [escape_invisible(name) for name in option_names(response.options)]

    def vote(voter: VoterLine) -> str:
        return "-" if voter.ranking is None else " > ".join(called[at] for at in voter.ranking) or "abstain"

    yield listing(
        response.rules,
        ("question", lambda rule: rule.question.name.lower()),
        ("method", lambda rule: rule.method.name.lower()),
        ("threshold", lambda rule: f"over {rule.threshold} %"),
        ("quorum", lambda rule: f"over {rule.quorum} %"),
        (">time lock", lambda rule: f"{rule.time_lock_s} s"),
        ("default", lambda rule: rule.default.name.lower()),
    )
    yield listing(
        response.voters,
        ("voter", lambda voter: voter.name),
        (">seats", lambda voter: voter.seats),
        (">stake", lambda voter: voter.stake),
        ("vote", vote),
    )
    if response.options[1:]:
        rows = [(name, *row) for name, row in zip(called, response.preferences, strict=True)]
        yield table(("seats that prefer", *[f"to {name}" for name in called]), rows)
        if response.cycle:
            yield f"Condorcet cycle: {' beats '.join(called[at] for at in (*response.cycle, response.cycle[0]))}"
        if response.winner:
            yield f"winner: {called[response.winner]}"
