"""Builds approval requests."""

from p2pledger.primitives.market.approvals import AddApprovalStep, RequestApproval, step_digest
from p2pledger.primitives.market.drafts import encode_operations


def requesting(by, steps, expires_ms, salt=bytes(16), unique=(), separate=False):
    """Return the operations that post a request and its steps. ``unique`` gives each step its own, unique salt."""
    rest, fields = bytes(32), []
    for step_salt, operations in reversed([*zip(unique or [salt] * len(steps), steps, strict=True)]):
        fields.insert(0, (step_salt, encode_operations(operations), rest))
        rest = step_digest(*fields[0])
    request = RequestApproval(by, salt, rest, len(steps), expires_ms)
    return [request, *(AddApprovalStep(request.id, by, *each, bool(unique), separate) for each in fields)]
