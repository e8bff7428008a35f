"""Permissions of a network. Every market rule calls ``require`` once for its actor.

    1  the operation's article in the rulebook (``rulebook.py``) must grant it
    2  any permission that denies it to this actor refuses it
    3  if allowing permissions exist in this scope, one of them must allow it to this actor

A permission's *scope* is its operations, instrument class (a CFI code prefix) and register. An operation on an asset is
in scope if all three match; one without an asset or register, only if the permission names none. Within its scope a
permission selects by role, party, amount and period. An expired allowing permission still closes its scope to actors
that no other permission allows: expiry never grants access.

Each decision names its article or permission. Refusals carry the name, and ``explain`` lists everything evaluated. The
core executes plain operations (transfer, lock, issue, redeem) in bulk without checking permissions. Assets in the scope
of a permission on these operations therefore have the flag PERMISSIONED, and a guard checks them. Releasing a lock is
always permitted, subject to regulatory orders: it returns the owner's own units.

From rules version 5 on, a scheduled task updates these flags if there are many assets. Until it has finished, every
asset counts as flagged, so a permission still applies from its own transaction on.

The core validates the same rows (``native/market/conditions.c``): keep both in sync.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import lru_cache
from itertools import compress, islice
from operator import not_
from typing import ClassVar, Final, Self

from p2pledger.engine.ledger.books import Books, decode_row
from p2pledger.engine.ledger.tables import NOBODY, Asset, PartRow, Party, Table, TableRow, register_of
from p2pledger.market.conditions.instruments import class_of, holds_until
from p2pledger.market.conditions.membership import acting_for
from p2pledger.market.conditions.parties import customer_of, has_role, party_of, roles_in_force
from p2pledger.market.conditions.rulebook import Article, article_of, as_voted
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.flags import AssetFlag, set_asset_flag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain import transactions as tx
from p2pledger.primitives.chain.transactions import OPERATIONS
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role

MAX_PERMISSIONS: Final = 256
"""The limit on a network's permissions, since every market operation reads them all."""

PLAIN: Final = frozenset(kind.code for kind in (tx.Transfer, tx.Lock, tx.Issue, tx.Redeem))
"""The codes of the basic operations whose permissions ``PermissionGuard`` checks.

The other basic operations (codes below 32) need no permission.
"""

ASSET_PAGE: Final = 64
_FIRST_MARKET_CODE: Final = 32
"""The first code of the market's operations, whose rules check permissions themselves."""
_ROLE_NAMES: Final = tuple(number.name.lower() for number in sorted(RoleNumber))
_STATUS_TEXT: Final = re.compile(
    "replaced by its allocations|replaced by the firms' own trade|rejected by a participant"
    "|one of its accounts cannot trade|waits: .*|.*no room under its cap",
    re.DOTALL,
)
"""The statuses of instructions that fit into a permission's name.

An instruction has one field for such a text and for the name of a permission that has stopped it.
"""


@dataclass(frozen=True, slots=True)
class Permission(TableRow):
    """A permission (table PERMISSIONS), with the fields of ``SetPermission``."""

    table: ClassVar[Table] = Table.PERMISSIONS

    by: bytes
    effect: Effect
    role: RoleNumber
    party: bytes
    operations: tuple[int, ...]
    instrument_class: str
    register: bytes
    most_amount: int
    from_ms: int
    until_ms: int

    def covers(self, operation: int, instrument_class: str, register: bytes) -> bool:
        """Return whether an operation on an asset of this class and register is in scope."""
        return (
            operation in self.operations
            and instrument_class.startswith(self.instrument_class)
            and self.register in (b"", register)
        )

    def weigh(self, actor: bytes, party: bytes | None, roles: tuple[str, ...], amount: int, time_ms: int) -> str:
        """Return why this permission does not apply to an actor and amount at a time; empty if it applies."""
        if self.party and self.party not in (actor, party):
            return "concerns another party"
        if self.role and _ROLE_NAMES[self.role] not in roles:
            return "concerns parties of role " + _ROLE_NAMES[self.role]
        if time_ms < self.from_ms:
            return "does not hold yet"
        if not holds_until(self.until_ms, time_ms):
            return "does not hold any more"
        if self.most_amount and (amount > self.most_amount) is (self.effect is Effect.ALLOW):
            return f"{'allows up to' if self.effect is Effect.ALLOW else 'denies above'} {self.most_amount:,}"
        return ""


_decode_permission = lru_cache(maxsize=4 * MAX_PERMISSIONS)(Permission.decode)
"""Decodes a permission, with a cache. The same bytes give the same permission in any state."""


@dataclass(frozen=True, slots=True)
class Flagging(PartRow):
    """The progress of the task that updates each asset's flag PERMISSIONED. There is at most one such row.

    The flag may be out of date on the assets after the cursor ``after``. Both the compiled core and its Python
    reference read the row's key.

    ``is_stale``: the scopes have changed during this pass over the assets, so another pass follows.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 110

    after: bytes = b""
    is_stale: bool = False


_FLAGGING: Final = Flagging.key()


@dataclass(frozen=True, slots=True)
class Weighed:
    """A permission that was evaluated for an operation.

    ``why_not`` says why it does not apply to the actor, and is empty if it applies.
    """

    name: str
    effect: Effect
    why_not: str


@dataclass(frozen=True, slots=True)
class Decision:
    """The result of a permission check: whether it is allowed, the deciding rule, and the permissions evaluated."""

    allowed: bool
    rule: str
    why: str
    article: str
    party: bytes | None
    roles: tuple[str, ...]
    weighed: tuple[Weighed, ...] = ()


def permission_key(name: str) -> bytes:
    """Return a permission's name in UTF-8, padded with zeros to 32 bytes."""
    data = name.encode()
    assert len(data) <= 32, "the name of a permission is too long"
    return data.ljust(32, b"\0")


def permissions_of(books: Books) -> Iterator[tuple[str, Permission]]:
    """Yield (name, permission) for all permissions, sorted by name."""
    for key, row in books.rows(_Stored):
        yield key.rstrip(b"\0").decode(), row.permission


@dataclass(frozen=True, slots=True)
class _Stored:
    """A row of PERMISSIONS whose decoding is cached for as long as its bytes stay the same."""

    table: ClassVar[Table] = Table.PERMISSIONS

    permission: Permission

    def encode(self) -> bytes:
        return self.permission.encode()

    @classmethod
    def decode(cls, row: bytes) -> Self:
        return cls(_decode_permission(row))


def require(
    books: Books,
    block: BlockContext,
    actor: bytes,
    operation: int,
    *,
    asset: bytes | None = None,
    register: bytes | None = None,
    amount: int = 0,
) -> str:
    """Return the name of the rule that allows the actor this operation, or refuse with ``not_permitted``.

    The refusal names the rule that forbids it. ``register`` defaults to that of the asset.
    """
    if operation in OPERATIONS and (article := article_of(operation)).open_to_all and books.is_empty(Table.PERMISSIONS):
        return article.name  # The usual case: there are no permissions to evaluate.
    decision = explain(
        books, block, actor, operation, asset=asset, register=register, amount=amount, with_weighed=False
    )
    if not decision.allowed:
        raise Refused(Reason.NOT_PERMITTED, rule=decision.rule)
    return decision.rule


def require_side(
    books: Books,
    block: BlockContext,
    side: bytes,
    operation: int,
    asset: bytes,
    amount: int,
    *,
    is_customer: bool = False,
) -> None:
    """Refuse with ``not_permitted`` unless a side that agrees by this operation may deliver or receive an amount.

    A maximum counts for money only if its permission names the register: any other was written for quantities. An
    omnibus customer acts through her broker, so she needs no allowing permission. Her refusal does not name the
    permission, whose row would identify her.
    """
    rows = books.encoded_rows(Table.PERMISSIONS, MAX_PERMISSIONS)
    if not rows:
        return
    closing, groups = _by_subject(rows, operation, class_of(books, asset), register_of(asset))
    if not groups:
        return
    party, is_money = party_of(books, side), require_asset(books, asset).kind is AssetKind.MONEY
    entry = None if party is None else books.row(Party, party)
    roles, is_allowed = () if entry is None else entry.roles, is_customer
    for name, each in sorted(item for subject in {"", side, party, *roles} for item in groups.get(subject, ())):
        applies = not each.weigh(side, party, roles, 0 if is_money and not each.register else amount, block.time_ms)
        if each.effect is Effect.ALLOW:
            is_allowed = is_allowed or applies
        elif applies:
            raise Refused(Reason.NOT_PERMITTED, "a permission bars the customer" if is_customer else name)
    if closing and not is_allowed:
        raise Refused(Reason.NOT_PERMITTED, closing)


@lru_cache(maxsize=64)
def _by_subject(
    rows: tuple[tuple[bytes, bytes], ...], operation: int, instrument_class: str, register: bytes
) -> tuple[str, dict[bytes | str | None, list[tuple[str, Permission]]]]:
    """Return the name of the first allowing permission in scope, and all in scope by their party or else role."""
    scope = _in_scope(rows, operation, instrument_class, register)
    groups: dict[bytes | str | None, list[tuple[str, Permission]]] = {}
    for name, each in scope:
        groups.setdefault(each.party or (_ROLE_NAMES[each.role] if each.role else ""), []).append((name, each))
    return next((name for name, each in scope if each.effect is Effect.ALLOW), ""), groups


def require_customer(
    books: Books, block: BlockContext, account: bytes, operation: int, asset: bytes, amount: int
) -> None:
    """Refuse if an account belongs to an omnibus customer whom a permission bars."""
    if owner := customer_of(books, account):
        require_side(books, block, owner, operation, asset, amount, is_customer=True)


def explain(
    books: Books,
    block: BlockContext,
    actor: bytes,
    operation: int,
    *,
    asset: bytes | None = None,
    register: bytes | None = None,
    amount: int = 0,
    with_weighed: bool = True,
) -> Decision:
    """Evaluate the rulebook and the permissions for an actor's operation, and return the decision without refusing."""
    if operation not in OPERATIONS:
        return Decision(False, f"operation {operation}", "there is no such operation", "", None, ())
    if register is None and asset is not None:
        register = register_of(asset)
    party = party_of(books, actor)
    entry = None if party is None else books.row(Party, party)
    roles = () if entry is None else entry.roles
    article = as_voted(books, article_of(operation))
    if not _grants(books, article, party or actor, roles_in_force(books, entry) if entry else (), register):
        return Decision(False, article.name, _missing(article), article.name, party, roles)

    rows = books.encoded_rows(Table.PERMISSIONS, MAX_PERMISSIONS)
    instrument_class = class_of(books, asset) if asset is not None and rows else ""
    scope, time_ms = _in_scope(rows, operation, instrument_class, register or b""), block.time_ms
    why_nots = [permission.weigh(actor, party, roles, amount, time_ms) for _, permission in scope]
    weighed: tuple[Weighed, ...] = ()
    if with_weighed:
        weighed = tuple(Weighed(name, row.effect, why) for (name, row), why in zip(scope, why_nots, strict=True))
    allowing = ""
    for name, permission in compress(scope, map(not_, why_nots)):
        if permission.effect is Effect.DENY:
            return Decision(False, name, "a permission denies it", article.name, party, roles, weighed)
        allowing = allowing or name
    if not allowing:
        allows = Effect.ALLOW
        for (name, permission), why_not in zip(scope, why_nots, strict=True):
            if permission.effect is allows:
                return Decision(False, name, f"what is allowed here {why_not}", article.name, party, roles, weighed)
    if allowing:
        why = "a permission allows it"
    elif article.open_to_all:
        why = "the rulebook leaves it to those who sign, as the operation's own rule says; no permission is in the way"
    else:
        why = "the rulebook allows it, and no permission is in the way"
    return Decision(True, allowing or article.name, why, article.name, party, roles, weighed)


@lru_cache(maxsize=64)
def _in_scope(
    rows: tuple[tuple[bytes, bytes], ...], operation: int, instrument_class: str, register: bytes
) -> tuple[tuple[str, Permission], ...]:
    """Return (name, permission) for the permissions that cover an operation. The result is cached."""
    named = ((key.rstrip(b"\0").decode(), decode_row(_Stored, row).permission) for key, row in rows)
    return tuple(each for each in named if each[1].covers(operation, instrument_class, register))


def _grants(books: Books, article: Article, party: bytes, roles: tuple[str, ...], register: bytes | None) -> bool:
    if article.open_to_all or any(role in roles for role in article.roles):
        return True
    if not article.keeper or register is None:
        return False
    row = books.register(register)
    return row is not None and row.depository == party


def _missing(article: Article) -> str:
    who = [f"a party of role {role.value}" for role in article.roles]
    if article.keeper:
        who.append("the depository of the register")
    return f"the rulebook grants it to {' or '.join(who)}"


def is_permissioned(books: Books, asset: bytes, instrument_class: str | None = None) -> bool:
    """Return whether a permission covers a basic operation on this asset, which then has the flag PERMISSIONED."""
    if instrument_class is None:
        instrument_class = class_of(books, asset)
    rows = books.encoded_rows(Table.PERMISSIONS, MAX_PERMISSIONS)
    return any(_in_scope(rows, operation, instrument_class, register_of(asset)) for operation in PLAIN)


def presumed_flags(books: Books) -> int:
    """Return the flags that every asset is presumed to have while the permission flags are being updated."""
    return 0 if books.row(Flagging, _FLAGGING) is None else int(AssetFlag.PERMISSIONED)


def flags_at_birth(books: Books, asset: bytes) -> int:
    """Return the permission flags of a new asset, which has no description yet."""
    return int(AssetFlag.PERMISSIONED) if is_permissioned(books, asset, "") else 0


class PermissionGuard:
    """Checks the permissions of basic operations on assets in their scope. Market operations check their own.

    asks        when an asset in the scope of a permission is transferred, locked, issued or redeemed
    refuses     not_permitted
    """

    asset_flags = int(AssetFlag.PERMISSIONED)
    account_flags = 0

    def leaving(self, books: Books, block: BlockContext, movement: Movement) -> None:
        if movement.operation in PLAIN and movement.source is not None:
            require(books, block, movement.source, movement.operation, asset=movement.asset, amount=movement.amount)
            require_customer(books, block, movement.source, movement.operation, movement.asset, movement.amount)

    def entering(self, books: Books, block: BlockContext, movement: Movement) -> None:
        if movement.operation in PLAIN and movement.cause is Cause.CREATION:
            issuer = require_asset(books, movement.asset).issuer
            require(books, block, issuer, movement.operation, asset=movement.asset, amount=movement.amount)

    def moved(self, books: Books, block: BlockContext, movement: Movement) -> None:
        pass


def _plain_scopes(books: Books) -> set[tuple[str, bytes]]:
    """Return the (instrument class, register) scope of each permission on a basic operation."""
    rows = (row for _, row in permissions_of(books))
    return {(row.instrument_class, row.register) for row in rows if not PLAIN.isdisjoint(row.operations)}


def _flag_assets(
    books: Books, block: BlockContext | None, before: set[tuple[str, bytes]], *changed: Permission | None
) -> None:
    """Update the flags of the assets that the changed permissions cover. ``before``: the scopes before the change."""
    plain = [(each, min(codes)) for each in changed if each and (codes := PLAIN.intersection(each.operations))]
    if not plain:
        return
    limit = ASSET_PAGE if block is not None and block.has(Gate.PAGED_PERMISSIONS) else None
    assets = [asset for asset, _ in islice(books.rows(Asset), limit)]
    if block is None or len(assets) != limit:
        for asset in assets:
            if any(each.covers(code, class_of(books, asset), register_of(asset)) for each, code in plain):
                set_asset_flag(books, asset, AssetFlag.PERMISSIONED, is_permissioned(books, asset))
    elif before != _plain_scopes(books):
        row = books.row(Flagging, _FLAGGING)
        if row is None:
            schedule(books, block.time_ms, DueKind.FLAG_ASSETS, NOBODY)
        books.put(Flagging, _FLAGGING, Flagging() if row is None else Flagging(row.after, is_stale=bool(row.after)))


def put_permission(books: Books, block: BlockContext, operation: SetPermission, *, is_trial: bool = False) -> None:
    """Create or replace a permission. The caller has authorised the sender, which is ``NOBODY`` for governance.

    With ``is_trial``, the assets' flags are not updated.
    """
    key = permission_key(operation.name)
    if operation.party and books.row(Party, operation.party) is None:
        raise Refused(Reason.UNKNOWN_PARTY)
    setter = party_of(books, operation.by) or operation.by
    present = books.row(Permission, key)
    _require_sound(books, operation, block.rules_version, is_new=present is None)
    if present is not None and not is_setter(books, operation.by, present):
        raise Refused(Reason.ALREADY_REGISTERED, rule=operation.name)
    permission = Permission(
        setter,
        operation.effect,
        operation.role,
        operation.party,
        operation.operations,
        operation.instrument_class,
        operation.register,
        operation.most_amount,
        operation.from_ms,
        operation.until_ms,
    )
    before = _plain_scopes(books)
    books.put(Permission, key, permission)
    if not is_trial:
        _flag_assets(books, block, before, present, permission)


def drop_permission(books: Books, name: str, *, is_trial: bool = False, block: BlockContext | None = None) -> None:
    """Delete a permission by name, regardless of who set it."""
    present = require_permission(books, name)
    before = _plain_scopes(books)
    books.put(Permission, permission_key(name), None)
    if not is_trial:
        _flag_assets(books, block, before, present)


def require_permission(books: Books, name: str) -> Permission:
    present = books.row(Permission, permission_key(name))
    if present is None:
        raise Refused(Reason.UNKNOWN_RECORD, rule=name)
    return present


def _require_sound(books: Books, operation: SetPermission, rules_version: int, *, is_new: bool) -> None:
    for code in operation.operations:
        kind = OPERATIONS.get(code)
        of_market = code >= _FIRST_MARKET_CODE and kind is not None and kind.exists_in(rules_version)
        if code not in PLAIN and not (of_market and not article_of(code).fixed):
            raise Refused(Reason.BAD_PERMISSION, rule=f"operation {code}")
    if operation.until_ms and operation.until_ms < operation.from_ms:
        raise Refused(Reason.BAD_PERMISSION, rule="until_ms is before from_ms")
    if "\0" in operation.name:
        raise Refused(Reason.BAD_PERMISSION, rule="name")
    if is_new and Gate.RESERVED_PERMISSION_NAMES.applies(rules_version) and _STATUS_TEXT.fullmatch(operation.name):
        raise Refused(Reason.BAD_PERMISSION, rule="the name is the status of an instruction")
    if is_new and sum(1 for _ in books.rows(_Stored)) >= MAX_PERMISSIONS:
        raise Refused(Reason.BAD_PERMISSION, rule=f"at most {MAX_PERMISSIONS} permissions")


def is_setter(books: Books, by: bytes, permission: Permission) -> bool:
    if NOBODY in (by, permission.by):  # Governance overrules everybody, and nobody overrules governance.
        return by == NOBODY
    party = party_of(books, by) or by
    return party == acting_for(books, permission.by) or has_role(books, party, Role.OPERATOR)
