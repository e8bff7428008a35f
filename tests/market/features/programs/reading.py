"""Reads programs in a ``World``."""

from p2pledger.market.features.programs.rows import Slot
from p2pledger.market.features.programs.running import Run
from p2pledger.market.history.report import reported_items
from p2pledger.market.overview import views
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.codec import encode
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.programs import ProgramTrace
from p2pledger.primitives.responses.views import Tasks
from tests.market.features.programs.assembly import word
from tests.market.market_world import account
from tests.market.small_market import key


def ask(world, kind, name, *arguments, reader="alice"):
    block = BlockContext(world.height, world.now_ms, world.spec, world.rules_version)
    scope = views.Reader(world.version, key(reader).public_key, reader)
    return unpack(kind, views.view(world.version, block, scope.key, name, arguments, scope))


def slot(world, program, number):
    row = world.row(Slot, Slot.key(program, word(number)))
    return 0 if row is None else int.from_bytes(row.value, "big")


def held(world, program, asset):
    return world.books.holding(asset, program).free


def runs_of(world, outcome):
    return [each.report for _, each in reported_items(outcome, world.batches) if isinstance(each, Run)]


def tasks_of(world, party):
    lines = ask(world, Tasks, "tasks", account(party), reader=party).lines
    return [(line.what, line.sentence) for line in lines if line.what.endswith("_program")]


def trace(world, operation, first=0, reader="alice"):
    return ask(world, ProgramTrace, "program_trace", encode(operation.values()), 0, first, reader=reader)
