"""Builds approval requests."""

from p2pledger.primitives.market.approvals import AddApprovalStep, RequestApproval, step_digest
from p2pledger.primitives.market.drafts import encode_operations


def requesting(by, steps, expires_ms, salt=bytes(16)):
    """Return the operations that post a request and its steps."""
    rest, fields = bytes(32), []
    for operations in reversed(steps):
        fields.insert(0, (salt, encode_operations(operations), rest))
        rest = step_digest(*fields[0])
    request = RequestApproval(by, salt, rest, len(steps), expires_ms)
    return [request, *(AddApprovalStep(request.id, by, *each) for each in fields)]
