"""Pools and notes for tests of the ledger. A note of ``name`` is signed for by the key ``note of name``."""

from copy import copy
from dataclasses import replace
from functools import cache

from p2pledger.client.confidential.notes import SignedTicket, prove_amount, read_as_viewer
from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.pools import pool_of
from p2pledger.market.features.confidential.rows import NoteRow
from p2pledger.market.overview.views import view
from p2pledger.primitives.chain.transactions import Issue, SignedTransaction
from p2pledger.primitives.market.actions import AnnounceAction, FundAction
from p2pledger.primitives.market.confidential import (
    EnterPool,
    OpenPool,
    SeizeNote,
    TransferNotes,
    WithdrawNote,
    note_id,
)
from p2pledger.primitives.responses.confidential import PoolLine
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.views import Tasks
from tests.client.confidential.cheap import cheap_leg, pool_keys, seed_of, viewing_key
from tests.market.market_world import BOND, CASH, DAY_MS, ROLES, account, founded, key

REGULATORS = account("regulator"), account("court")
NOTE_KEYS = {key(f"note of {name}").public_key: f"note of {name}" for name in ROLES}
_HOLDERS = "alice", "bob", "carol", "dave", "csdc"
_VIEWERS = [(who, version) for who in ("regulator", "keeper") for version in (1, 2)]
ALICE, BOB, CAROL, DAVE, CSDC, ISSUER = map(account, ("alice", "bob", "carol", "dave", "csdc", "issuer"))


@cache
def pool_key(who, version=1):
    return viewing_key(who, version).pool_key()


def first_keys():
    return pool_keys(viewing_key("regulator"), viewing_key("keeper"))


def opening(asset):
    return OpenPool(asset, account("regulator"), pool_key("regulator"), pool_key("keeper"))


def ticket(name):
    return SignedTicket(account(name), key(f"note of {name}").public_key, seed_of(name), viewing_key(name).box_key)


def _viewer(public):
    return next(each for each in (viewing_key(*viewer) for viewer in _VIEWERS) if each.public == public)


@cache
def _contents(note, regulator_key):
    return read_as_viewer(note, _viewer(regulator_key))


def notes_of(books, asset, owner=None):
    """The contents of a pool's notes by identifier, as the regulator reads them."""
    rows = books.rows(NoteRow, NoteRow.prefix(asset))
    found = {at[17:49]: _contents(row.note, row.keys.regulator_key) for at, row in rows}
    return {at: each for at, each in found.items() if owner is None or each.ticket.account == account(owner)}


@cache
def _leg(inputs, outputs, keys):
    return cheap_leg(dict(inputs), [(ticket(name), amount) for name, amount in outputs], keys)[0]


def leg(books, asset, inputs, *outputs):
    """A leg under the pool's keys. ``outputs`` are two pairs of a name and an amount."""
    pool = pool_of(books, asset)
    return _leg(tuple(inputs.items()), outputs, replace(pool.keys, version=1) if pool else first_keys())


def withdrawal(asset, note, contents, by=b""):
    owner = contents.ticket.account
    return WithdrawNote(by or owner, asset, note, owner, contents.ticket.salt, contents.amount, contents.blinder)


@cache
def _amount_proof(note, amount, keys):
    return prove_amount(note, amount, _viewer(keys.regulator_key), keys)


def seizure(books, asset, note, target, spared=0):
    row, contents = books.row(NoteRow, NoteRow.key(asset, note)), notes_of(books, asset)[note]
    proof = _amount_proof(row.note, contents.amount, row.keys)
    rest = (spared, contents.ticket.account, contents.ticket.salt) if spared else ()
    return SeizeNote(*REGULATORS, asset, note, contents.amount, proof, target, bytes(32), *rest)


KEEPERS = {b"CSDC": "csdc", b"CCDC": "ccdc", b"ICBC": "icbc"}


def open_pool(world, asset):
    world.do(opening(asset), KEEPERS[asset[12:]], "issuer", "regulator")


def enter(world, asset, source, *outputs):
    """Turn units of ``source`` into two notes, and return their identifiers."""
    amount = sum(amount for _, amount in outputs)
    entry = EnterPool(account(source), asset, amount, leg(world.books, asset, {}, *outputs))
    signed = world.signed(entry, KEEPERS[asset[12:]], source)
    [receipt] = world.block(signed)
    assert receipt.succeeded, receipt
    return [note_id(SignedTransaction.decode(signed).id, number) for number in (0, 1)]


def pooled(world=None):
    """Return a world in which Alice has notes of 70 and 30 bonds, and Bob of 70 and 30 in cash."""
    if world is None:
        return copy(_pooled())
    for asset, owner in ((BOND, "alice"), (CASH, "bob")):
        open_pool(world, asset)
        enter(world, asset, owner, (owner, 70), (owner, 30))
    return world


@cache
def _pooled():
    return pooled(founded())


def note_of(world, asset, amount, owner=None):
    """Return the identifier and the contents of a note of this amount."""
    return next(each for each in notes_of(world.books, asset, owner).items() if each[1].amount == amount)


def transfer(world, asset, amount, *outputs):
    return TransferNotes(asset, leg(world.books, asset, dict([note_of(world, asset, amount)]), *outputs))


def balances(world, asset):
    """Return the hidden holdings by name, after checking all invariants."""
    assert check_invariants(world.version) == []
    held = {name: sum(each.amount for each in notes_of(world.books, asset, name).values()) for name in _HOLDERS}
    return {name: amount for name, amount in held.items() if amount}


def asked(world, kind, name, *arguments, by="dave"):
    return unpack(kind, view(world.version, world.place, key(by).public_key, name, arguments))


def pool(world, asset=BOND):
    return asked(world, PoolLine, "pool", asset)


def tasks(world, name):
    return [line.what for line in asked(world, Tasks, "tasks", account(name), by=name).lines]


def announced(world, kind, amount, funds):
    """Announce a payment for each of the 2,000 bonds, with today as its record date."""
    today = world.now_ms // DAY_MS
    action = AnnounceAction(ISSUER, world.height.to_bytes(16), kind, BOND, 1, CASH, amount, today, today + 1)
    world.do([Issue(CASH, ISSUER, funds), action], "issuer", "csdc", "icbc")
    world.do(FundAction(action.id, CASH, funds), "issuer")
    return action.id
