"""Proof of stake by coin-age: older stake is more likely to win a block, and winning resets its age.

S. King, S. Nadal, "PPCoin: Peer-to-Peer Crypto-Currency with Proof-of-Stake", 2012. Each stake is a row with an amount
and the height since which it waits. Its *coin-age* at height h is the amount times the heights that it has waited, of
which at most ``coin_age_cap`` count, which limits the gain from hoarding. In every slot each stake has one draw:

    kernel = H("p2pl.kn1" || modifier || stake id || slot)        wins if kernel <= base_target * coin-age, as integers

One draw a slot, and nothing in it that the producer chooses: the modifier was fixed ``modifier_depth`` blocks earlier,

    modifier_h = H("p2pl.md1" || modifier_(h-1) || kernel_h)       the block at height h draws with modifier_(h - depth)

(modifier_0 where h - depth is negative). Whoever wins may only build or not build, which moves later modifiers by at
most one bit for each block that it forgoes. The block that is built consumes the coin-age: ``since_height`` becomes its
height. A transaction that touches a security, a lock or a pledge never touches a stake, so trading costs no age.

Amounts have 64 bits and the cap 63, so coin-age has at most 127; the product with the target is cut at 2^256 - 1.

The base target is adjusted with every block (``lwma.py``) so that on average one of ``SLOTS_PER_BLOCK`` slots is won:
were it every slot, two stakes would often win the same one. base_target = 2^256 div D - 1 for the difficulty D, which
starts at ``SLOTS_PER_BLOCK`` times all stake of the genesis: at height 1 each stake has waited one height.

That adjustment is too slow to follow large withdrawals, so from rules version 5 on two events lower the difficulty at
once. Withdrawn coin-age counts twice, because the remaining stakes win more often and so stay younger: the coin-age of
n equal stakes grows as n^2. It counts up to twice the mean age, since an idle stake's age is no part of the difficulty.
A block that took more than ``MAX_SLOWDOWN`` times its planned time lowers it in proportion, but only while stake is
leaving: after a mere outage, that would help an isolated minority to finalise. Every stake has an age of at least 1, so
neither goes below the difficulty at which all stake, at that age, makes blocks ``MAX_SLOWDOWN`` times too slowly.

ENGINE row 1 = ``[1, [[slot, difficulty (32)], ...]]``, as under pow; difficulties are big-endian numbers, at most
2^256 - 1. ENGINE row 2 = ``[1, [stake_modifier (32), ...]]``: the last ``modifier_depth``, oldest first.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books, Readable, read_row
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.elections.lwma import next_difficulty
from p2pledger.engine.ledger.elections.stake_total import MAX_SLOWDOWN, advance_total, stake_total
from p2pledger.engine.ledger.tables import Stake, Staked, Table, engine_key
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import SLOTS_PER_BLOCK, Parameters
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.hashing import KERNEL_TAG, MODIFIER_TAG, tagged_hash

_MAX_SLOTS: Final = MAX_SLOWDOWN * SLOTS_PER_BLOCK
_WINDOW_KEY: Final = engine_key(1)
_MODIFIERS_KEY: Final = engine_key(2)
_U256_MAX: Final = (1 << 256) - 1
_PAGE_ROWS: Final = 1_000
type _Window = tuple[tuple[int, int], ...]


def kernel_hash(modifier: bytes, stake_id: bytes, slot: int) -> bytes:
    """Return a stake's lottery draw for a slot, as a hash of 32 bytes."""
    return tagged_hash(KERNEL_TAG, modifier + stake_id + slot.to_bytes(8, "big"))


def coin_age(stake: Stake, height: int, cap: int) -> int:
    """Return the stake's coin-age in the block at ``height``: at most 127 bits."""
    return stake.amount * min(max(0, height - stake.since_height), cap)


def base_target(state: Readable, parameters: Parameters) -> int:
    """Return the next block's target per unit of coin-age: the greatest draw that wins with a coin-age of 1."""
    size = parameters.difficulty_window
    return (1 << 256) // _difficulty(_read_window(state, size), size) - 1


def stake_modifier(state: Readable) -> bytes:
    """Return the stake modifier, which seeds the lottery draws for the next block."""
    return _read_modifiers(state)[0]


def stake_of(state: Readable, stake_id: bytes) -> Stake | None:
    row = state.get(Table.STAKES, stake_id)
    return None if row is None else Stake.decode(row)


def stakes_of(state: Readable, key: bytes) -> tuple[tuple[bytes, Stake], ...]:
    """Return (identifier, stake) for each stake on a key, ordered by identifier. This scans the table STAKES."""
    row = state.get(Table.STAKED, key)
    wanted = 0 if row is None else Staked.decode(row).rows
    found: list[tuple[bytes, Stake]] = []
    after: bytes | None = None
    while len(found) < wanted:
        page = state.scan(Table.STAKES, after=after, limit=_PAGE_ROWS)
        assert page, "the state is broken: STAKED counts stakes that are not there"
        found += [(identifier, stake) for identifier, data in page if (stake := Stake.decode(data)).key == key]
        after = page[-1][0]
    return tuple(found)


def write_genesis_rows(branch: core.Branch, genesis: Genesis) -> None:
    difficulty = SLOTS_PER_BLOCK * sum(stake.amount for stake in genesis.stakes)
    branch.put(Table.ENGINE, _WINDOW_KEY, encode((1, ((0, difficulty.to_bytes(32, "big")),))))
    branch.put(Table.ENGINE, _MODIFIERS_KEY, encode((1, (tagged_hash(MODIFIER_TAG, genesis.hash),))))


def open_block(branch: core.Branch, header: Header, spec: Chainspec) -> None:
    """Update the rows for a block.

    Raises PeerFault ``unknown_stake`` or ``wrong_proposer`` unless its proof names a stake of the proposer's key.
    """
    parameters, stake_id = spec.parameters, header.proof
    row = branch.get(Table.STAKES, stake_id) if len(stake_id) == 32 else None
    if row is None:
        raise PeerFault(f"block {header.height} is produced with a stake that does not exist", code="unknown_stake")
    stake = Stake.decode(row)
    if stake.key != header.proposer:
        raise PeerFault(
            f"block {header.height} is produced with a stake that does not belong to its producer",
            code="wrong_proposer",
        )
    size = parameters.difficulty_window
    branch.put(Table.ENGINE, _WINDOW_KEY, _encode_window(_extend_window(_read_window(branch, size), header.view, size)))
    modifiers = _read_modifiers(branch)
    newest = tagged_hash(MODIFIER_TAG, modifiers[-1] + kernel_hash(modifiers[0], stake_id, header.view))
    branch.put(Table.ENGINE, _MODIFIERS_KEY, encode((1, (*modifiers, newest)[-parameters.modifier_depth :])))
    since_height = stake.since_height if spec.faults.keep_coin_age else header.height
    again = Stake(stake.account, stake.amount, since_height, stake.key)
    branch.put(Table.STAKES, stake_id, again.encode())
    if Gate.LAST_STAKE_STAYS.applies(header.protocol_version):
        advance_total(branch, size, header.proposer)


def _difficulty(window: _Window, size: int) -> int:
    return min(_U256_MAX, next_difficulty(window, SLOTS_PER_BLOCK, size))


def _extend_window(window: _Window, slot: int, size: int) -> _Window:
    return (*window, (slot, _difficulty(window, size)))[-size - 1 :]


def _read_window(state: Readable, size: int) -> _Window:
    """Return the newest blocks' slots and difficulties, scaled down if the last one was late or withdrew coin-age."""
    (entries,) = read_row(state, Table.ENGINE, _WINDOW_KEY, 1)
    window, total = _decode_window(entries), stake_total(Books(state))
    if total is None or not total.is_complete:
        return window
    is_leaving = MAX_SLOWDOWN * (total.average - total.amount) > total.amount
    slots = max(_MAX_SLOTS, window[-1][0] - window[-2][0]) if is_leaving else _MAX_SLOTS
    if slots == _MAX_SLOTS and not total.withdrawn:
        return window
    before = _difficulty(window, size)
    at_twice_the_mean_age = 2 * before * total.withdrawn_amount // (total.amount + total.withdrawn_amount)
    lost = min(SLOTS_PER_BLOCK * total.withdrawn_coin_age, at_twice_the_mean_age)
    lowered = (before - 2 * lost) * _MAX_SLOTS // slots
    after = max(lowered, min(before, _MAX_SLOTS * total.amount))
    return tuple((slot, difficulty * after // before) for slot, difficulty in window)


def _decode_window(entries: Iterable[tuple[int, bytes]]) -> _Window:
    return tuple((slot, int.from_bytes(difficulty, "big")) for slot, difficulty in entries)


def _encode_window(window: _Window) -> bytes:
    return encode((1, [(slot, difficulty.to_bytes(32, "big")) for slot, difficulty in window]))


def _read_modifiers(state: Readable) -> tuple[bytes, ...]:
    (modifiers,) = read_row(state, Table.ENGINE, _MODIFIERS_KEY, 1)
    return tuple(modifiers)
