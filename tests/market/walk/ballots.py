"""Holders' votes in the walks: what is drawn."""

from p2pledger.market.features.ballots.rows import Proxy, VoteRow, VoteStatus
from p2pledger.primitives.market.ballots import AppointProxy, CallVote, CastBallot, MajorityBase, WithdrawVote
from tests.market.market_world import BOND, BOND_ACROSS, DAY_MS, HOUR_MS, SHARE, account
from tests.market.walk.stage import opened


def draw(room, kind):
    """An operation of this kind, or first the call of a vote to act on."""
    rows = [row for _, row in room.books.rows(VoteRow)]
    wanted = VoteStatus.CALLED if kind is WithdrawVote else VoteStatus.OPEN
    fitting = [row for row in rows if row.status is wanted]
    if kind is CallVote or not rows or (not fitting and room.one_in(4)):
        drawn = [_call(room)]
    else:
        terms = room.pick(fitting if fitting and not room.one_in(10) else rows).terms
        drawn = [WithdrawVote(terms.id) if kind is WithdrawVote else _act(room, kind, terms)]
    if room.one_in(10):
        drawn[-1] = room.spoilt(drawn[-1])
    return drawn


def _call(room):
    assets = room.pick(((SHARE,), (BOND,), (BOND_ACROSS, SHARE), (SHARE, BOND)))
    day, seats = room.today + room.pick((0, 0, 0, 1)), room.pick((0, 0, 1, 2, 3))
    return CallVote(
        account("issuer"),
        room.salt(),
        "A question",
        assets,
        day,
        (day + 1) * DAY_MS + room.pick((HOUR_MS, DAY_MS, 5 * DAY_MS, 60 * DAY_MS)),
        tuple(room.pick((1, 3, 10)) for _ in assets),
        by_class=not seats and room.one_in(2),
        quorum=room.pick(("more than 0%", "at least 1/3", "more than 50%")),
        majority=room.pick(("more than 1/2", "at least 2/3")),
        majority_of=room.pick(tuple(MajorityBase)),
        candidates=("Ann", "Bo", "Cy") if seats else (),
        seats=seats,
        calendar=room.pick(("", "", "A")),
    )


def _act(room, kind, terms):
    pool, broker, person = opened("pool"), account("broker"), room.person()
    by, holder, omnibus = room.pick(
        (
            *[(person, b"", b"")] * 3,
            (person, b"", pool),
            (broker, person, pool),
            (broker, pool, b""),
            (account("issuer"), b"", b""),
        )
    )
    if kind is AppointProxy:
        return AppointProxy(by, terms.id, room.pick((b"", room.person(), room.person())), holder, omnibus)
    proxies = [(row.proxy, key[17:49]) for key, row in room.books.rows(Proxy, Proxy.prefix(terms.id[:16]))]
    if proxies and room.one_in(2):
        by, held = room.pick(proxies)
        holder, omnibus = (person, pool) if held == pool else (held, b"")
    choices = tuple(dict.fromkeys(room.pick(terms.choices) for _ in range(room.pick((0, 1, 1, 1, 2, 3)))))
    votes = tuple(room.pick((1, 40, 900, 20_000)) for _ in choices) if room.one_in(2) else ()
    return CastBallot(by, terms.id, room.pick(terms.assets), choices, votes, holder, omnibus)
