"""The exception hierarchy.

    P2PLedgerError
    |-- InvalidInput      an invalid command, file or call
    |   `-- BadConfiguration
    |-- PeerFault         a peer or client sent invalid data; it is refused, and a peer is disconnected
    |-- SignerFailed      an external signer hung, exited, refused or signed wrongly
    `-- NodeStopped       this node cannot continue safely (a broken disk, a diverging state root)

Each error carries a stable ``code`` and says what happened, where, why, and what to do next. A broken internal
invariant is an ``assert`` instead, which stays enabled and stops the node.
"""

from __future__ import annotations


class P2PLedgerError(Exception):
    """Base of all errors that the product raises on purpose.

    ``what`` is one sentence; ``where``, ``why`` and ``hint`` are optional and shown after it. ``code`` is stable and
    may be matched by scripts; a subclass sets it, an instance may narrow it.
    """

    code = "error"
    exit_code = 1

    def __init__(self, what: str, *, where: str = "", why: str = "", hint: str = "", code: str | None = None) -> None:
        super().__init__(what)
        self.what = what
        self.where = where
        self.why = why
        self.hint = hint
        if code is not None:
            self.code = code

    def __reduce__(self) -> tuple[object, ...]:
        """Pickle and copy without calling the constructor, whose arguments differ among subclasses."""
        return _restore_error, (type(self), self.args), vars(self)

    def __str__(self) -> str:
        text = self.what
        if self.where:
            text += f" (in {self.where})"
        if self.why:
            text += f": {self.why}"
        if self.hint:
            text += f". {self.hint}"
        return text


def _restore_error(kind: type[P2PLedgerError], args: tuple[object, ...]) -> P2PLedgerError:
    error = kind.__new__(kind)
    error.args = args
    return error


class InvalidInput(P2PLedgerError):
    """The caller's request is not valid."""

    code = "invalid_input"
    exit_code = 2


class BadConfiguration(InvalidInput):
    """A genesis, key file or setting is not valid."""

    code = "bad_configuration"
    exit_code = 3


class PeerFault(P2PLedgerError):
    """Data from a peer or client breaks a protocol rule, which the code names."""

    code = "peer_fault"


class SignerFailed(P2PLedgerError):
    """An external signer gave no valid signature. The code says why (docs/integrating/keys.md)."""

    code = "signer_failed"


class NodeStopped(P2PLedgerError):
    """The node stopped because it could not continue safely."""

    code = "node_stopped"


def require_type(name: str, value: object, kind: type, hint: str = "") -> None:
    """Raise InvalidInput ``usage`` unless an argument of a public call has this type."""
    if not isinstance(value, kind):
        wanted = "an integer" if kind is int else f"a {kind.__name__}"
        raise InvalidInput(f"{name} must be {wanted}, not {type(value).__name__}", hint=hint, code="usage")


def leaf_exceptions(error: BaseException) -> list[BaseException]:
    """Return the errors in nested exception groups, in order, or the error itself if it is not a group."""
    if isinstance(error, BaseExceptionGroup):
        return [leaf for inner in error.exceptions for leaf in leaf_exceptions(inner)]
    return [error]
