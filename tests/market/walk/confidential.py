"""Confidential pools in the walks: their operations, the ways that they open, and independent books.

Notes hold at most two units, so that a few proofs serve the whole walk.
"""

from collections import Counter
from dataclasses import replace

from p2pledger.core import GROUP_ORDER
from p2pledger.market.conditions.corporate_actions import ActionStatus, open_actions_of, require_action
from p2pledger.market.conditions.pools import Income, Pool, PoolStatus, keeper_of, pool_of
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market import confidential as pools
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.confidential import LegOperation, net_units, pool_account, pooled_asset
from p2pledger.primitives.market.instruments import SetHolderRules
from tests.market.features.confidential import notes
from tests.market.features.confidential.notes import REGULATORS, notes_of
from tests.market.market_world import BOND, CASH, account
from tests.market.walk.obligations import may_hold, obstructed

_PEOPLE = ("alice", "bob", "carol", "dave")
_FREEZE = bytes(16)


def note_keys(operation):
    """The names of the keys that sign for the notes of an operation."""
    inputs = operation.leg.inputs if isinstance(operation, LegOperation) else ()
    return [notes.NOTE_KEYS[each.key] for each in inputs if each.key in notes.NOTE_KEYS]


def _entry(room, asset):
    pool = pool_of(room.books, asset)
    drawn = [] if pool and pool.status is PoolStatus.OPEN else [notes.opening(asset)]
    outputs = (room.pick(_PEOPLE), 2), (room.pick(_PEOPLE), 1)
    leg = notes.leg(room.books, b"-" * 16 if drawn else asset, {}, *outputs)
    return [*drawn, pools.EnterPool(room.holding((asset,))[1], asset, 3, leg)]


def _payment(room, asset, kind):
    """Announce a corporate action, or fund the announced one, so that it pays the pool within days."""
    books = room.books
    for action in (require_action(books, each) for each in open_actions_of(books, asset)):
        if action.terms.kind is kind and action.status <= ActionStatus.RECORDED:
            _, payer, free = room.holding((CASH,))
            amount = max(1, min(free, action.missing))
            return [Transfer(payer, action.terms.by, CASH, amount), FundAction(action.terms.id, CASH, amount)]
    return [AnnounceAction(account("issuer"), room.salt(), kind, asset, 1, CASH, 1, room.today, room.today + 1)]


def _transfer(room, asset, note, contents):
    kept = max(contents.amount - 1, 0)
    outputs = (room.pick(_PEOPLE), kept), (room.pick(_PEOPLE), contents.amount - kept)
    return pools.TransferNotes(asset, notes.leg(room.books, asset, {note: contents}, *outputs))


def _of_note(room, kind, asset, note, contents):
    books, pool = room.books, pool_of(room.books, asset)
    match kind:
        case pools.TransferNotes:
            other = CASH if asset != CASH else BOND
            others = list(notes_of(books, other).items())
            trade = [_transfer(room, other, *room.pick(others))] if others and room.one_in(2) else []
            return [*trade, _transfer(room, asset, note, contents)]
        case pools.LeavePool:
            leg = notes.leg(books, asset, {note: contents}, ("alice", 0), ("bob", 0))
            return [pools.LeavePool(room.person(), asset, contents.amount, leg)]
        case pools.WithdrawNote:
            by = keeper_of(books, asset) if pool.status is PoolStatus.CLOSING else b""
            return [notes.withdrawal(asset, note, contents, by)]
        case pools.FreezeNotes:
            return [pools.FreezeNotes(*REGULATORS, room.salt(), asset, (note,), expires_ms=room.moment())]
        case pools.ReleaseNotes:
            freeze = pools.FreezeNotes(*REGULATORS, _FREEZE, asset, (note,))
            return [freeze, pools.ReleaseNotes(*REGULATORS, asset, freeze.id, (note,))]
        case pools.SeizeNote:
            return [notes.seizure(books, asset, note, room.person(), contents.amount // 2 * room.pick((0, 1)))]
        case pools.RedeemNotes:
            if not pool.redemption and asset == BOND and room.one_in(2):
                return _payment(room, asset, ActionKind.REDEMPTION)
            chosen = dict(sorted(notes_of(books, asset).items())[:2])
            blinder = sum(int.from_bytes(each.blinder, "little") for each in chosen.values()) % GROUP_ORDER
            amount = sum(each.amount for each in chosen.values())
            return [pools.RedeemNotes(asset, tuple(chosen), amount, blinder.to_bytes(32, "little"))]
    incomes = list(books.rows(Income))
    if not incomes:
        return _payment(room, BOND, ActionKind.INTEREST)
    at, row = room.pick(incomes)
    by = keeper_of(books, at[1:17]) if not room.one_in(4) else REGULATORS[0]
    target = pool_account(at[1:17]) if room.one_in(3) else room.person()
    payment = pools.PayPoolIncome(by, at[1:17], at[17:49], row.money, room.pick((1, row.left)), target)
    return obstructed(room, payment, row.money)


def draw(room, kind, asset=None):
    """An operation of this kind, or one that it needs."""
    asset = asset or room.pick((BOND, CASH, CASH))
    live = list(notes_of(room.books, asset).items())
    if kind is pools.OpenPool or (not pool_of(room.books, asset) and kind in (pools.ReplacePoolKey, pools.ClosePool)):
        drawn = [notes.opening(asset)]
    elif kind is pools.ReplacePoolKey:
        drawn = [pools.ReplacePoolKey(keeper_of(room.books, asset), asset, notes.pool_key("keeper", room.pick((1, 2))))]
    elif kind is pools.ClosePool:
        drawn = [pools.ClosePool(keeper_of(room.books, asset), asset)]
    elif kind is pools.EnterPool or not live:
        drawn = _entry(room, asset)
    else:
        drawn = _of_note(room, kind, asset, *room.pick(live))
    if room.one_in(10):
        drawn[-1] = room.spoilt(drawn[-1])
    return drawn


def endings(room):
    """Yield transactions that empty and close the pools."""
    books = room.books
    for at, pool in books.rows(Pool):
        asset = at[1:17]
        for note in notes_of(books, asset):
            yield [notes.seizure(books, asset, note, account("alice"))]
        if pool.status is PoolStatus.OPEN:
            yield [pools.ClosePool(keeper_of(books, asset), asset)]
    for at, row in books.rows(Income):
        yield [pools.PayPoolIncome(keeper_of(books, at[1:17]), at[1:17], at[17:49], row.money, row.left, REGULATORS[0])]


def _entry_with(**changes):
    def changed(room):
        *needed, entry = _entry(room, CASH)
        own = {name: value for name, value in changes.items() if hasattr(entry, name)}
        leg = replace(entry.leg, **{name: value for name, value in changes.items() if name not in own})
        return [*needed, replace(entry, leg=leg, **own)]

    return changed


def _after_entry(kind, **changes):
    def changed(room):
        *needed, last = draw(room, kind, CASH)
        return [*needed, replace(last, **changes) if isinstance(last, kind) else last]

    return changed


_CLOSE = pools.ClosePool(account("icbc"), CASH)
RARE = {
    "reason unknown_pool": lambda room: [_CLOSE],
    "reason pool_closed": lambda room: [notes.opening(CASH), _CLOSE, _CLOSE],
    "reason bad_pool": lambda room: [replace(notes.opening(CASH), regulator=account("alice"))],
    "reason unknown_note": _after_entry(pools.WithdrawNote, note=bytes(32)),
    "reason bad_leg": lambda room: [notes.opening(CASH), pools.TransferNotes(CASH, _entry(room, CASH)[-1].leg)],
    "reason stale_pool_key": _entry_with(keeper_key=bytes(32)),
    "reason invalid_proof": _entry_with(range_proof=bytes(736)),
    "reason unbalanced_leg": _entry_with(amount=2),
    "reason leg_expired": _entry_with(expires_ms=1),
    "reason bad_opening": _after_entry(pools.WithdrawNote, amount=9),
    "reason pool_account": lambda room: [notes.opening(CASH), Transfer(room.person(), pool_account(CASH), CASH, 1)],
    "reason asset_is_pooled": lambda room: [notes.opening(CASH), SetHolderRules(account("icbc"), CASH, most_holders=9)],
    "reason unknown_income": lambda room: [
        notes.opening(CASH),
        pools.PayPoolIncome(account("icbc"), CASH, bytes(32), CASH, 1, room.person()),
    ],
    "scheduled task clear_pool": lambda room: [notes.opening(CASH), _CLOSE],
    **{
        f"operation {name}": lambda room, kind=kind: draw(room, kind, BOND)
        for name, kind in (("redeem_notes", pools.RedeemNotes), ("pay_pool_income", pools.PayPoolIncome))
    },
}
OVER_DAYS = "operation redeem_notes", "operation pay_pool_income"


def _leaving(operation):
    """Return the units that an operation takes out of its pool (negative: puts in), and who may receive them."""
    match operation:
        case pools.EnterPool() | pools.TransferNotes() | pools.LeavePool():
            return -net_units(operation), [operation.target] if isinstance(operation, pools.LeavePool) else []
        case pools.WithdrawNote():
            return operation.amount, [operation.account]
        case pools.SeizeNote():
            return operation.amount, [operation.target, operation.account]
        case pools.RedeemNotes():
            return operation.amount, []
    return None


def add_ways(ways, after, operations):
    for each in operations:
        if isinstance(each, pools.PayPoolIncome):
            ways.leave(each.money, pool_account(each.asset), Bucket.FREE, each.amount)
            ways.gains.add((each.money, each.target))
            may_hold(ways, pool_account(each.asset), each.target, each.money, each.amount, each.action)
        elif isinstance(each, pools.EnterPool):
            ways.leave(each.asset, each.source, Bucket.FREE, each.amount)
            ways.gains.add((each.asset, pool_account(each.asset)))
        elif (leaving := _leaving(each)) and leaving[1]:
            money = pool_of(after, each.asset).money
            ways.leave(money or each.asset, pool_account(each.asset), Bucket.FREE, 2**64 if money else leaving[0])
            ways.gains |= {(money or each.asset, target) for target in leaving[1]}


class Pools:
    """The units of each pool as the successful operations give them, against the amounts that the regulator reads."""

    def __init__(self, counts: Counter) -> None:
        self._counts, self._units, self._spent = counts, Counter(), set()

    def block(self, block) -> list[str]:
        findings, touched = [], set()
        for each in block.operations:
            if leaving := _leaving(each):
                self._units[each.asset] -= leaving[0]
                touched.add(each.asset)
                spent = [one.note for one in each.leg.inputs] if isinstance(each, LegOperation) else None
                for note in spent if spent is not None else getattr(each, "notes", None) or [each.note]:
                    findings += [f"note {note.hex()} was spent twice"] * (note in self._spent)
                    self._spent.add(note)
        touched |= {pooled_asset(end or b"") for each in block.movements for end in (each.source, each.target)}
        for asset in sorted(touched - {None}):
            self._counts["confidential: pools that were added up"] += 1
            live, pool = notes_of(block.after, asset), pool_of(block.after, asset)
            read, held = sum(each.amount for each in live.values()), block.after.holding(asset, pool_account(asset))
            if not read == pool.units == self._units[asset] or held.total != (0 if pool.redemption else read):
                findings.append(f"a pool should have {self._units[asset]}: notes {read}, row {pool.units}, {held}")
            findings += [f"spent note {note.hex()} is in the state" for note in self._spent & live.keys()]
        return findings
