"""RSCoin in the walks: its operations, the ways that they open, and independent books of the reserve."""

from collections import Counter
from dataclasses import replace
from functools import cache

from p2pledger import core
from p2pledger.market.features.rscoin.rows import MintetteRow, NoteEntry, RedeemedNote, Scheme
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.primitives.market import rscoin
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.rscoin import EndRscoin, ExpelMintette, IssueRscoin, OpenRscoinPeriod, RedeemRscoin
from tests.market.market_world import BASE_CASH, account, key
from tests.market.walk.obligations import may_hold, obstruct, obstructed

BANK = account("pboc")
ROWS = (MintetteRow, NoteEntry, RedeemedNote)
_OWNER = bytes(range(32))
_END = EndRscoin(BANK, BASE_CASH)
_HOLDERS = ("icbc", "cmbc", "alice", "pboc")


@cache
def _mintette(period, seat):
    return key(f"mintette {period} {seat}")


def statement_by(keypair, statement, sequence=0, period=bytes(32)):
    head = rscoin.LogHead(period, sequence, bytes(32), core.merkle_root([statement]), 1, b"")
    return rscoin.Testimony(replace(head, signature=keypair.sign(head.message)), statement, 0, ())


def _claims(period):
    """The notes that the bank of the walk puts under a period's root, whatever was issued."""
    return [
        rscoin.Note(period.to_bytes(32, "big") + bytes([at]), _OWNER, 1 + at, account(name))
        for at, name in enumerate(_HOLDERS)
    ]


def opening(room, row, cover=0, *, takes_all=False):
    period, entries, total = row.period + 1, row.included, row.total
    for at, entry in room.books.rows(NoteEntry):
        if int.from_bytes(at[33:41], "big") == entries and (takes_all or not room.one_in(8)):
            entries, total = entries + 1, total + (entry.amount if entry.is_issue else -entry.amount)
    mintettes = tuple(rscoin.MintetteAddress(_mintette(period, seat).public_key, "host", 1) for seat in range(4))
    root = rscoin.NoteRoot(core.merkle_root([note.encode() for note in _claims(period)]), len(_HOLDERS))
    return OpenRscoinPeriod(BANK, BASE_CASH, period, mintettes, (root,), entries, total + cover, cover)


def held_redemption(room):
    """Issue notes, and redeem one while nobody may receive its money."""
    issue = IssueRscoin(account("icbc"), BASE_CASH, 10, _OWNER)
    first = opening(room, Scheme(BASE_CASH, BANK))
    redemption = _redemption(first.period, _HOLDERS.index("icbc"))
    return [first, issue, *obstruct(room, redemption, BASE_CASH)]


def _redemption(period, at):
    notes = _claims(period)
    path, note = tuple(core.merkle_proof([each.encode() for each in notes], at)), notes[at]
    return RedeemRscoin(note.account, BASE_CASH, note.amount, note.id, note.owner, at, path)


def _ending(room, row):
    """Redeem the whole reserve, and end the scheme."""
    last = opening(room, row, takes_all=True)
    note = rscoin.Note(last.period.to_bytes(32, "big") + b"e", _OWNER, last.total, BANK)
    last = replace(last, roots=(rscoin.NoteRoot(core.merkle_root([note.encode()]), 1),))
    redemption = RedeemRscoin(note.account, BASE_CASH, note.amount, note.id, note.owner, 0)
    return [last, *[redemption] * bool(note.amount), _END]


def draw(room, kind, *, may_obstruct=True):
    """An operation of this kind, after the operations that it needs."""
    row = next((row for _, row in room.books.rows(Scheme)), Scheme(BASE_CASH, BANK))
    if kind is EndRscoin:
        return _ending(room, row)
    drawn = [] if row.mintettes and kind is not OpenRscoinPeriod else [opening(room, row, int(room.one_in(8)))]
    period = row.period + len(drawn)
    if kind is IssueRscoin or (kind is RedeemRscoin and not row.ends_ms):
        _, source, free = room.holding((BASE_CASH,), everybody=True)
        source = source if source in map(account, _HOLDERS) else account("icbc")
        drawn.append(IssueRscoin(source, BASE_CASH, room.amount(free // 50), _OWNER))
    if kind is RedeemRscoin:
        redemption = _redemption(period, room.pick(range(len(_HOLDERS))))
        drawn += obstructed(room, redemption, BASE_CASH) if may_obstruct else [redemption]
    if kind is ExpelMintette:
        cheat = _mintette(period, room.pick(range(4)))
        first, second = (statement_by(cheat, bytes([byte])) for byte in (0, room.pick((0, 1, 1, 1))))
        drawn.append(ExpelMintette(room.person(), BASE_CASH, cheat.public_key, first, second))
    if room.one_in(10):
        drawn[-1] = room.spoilt(drawn[-1])
    return drawn


def endings(room):
    return [_ending(room, row) for _, row in room.books.rows(Scheme) if row.mintettes]


def is_needed(books, kind, at, row):
    """A scheme that its bank could not end keeps its mintettes, and the entries that no period has included."""
    scheme = books.row(Scheme, Scheme.key(at[1:33]))
    if kind is MintetteRow:
        return bool(scheme.mintettes)
    return (int.from_bytes(at[33:41], "big") if kind is NoteEntry else row.entry) >= scheme.included


def _last_changed(kind, **changes):
    def changed(room):
        *needed, last = draw(room, kind, may_obstruct=False)
        return [*needed, replace(last, **changes)]

    return changed


RARE = {
    "reason no_rscoin": _last_changed(IssueRscoin, asset=bytes(16)),
    "reason bad_period": _last_changed(OpenRscoinPeriod, period=0),
    "reason unbacked_notes": _last_changed(OpenRscoinPeriod, total=2**60),
    "reason unproven_note": _last_changed(RedeemRscoin, index=9),
    "reason note_redeemed": lambda room: [*(drawn := draw(room, RedeemRscoin, may_obstruct=False)), drawn[-1]],
    "reason rscoin_ending": lambda room: [*(drawn := draw(room, IssueRscoin)), _END, drawn[-1]],
    "reason notes_outstanding": lambda room: [*draw(room, IssueRscoin), _END, _END],
}


def _changes(operations):
    """Yield the account and the amount of each payment into the reserve; negative out of it."""
    for each in operations:
        if isinstance(each, IssueRscoin):
            yield each.source, each.amount
        elif isinstance(each, OpenRscoinPeriod):
            yield BANK, each.cover
        elif isinstance(each, RedeemRscoin):
            yield each.account, -each.amount


def add_ways(ways, after, operations):
    for party, amount in _changes(operations):
        [scheme] = [at[1:33] for at, _ in after.rows(Scheme)]
        if amount > 0:
            ways.leave(BASE_CASH, party, Bucket.FREE, amount)
            ways.enter(BASE_CASH, BANK, Bucket.PAID_IN, amount, scheme)
        else:
            ways.leave(BASE_CASH, BANK, Bucket.PAID_IN, -amount, scheme)
            may_hold(ways, BANK, party, BASE_CASH, -amount, scheme)
        ways.gains.add((BASE_CASH, BANK if amount > 0 else party))


class Reserve:
    """The reserve as the successful operations give it. No order or other feature may change it."""

    def __init__(self, counts: Counter) -> None:
        self._counts, self._reserve, self._redeemed = counts, 0, set()

    def block(self, block) -> list[str]:
        findings, changes = [], [amount for _, amount in _changes(block.operations)]
        self._reserve += sum(changes)
        self._counts["rscoin: changes of the reserve"] += len(changes)
        for each in block.operations:
            if isinstance(each, RedeemRscoin):
                findings += [f"note {each.note.hex()} was redeemed twice"] * (each.note in self._redeemed)
                self._redeemed.add(each.note)
        for at, _ in block.after.rows(Scheme):
            held = block.after.row(Encumbrance, BASE_CASH + BANK + at[1:33])
            if (held.amount if held else 0) != self._reserve:
                findings.append(f"the reserve of the notes is {held}, and should be {self._reserve}")
        return findings
