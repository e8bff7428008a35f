"""The rules that open a pool, replace its keys and wind it down."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Account
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.claims import HolderRules
from p2pledger.market.conditions.corporate_actions import ActionStatus, PendingVote, open_actions_of, require_action
from p2pledger.market.conditions.membership import acting_for
from p2pledger.market.conditions.parties import has_role, same_party
from p2pledger.market.conditions.pools import (
    ZERO,
    Pool,
    PoolStatus,
    is_emptied,
    keeper_of,
    pool_of,
    put_pool,
    store_pool,
)
from p2pledger.market.conditions.reorganisations import Involved, closed_before
from p2pledger.market.features.confidential.rows import NoteRow, require_pool
from p2pledger.market.features.corporate_actions.reorganisation_rows import Reorganisation
from p2pledger.market.features.corporate_actions.reorganisation_rules import involved_in
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.confidential import ClosePool, OpenPool, PoolKey, ReplacePoolKey, pool_account
from p2pledger.primitives.market.lookalikes import is_valid_name
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.policies import SUSPENDED_POLICY
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.confidential import PoolKeys
from p2pledger.primitives.schema.properties import Role

CLEARED_AT_ONCE: Final = 128
_NOTES_PER_COST: Final = 4


def is_regulator(books: Books, pool: Pool, account: bytes) -> bool:
    """Return whether an account is the pool's regulator, or its successor, and still has that role."""
    return account == acting_for(books, pool.regulator) and has_role(books, account, Role.REGULATOR)


def _require(is_met: bool, fault: str) -> None:
    if not is_met:
        raise Refused(Reason.BAD_POOL, fault)


def _require_proved(key: PoolKey) -> None:
    if not all(core.verify_proofs([(core.ProofKind.KEY, key.key + key.proof)])):
        raise Refused(Reason.INVALID_PROOF, "proof of the key")


def _next_keys(old: PoolKeys | None, regulator: tuple[bytes, bytes], keeper: tuple[bytes, bytes]) -> PoolKeys:
    """Build a pool's keys from the regulator's and the keeper's pair of (ElGamal key, box key).

    If they differ from ``old``, their version increases.
    """
    _require(regulator[0] != keeper[0], "keeper and regulator have the same key")
    keys = PoolKeys(old.version if old else 1, regulator[0], keeper[0], regulator[1], keeper[1])
    if old is None or keys == old:
        return keys
    # A leg names only the ElGamal keys, so these must tell the versions apart.
    _require((keys.regulator_key, keys.keeper_key) != (old.regulator_key, old.keeper_key), "only a box key is new")
    return replace(keys, version=old.version + 1)


def _require_poolable(books: Books, asset: bytes) -> None:
    """Refuse to pool an asset if one of its features must know every holder. Those features in turn refuse a pooled
    asset.
    """
    flags, rules = require_asset(books, asset).flags, books.row(HolderRules, asset)
    _require(not flags & AssetFlag.MATURED, "it has matured")
    _require(not flags & AssetFlag.RESTRICTED, "its transfers are restricted")
    _require(not flags & AssetFlag.CERTIFICATED, "it is in a cap table")
    _require(rules is None or not (rules.most_holders or rules.most_share_ppm), "it limits holders or their shares")
    _require(not any(books.rows(PendingVote, PendingVote.prefix(asset[:12]))), "a vote of holders is pending")
    for each in involved_in(books, asset):
        row = books.row(Reorganisation, Reorganisation.key(each))
        if row is not None and require_action(books, each).status is not ActionStatus.WITHDRAWN:
            is_harmless = row.terms.asset != asset or row.terms.kind is ReorganisationKind.TENDER
            _require(is_harmless, "a reorganisation is pending")
    for action in (require_action(books, each) for each in open_actions_of(books, asset)):
        is_harmless = action.terms.kind is not ActionKind.RIGHTS or action.status is ActionStatus.PAID
        _require(is_harmless, "a distribution of rights is pending")


def _require_no_rights_on_money(books: Books) -> None:
    """Refuse while rights are announced on any money.

    The pool might hold that money as income, and could not pass the rights on to the owners of its notes.
    """
    for action in (require_action(books, key[17:49]) for key, _ in books.rows(Involved)):
        asset = action.terms.asset
        is_pending = action.terms.kind is ActionKind.RIGHTS and action.status is ActionStatus.ANNOUNCED
        if is_pending and not closed_before(books, [asset], U64_MAX):  # Only securities close. Reading one refuses.
            is_money = require_asset(books, asset).kind is AssetKind.MONEY
            _require(not is_money, f"rights on {asset_text(asset)} are pending")


class OpenPoolRule:
    """Opens or reopens an asset's pool, or gives it a new regulator and new keys.

    who may     the issuer, the asset's depository and a regulator of another party than the depository, together
    signed by   the issuer, the asset's depository, regulator
    needs       two different keys with their proofs; an asset that has not matured, and has no transfer restrictions,
                cap table, limit on holders or their shares, or pending vote, reorganisation or distribution of
                rights; from rules version 6 on, no announced rights on any money
    changes     the pool, and its account
    refuses     (unknown_asset), (unknown_register), not_permitted, bad_pool (naming the obstacle), invalid_proof
    """

    def must_sign(self, books: Books, operation: OpenPool) -> Iterator[bytes]:
        yield require_asset(books, operation.asset).issuer
        yield keeper_of(books, operation.asset)
        yield operation.regulator

    def execute(self, books: Books, operation: OpenPool, block: BlockContext) -> None:
        asset, regulator, keeper = operation.asset, operation.regulator, keeper_of(books, operation.asset)
        permissions.require(books, block, keeper, operation.code, asset=asset)
        _require(has_role(books, regulator, Role.REGULATOR), "the regulator has no such role")
        _require(not same_party(books, regulator, keeper), "keeper and regulator are one party")
        _require_poolable(books, asset)
        if block.has(Gate.SEGREGATED_ASSETS):
            _require_no_rights_on_money(books)
        pool, given = pool_of(books, asset), (operation.regulator_key, operation.keeper_key)
        keys = _next_keys(pool.keys if pool else None, *[(each.key, each.box_key) for each in given])
        for each in given:
            _require_proved(each)
        if pool is None:
            books.put_account(pool_account(asset), Account(SUSPENDED_POLICY, int(AccountFlag.POOL)))
            pool = Pool(regulator, keeper, keys)
        put_pool(books, asset, replace(pool, regulator=regulator, key_holder=keeper, keys=keys, status=PoolStatus.OPEN))


class ReplacePoolKeyRule:
    """Replaces the keeper's or the regulator's key, or the address of the keeper's service.

    who may     the asset's depository; the pool's regulator
    signed by   by
    needs       a pool that has not closed; a key with its proof; a new ElGamal key if the box key is new
    changes     the next version of the pool's keys, if the key is new; the address, if one is given
    refuses     unknown_pool, not_permitted, pool_closed, bad_pool (naming the fault), invalid_proof
    """

    def must_sign(self, books: Books, operation: ReplacePoolKey) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: ReplacePoolKey, block: BlockContext) -> None:
        asset, by, new = operation.asset, operation.by, (operation.key.key, operation.key.box_key)
        pool = require_pool(books, asset)
        permissions.require(books, block, by, operation.code, asset=asset)
        if pool.status is PoolStatus.CLOSED:
            raise Refused(Reason.POOL_CLOSED)
        old = pool.keys
        if by == keeper_of(books, asset):
            _require(not operation.address or is_valid_name(operation.address), "the address is not printable")
            keys = _next_keys(old, (old.regulator_key, old.regulator_box_key), new)
            address = operation.address or (pool.address if by == pool.key_holder else "")
            pool = replace(pool, keys=keys, key_holder=by, address=address)
        elif is_regulator(books, pool, by):
            _require(not operation.address, "only the keeper has an address")
            pool = replace(pool, keys=_next_keys(old, new, (old.keeper_key, old.keeper_box_key)), regulator=by)
        else:
            raise Refused(Reason.NOT_PERMITTED, "only the pool's keeper and regulator have keys")
        _require_proved(operation.key)
        put_pool(books, asset, pool)


class ClosePoolRule:
    """Winds a pool down.

    who may     the issuer, the asset's depository or the pool's regulator, each alone
    signed by   by
    needs       an open pool
    changes     the pool takes no entries or transfers; keeper and regulator may withdraw notes for their owners; it
                closes once its last unit has left
    refuses     unknown_pool, not_permitted, pool_closed
    """

    def must_sign(self, books: Books, operation: ClosePool) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: ClosePool, block: BlockContext) -> None:
        asset, by = operation.asset, operation.by
        pool = require_pool(books, asset)
        permissions.require(books, block, by, operation.code, asset=asset)
        issuer = require_asset(books, asset).issuer
        if by not in (issuer, keeper_of(books, asset)) and not is_regulator(books, pool, by):
            raise Refused(Reason.NOT_PERMITTED, "only issuer, keeper and regulator close a pool")
        if pool.status is not PoolStatus.OPEN:
            raise Refused(Reason.POOL_CLOSED)
        store_pool(books, block, asset, replace(pool, status=PoolStatus.CLOSING))


def clear_pool(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: deletes the next notes of an emptied pool, which are all zero, and then closes it."""
    asset = reference[16:]
    pool = require_pool(books, asset)
    if not is_emptied(pool):  # It has been reopened.
        return 1
    page = list(islice(books.rows(NoteRow, NoteRow.prefix(asset)), CLEARED_AT_ONCE))
    for key, _ in page:
        books.put(NoteRow, key, None)
    if len(page) < pool.notes:
        seized = core.ristretto_sum(b"".join([pool.seized, *[row.commitment for _, row in page]]))
        pool = replace(pool, notes=pool.notes - len(page), seized=seized)
    else:
        pool = replace(pool, notes=0, offset=ZERO, seized=ZERO, status=PoolStatus.CLOSED)
    store_pool(books, block, asset, pool)
    return 1 + len(page) // _NOTES_PER_COST
