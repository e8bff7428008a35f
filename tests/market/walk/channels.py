"""Channels in the walks: what is drawn."""

from p2pledger.market.features.channels.rows import ChannelRow, name_in
from p2pledger.primitives.market.channels import AppendEntry, CloseChannel, OpenChannel

_NAMES = ("store", "store", "journal", "日志", "x" * 48, "a\0")


def draw(room, kind):
    """A transaction that ends with an operation of this kind. It first opens a channel, if there is none."""
    there = [(key[1:33], name_in(key), row.writers) for key, row in room.books.rows(ChannelRow)]
    drawn = []
    if kind is OpenChannel or not there or room.one_in(8):
        owner = room.person()
        drawn.append(OpenChannel(owner, room.pick(_NAMES), _members(room, owner), _members(room, owner)))
        there = [(owner, drawn[0].channel, drawn[0].writers)]
    owner, name, writers = room.pick(there)
    if kind is AppendEntry:
        by = room.person() if room.one_in(5) else room.pick((owner, *writers))
        # A key has its day, because a repeat after the duplicate window would end the twin without retention.
        header = room.pick((b"", b"header", *[b"\xf2%d" % room.today] * 3))
        entry = AppendEntry(by, owner, name, room.salt() * room.dice.below(3), header)
        drawn += [room.transfer()] * room.one_in(2) + [entry] * (1 + room.one_in(12))
    elif kind is CloseChannel:
        drawn.append(CloseChannel(owner, name))
    if room.one_in(10):
        drawn[-1] = room.spoilt(drawn[-1])
    return drawn


def _members(room, owner):
    return tuple(sorted({room.other(owner) for _ in range(room.dice.below(4))}))
