"""Decides who may run a query or simulate a call, and as which caller, and who may read a call's result.

The ledger cannot tell whose data a row of the store is, but the application can. So a reader that may not read
everything runs only the methods that are declared for their caller, and only as an account for which it could call.
"""

from __future__ import annotations

from collections.abc import Collection

from p2pledger.engine.application import NotEntitled
from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.applications import APPLICATION_KEY, ApplicationRow, require_application
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.parties import roles_of, signer_of
from p2pledger.market.features.applications.rules import require_caller
from p2pledger.market.features.applications.running import code_in_force
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.rule import Refused
from p2pledger.primitives.applications.code import ApplicationCode
from p2pledger.primitives.errors import NodeStopped
from p2pledger.primitives.keys import verify
from p2pledger.primitives.names import account_of_key
from p2pledger.primitives.responses.application_reads import result_claim

_DECLARATIONS = {"query": '@query(access="caller")', "transaction": '@transaction(simulate="caller")'}


def require_full_access(read: Reading, what: str = "state") -> None:
    """Raise NotEntitled unless the reader may read everything. ``what`` names a part, such as the events."""
    if not read.scope.reads_all:
        refusal = read.scope.refusal(f"the application's {what}")
        raise NotEntitled(f"{refusal}. Only regulators, auditors and whoever runs a node read the data of all callers")


def require_reader_of_results(read: Reading, callers: Collection[bytes], transaction: bytes, proof: bytes) -> None:
    """Raise NotEntitled unless the reader may read one of a transaction's callers, or proves that it has a key of one.

    The transaction's identifier is not enough: a payee learns it, and so do the issuer and the keeper of a paid asset.
    ``proof`` is empty, or the key and its signature. A result of rules version 9 does not name its caller.
    """
    scope = read.scope
    if not any(callers) or scope.may_read_any(callers):
        return
    key, signature = proof[:32], proof[32:]
    accounts = filter(None, map(scope.books.account, callers))
    is_callers_key = any(key == each for account in accounts for each, _ in account.policy.keys)
    if not (is_callers_key and len(signature) == 64 and verify(key, signature, result_claim(transaction))):
        raise scope.refusal("the result of another party's call")


def require_present(read: Reading) -> None:
    """Raise NoView ``no_application`` unless the network has one."""
    if read.books.row(ApplicationRow, APPLICATION_KEY) is None:
        raise NoView("no_application", "this network's genesis names no application")


def require_code(read: Reading) -> ApplicationCode:
    """Return the code in force, or raise NoView."""
    require_present(read)
    try:
        return code_in_force(read.books, read.block, runs_method=False)
    except NodeStopped as missing:
        raise NoView(missing.code, missing.what) from None


def authorise_run(read: Reading, kind: str, name: str, caller: bytes) -> bytes:
    """Return the sender for a run of a method, or raise NotEntitled.

    Without ``caller``, a method for its caller runs as the session's party, and any other has no sender.
    """
    scope = read.scope
    if not scope.reads_all and read.books.row(ApplicationRow, APPLICATION_KEY) is None:
        require_full_access(read)
    method = require_code(read).methods.get(name)
    is_for_caller = method is not None and method.line.kind == kind and method.is_for_caller
    if is_for_caller and not caller:
        caller = next(iter(scope.parties()), b"")
        if not caller and scope.reads_all:  # An institution has its node's key at that node.
            return scope.named_account()
        if not caller and any(scope.key) and not scope.is_withdrawn:
            raise NotEntitled(f"{scope.name} is not a party, so this query needs a caller: give by, such as your firm")
    if scope.reads_all:
        return caller
    if not is_for_caller:
        raise scope.refusal(f"the application's state through a method without {_DECLARATIONS[kind]}")
    if not caller or not (scope.signs_for(signer_of(scope.books, caller)) or _is_own_new_account(read, caller)):
        raise scope.refusal("the application's state as a caller for which it does not sign")
    try:
        require_caller(scope.books, read.block, caller)
        require_unexpelled(scope.books, [caller])
    except Refused:
        raise scope.refusal("the application's state as an account that may not call it") from None
    _require_no_lost_right(read, caller)
    return caller


def _is_own_new_account(read: Reading, caller: bytes) -> bool:
    return caller == account_of_key(read.scope.key) and read.scope.books.account(caller) is None


def _require_no_lost_right(read: Reading, caller: bytes) -> None:
    """Refuse an earlier state that has other code, whose leak an upgrade may have closed, or a withdrawn role."""
    earlier, newest = Books(read.version), read.scope.books
    if require_application(earlier).version != require_application(newest).version:
        raise read.scope.refusal("the application's state from before its last upgrade")
    if not set(roles_of(earlier, caller)) <= set(roles_of(newest, caller)):
        raise read.scope.refusal("the application's state from before it has lost a role")
