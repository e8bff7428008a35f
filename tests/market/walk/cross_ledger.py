"""Trades across ledgers in the walks: two made-up foreign ledgers, the draws, the ways of units, and the books.

A foreign ledger has no history. Each draw builds a state with the rows to prove, and its validator signs a header.
"""

from collections import Counter
from dataclasses import replace
from hashlib import sha256

from p2pledger import core
from p2pledger.engine.ledger import proofs
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table, ValidatorsRow, validators_key
from p2pledger.market.conditions.cross_ledger import (
    Checkpoint,
    CrossTradeRow,
    ForeignSet,
    LedgerLink,
    TradeStatus,
    VoteRow,
    set_key,
)
from p2pledger.market.features.cross_ledger.packing import pack_votes
from p2pledger.market.features.governance.ledger_links import link_ledger
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.market import changes as to
from p2pledger.primitives.market import cross_ledger as operations
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.cross_ledger import CrossLeg, CrossTerms, LedgerPart, TradeVote
from p2pledger.primitives.market.governance import Propose
from tests.market.features.cross_ledger.ledgers import certified, seat
from tests.market.market_world import BOND, CASH, DAY_MS, HOUR_MS, SHARE, account

FOREIGN = {sha256(name.encode()).digest(): name for name in ("east", "west")}
_EPOCH_BLOCKS = 10**6


def _link(ledger, epoch=0):
    name = FOREIGN[ledger]
    return to.LinkLedger(name, ledger, _EPOCH_BLOCKS, (seat(name, "first"),), epoch, 40 * 86_400, 12, 6)


def with_links(version, place):
    """The walk's newest rules run under pos, which admits no new link."""
    with version.branch() as branch:
        books = Books(branch)
        for ledger in FOREIGN:
            link_ledger(books, replace(place, spec=replace(place.spec, engine="simplex")), _link(ledger))
        books.post(branch)
        return branch.commit()


def _carried(room, *changes):
    from tests.market.walk.governance import VOTERS, carried  # It imports the stage, which imports this.

    room.signs.update(VOTERS)
    return carried(room, *changes)


def linking(room):
    """Return a transaction that links both ledgers, under Simplex."""
    return _carried(room, *map(_link, FOREIGN))


def vote_of(ledger, trade):
    return TradeVote.EARMARKED if (ledger[0] + trade[0]) % 4 else TradeVote.REFUSED


def _certify(room, ledger, rows, *, is_newest=False, **changes):
    """Return a state of these rows, with its headers and certificate."""
    with core.empty_state(dict(KEY_WIDTHS)).branch() as branch:
        for (table, key), row in rows.items():
            branch.put(table, key, row.encode())
        version = branch.commit()
    link, members, epoch, height = room.books.row(LedgerLink, LedgerLink.key(ledger)), _link(ledger).validators, 0, 0
    if link is not None:
        epoch, height = link.epoch if is_newest else link.min_epoch, link.height
        members = room.books.row(ForeignSet, set_key(ledger, max(x for x in link.set_epochs if x <= epoch))).members
    height = changes.pop("height", max(height, epoch * _EPOCH_BLOCKS) + 1 + room.dice.below(40))
    time_ms = changes.pop("time_ms", room.now_ms)
    return version, *certified(ledger, version, Validators(epoch, members), height, time_ms, **changes)


def votes(room, ledger, trades, checkpoint_ms=0, **changes):
    rows = {VoteRow.key(trade): VoteRow(vote_of(ledger, trade)) for trade in trades}
    if checkpoint_ms:
        rows[Checkpoint.key(room.stage.spec.genesis_hash)] = Checkpoint(checkpoint_ms)
    version, *final = _certify(room, ledger, {(Table.LEDGER_LINKS, key): row for key, row in rows.items()}, **changes)
    return pack_votes(ledger, *final, [proofs.prove(version, Table.LEDGER_LINKS, key) for key in rows])


def _terms(room, ledger, **changes):
    legs = []
    for _ in range(room.pick((1, 1, 1, 2, 3))):
        asset, holder, free = room.holding((BOND, SHARE, CASH) if room.one_in(2) else ())
        legs.append(CrossLeg(holder, room.other(holder), asset, room.amount(free // 4)))
    others = FOREIGN if room.one_in(4) else (ledger,)
    own = LedgerPart(room.stage.spec.genesis_hash, tuple(legs), room.pick(("", "", "", "A")), (), room.now_ms)
    parts = own, *(LedgerPart(each, own.legs) for each in others)
    deadline_ms = room.now_ms + room.pick((5_000, HOUR_MS, DAY_MS, 3 * DAY_MS))
    return replace(CrossTerms(room.salt(), deadline_ms, parts), **changes)


def _earmark(room, ledger, **changes):
    return _terms(room, ledger, **changes).earmark(room.stage.spec.genesis_hash)


def _awaiting(room, ledger):
    return [row.id for _, row in room.books.rows(CrossTradeRow) if ledger in row.awaited]


def draw(room, kind):
    ledger = room.pick(list(FOREIGN))
    link, awaiting = room.books.row(LedgerLink, LedgerLink.key(ledger)), _awaiting(room, ledger)
    state = link.state_at(room.now_ms) if link else "live"
    if state != "live" and not room.one_in(4):
        if state == "closed" and awaiting:
            return _carried(room, to.ForceVotes(ledger, room.pick(list(TradeVote)[1:]), tuple(awaiting)))
        closes = state != "closed" and awaiting and room.one_in(2)
        return _carried(room, to.UnlinkLedger(ledger) if closes else _link(ledger, link.epoch + 1))
    drawn = _DRAWS[kind](room, ledger, awaiting)
    return [*drawn[:-1], room.spoilt(drawn[-1])] if room.one_in(12) else drawn


def _draw_earmark(room, ledger, awaiting):
    made = _earmark(room, ledger)
    return [made, votes(room, ledger, [made.id])] if room.one_in(4) else [made]


def _draw_refusal(room, ledger, awaiting):
    terms, own = _terms(room, ledger), room.stage.spec.genesis_hash
    if room.one_in(3):
        late = replace(terms, deadline_ms=room.now_ms - room.pick((-HOUR_MS, 2_000, DAY_MS)))
        return [operations.RefuseTrade(room.person(), late.deadline_ms, late.digests)]
    refusal = terms.refusal(own, terms.parts[0].legs[0].receiver)
    return room.pick(([refusal], [refusal], [refusal, terms.earmark(own)], [terms.earmark(own), refusal]))


def _draw_votes(room, ledger, awaiting):
    if not awaiting or room.one_in(4):
        return [*_draw_earmark(room, ledger, awaiting)[:1], votes(room, ledger, [], room.now_ms - DAY_MS)]
    return [votes(room, ledger, [each for each in awaiting if not room.one_in(3)])]


def _draw_validators(room, ledger, awaiting):
    link = room.books.row(LedgerLink, LedgerLink.key(ledger))
    key = validators_key(link.epoch + 1 if link else 2)
    rows = {(Table.VALIDATORS, key): ValidatorsRow((seat(FOREIGN[ledger], room.pick(("first", "second"))),))}
    version, *final = _certify(room, ledger, rows if room.one_in(2) else {}, is_newest=not room.one_in(6))
    return [operations.RelayValidators(ledger, proofs.prove(version, Table.VALIDATORS, key), *final)]


def _fork(room, ledger, is_fork):
    link = room.books.row(LedgerLink, LedgerLink.key(ledger))
    height = (link.min_epoch if link else 0) * _EPOCH_BLOCKS + 1
    one, other = (_certify(room, ledger, {}, height=height, view=view)[1:] for view in (1, 1 + is_fork))
    return [operations.ReportFork(ledger, *one, *other)]


_DRAWS = {
    operations.Earmark: _draw_earmark,
    operations.RefuseTrade: _draw_refusal,
    operations.RelayVotes: _draw_votes,
    operations.RelayValidators: _draw_validators,
    operations.ReportFork: lambda room, ledger, _: _fork(room, ledger, room.one_in(2)),
    operations.CheckpointLink: lambda room, ledger, _: [operations.CheckpointLink(ledger)],
}
_EAST = next(iter(FOREIGN))


def _large(room):
    terms = _terms(room, _EAST)
    own = LedgerPart(
        terms.parts[0].ledger, (CrossLeg(account("alice"), account("bob"), BOND, 1),) * 3, as_of_ms=room.now_ms
    )
    made = replace(terms, parts=(own, terms.parts[1])).earmark(own.ledger)
    return [made, votes(room, _EAST, [made.id])]


RARE = {
    "operation report_fork": lambda room: _fork(room, _EAST, True),
    "scheduled task finish_cross_trade": _large,
    "scheduled task forget_refusal": lambda room: [
        operations.RefuseTrade(room.person(), 1, _terms(room, _EAST).digests)
    ],
    "reason unknown_ledger": lambda room: [operations.CheckpointLink(bytes(32))],
    "reason link_not_live": lambda room: [*_fork(room, _EAST, True), _earmark(room, _EAST)],
    "reason link_full": lambda room: [_earmark(room, _EAST)],
    "reason bad_trade": lambda room: [_earmark(room, _EAST, deadline_ms=room.now_ms + 40 * DAY_MS)],
    "reason already_voted": lambda room: [_earmark(room, _EAST)] * 2,
    "reason deadline_passed": lambda room: [_earmark(room, _EAST, deadline_ms=1)],
    "reason forged_proof": lambda room: [replace(votes(room, _EAST, []), certificate=b"")],
    "reason stale_proof": lambda room: [votes(room, _EAST, [], time_ms=1)],
    "reason replayed_proof": lambda room: [votes(room, _EAST, [])] * 2,
    "reason wrong_ledger": lambda room: [votes(room, _EAST, [], network_id=bytes(8))],
    "reason unknown_epoch": lambda room: [votes(room, _EAST, [], epoch=99)],
    "reason unknown_trade": lambda room: [votes(room, _EAST, [bytes(32)])],
    "reason conflicting_proof": lambda room: [votes(room, _EAST, [], height=9, view=view) for view in (9, 10)],
    "reason no_fork": lambda room: _fork(room, _EAST, False),
}


def endings(room):
    """Yield the transactions that finish the open trades, and let their votes retire."""
    for ledger in FOREIGN:
        if (link := room.books.row(LedgerLink, LedgerLink.key(ledger))) is None:
            continue
        if link.state_at(room.now_ms) != "live":
            yield _carried(room, _link(ledger, link.epoch + 1))
        else:
            yield [votes(room, ledger, _awaiting(room, ledger), room.now_ms)]


def kept_trades(books):
    """Yield the trades that are open, or whose vote a foreign ledger may still need."""
    for _, row in books.rows(CrossTradeRow):
        links = [books.row(LedgerLink, LedgerLink.key(ledger)) for ledger in row.others]
        if row.is_open or any(link.checkpoint_ms <= row.deadline_ms for link in links):
            yield row


def reference_of(trade, leg):
    return trade[:31] + bytes((trade[31] ^ leg,))


def add_ways(ways, before, after, acts, income_passed):
    """Earmarked units leave only in the block that finishes their trade, and reach a receiver only if it settles."""
    earmarks = {act.id: act for act in acts if isinstance(act, operations.Earmark)}
    for trade, act in earmarks.items():
        for at, leg in enumerate(act.legs):
            ways.set_aside(leg.asset, leg.deliverer, Bucket.PLEDGED, leg.amount, reference_of(trade, at))
    for key, row in after.rows(CrossTradeRow):
        was = before.row(CrossTradeRow, key)
        if row.is_open or (was and not was.is_open):
            continue
        units = [(x.leg, x.asset, x.amount) for x in was.units] if was else []
        for at, asset, amount in units if was else [(at, x.asset, x.amount) for at, x in enumerate(row.legs)]:
            leg = row.legs[at]
            ways.leave(asset, leg.deliverer, Bucket.PLEDGED, amount, reference_of(row.id, at))
            if row.status is TradeStatus.SETTLED:
                ways.gains.add((asset, leg.receiver))
                income_passed(asset, amount, leg.deliverer, leg.receiver)
        for former, _ in was.former if was and row.status is TradeStatus.SETTLED else ():
            leg = row.legs[former.leg]  # The income that the units earned before a reorganisation replaced them.
            income_passed(former.asset, former.amount, leg.deliverer, leg.receiver)


class Votes:
    """Books of the votes that were relayed or forced. They decide each trade, at once and for good."""

    def __init__(self, counts: Counter[str]):
        self._counts, self._votes, self._forced, self._late = counts, {}, {}, Counter()

    def block(self, block):
        for act in block.operations:
            if isinstance(act, operations.Earmark):
                self._votes[act.id] = dict.fromkeys(part.ledger for part in act.others)
            elif isinstance(act, operations.RelayVotes):
                for each in (each for each in act.votes if each.trade in self._votes):
                    self._votes[each.trade][act.ledger] = self._votes[each.trade][act.ledger] or each.vote
            elif isinstance(act, Propose):
                for change in _changes(act):
                    for trade in change.trades if isinstance(change, to.ForceVotes) else ():
                        self._forced.setdefault((trade, change.ledger), set()).add(change.vote)
        for key, was, row in block.changed(VoteRow):
            if was and row:
                yield f"the vote on {key[1:5].hex()} has changed"
        rows = {row.id: row for _, row in block.after.rows(CrossTradeRow)}
        for trade, known in list(self._votes.items()):
            yield from self._check(block, rows[trade], known)

    def _check(self, block, row, known):
        for part, vote in zip(row.parts, row.votes, strict=True):
            if row.is_forced and vote in self._forced.get((row.id, part.ledger), ()) and not known[part.ledger]:
                known[part.ledger] = vote
        is_refused, is_agreed = TradeVote.REFUSED in known.values(), all(known.values())
        outcome = "RETURN" if is_refused else "SETTL" if is_agreed else "EARMARKED"
        if not row.status.name.startswith(outcome):
            yield f"trade {row.id.hex()[:8]} is {row.status.name}, and its votes are {list(known.values())}"
        if not row.is_open:
            self._counts[f"trades across ledgers: {row.status.name.lower()}{', forced' * row.is_forced}"] += 1
            del self._votes[row.id]
        elif outcome != "EARMARKED" and not block.has_backlog:
            self._late[row.id] += not any(block.after.asset(x.asset).flags & AssetFlag.CLOSED for x in row.units)
            if self._late[row.id] > 2:
                yield f"trade {row.id.hex()[:8]} is decided, and does not finish"


def _changes(proposal):
    encoded = (data for option in proposal.options for data in option.changes)
    return [to.decode_change(data) for data in encoded]
