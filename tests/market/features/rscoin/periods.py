"""The reserve, periods and redemptions of RSCoin on the ledger."""

from dataclasses import replace

from p2pledger import core
from p2pledger.market.catalogue import check_invariants
from p2pledger.market.overview import views
from p2pledger.primitives.market import rscoin
from p2pledger.primitives.market.rscoin import IssueRscoin, Note, OpenRscoinPeriod, RedeemRscoin
from p2pledger.primitives.responses.packing import unpack
from tests.market.market_world import BASE_CASH, account, founded, key, with_money

BANK, ICBC, CMBC, OWNER = account("pboc"), account("icbc"), account("cmbc"), key("alice").public_key
MINTETTES = tuple(rscoin.MintetteAddress(key(f"mintette {at}").public_key, "host", 1) for at in range(5))
CLAIM = Note(bytes(33), OWNER, 700, CMBC)


def period(number, note=CLAIM, **terms):
    root = rscoin.NoteRoot(core.merkle_root([note.encode()]), 1)
    return replace(OpenRscoinPeriod(BANK, BASE_CASH, number, MINTETTES[:4], (root,)), **terms)


def redemption(note=CLAIM):
    return RedeemRscoin(note.account, BASE_CASH, note.amount, note.id, note.owner, 0)


def issued(**parameters):
    world = with_money(founded(**parameters))
    world.refuse("no_rscoin", IssueRscoin(ICBC, BASE_CASH, 1_000, OWNER), "icbc")
    world.do(period(1), "pboc")
    world.do(IssueRscoin(ICBC, BASE_CASH, 1_000, OWNER), "icbc")
    return world


def asked(world, kind, name, *arguments, by="pboc"):
    assert check_invariants(world.version) == []
    return unpack(kind, views.view(world.version, world.place, key(by).public_key, name, arguments))
