"""What the operations and tasks of rules versions 1 to 5 declare is part of those rules, and never changes.

The values were read from release 0.3.0. ``test_released_schemas.py`` pins the schemas.
"""

import hashlib
import json

from p2pledger.market.catalogue import CATALOGUE
from p2pledger.market.conditions.rulebook import ARTICLES
from p2pledger.primitives.chain.transactions import OPERATIONS
from p2pledger.primitives.chain.work import cost_tables
from p2pledger.primitives.schema.schemas import operation_name

RELEASED = {code: kind for code, kind in OPERATIONS.items() if kind.exists_in(5)}
LAST_TASK = 125
RUN_IN_STOP = """
    7 8 9 10 11 13 14 15 18 20 21 22 25 26 27 28 29 32 35 36 38 39 42 43 44 45 46 47 48 59 70 80 81 83 86 91 93 111
    163 166 168 174 175 182 213 214 215 226 227 228 229 230 238 247 248 249 253
"""
WIND_DOWN = """
    3 5 8 11 26 29 44 45 46 47 48 53 54 55 56 59 66 68 69 73 74 75 81 83 84 85 86 87 89 90 91 92 93 94 98 99 100 102
    106 107 108 111 112 113 115 117 120 124 125 126 128 129 132 133 134 162 163 166 167 168 174 175 182 183 184 185
    186 187 194 195 197 203 205 213 214 215 219 220 221 222 226 235 237 238 239 246 252
"""
TASKS_IN_STOP = """
    CLOSE_VOTE COUNT_VOTERS DRAFT_EXPIRY FLAG_ASSETS FORGET_REFUSAL FORGET_STAKE GUARDIANS INDEX_ROWS ORDER_EXPIRY
    PROPOSAL RECOVERY SEIZE_SHARES SPREAD_FREEZE SUM_BUCKETS
"""


def digest(value):
    return hashlib.sha256(json.dumps(value).encode()).hexdigest()[:16]


def test_a_stop_leaves_the_same_operations_and_tasks_open():
    assert {code for code, kind in RELEASED.items() if kind.runs_in_stop} == set(map(int, RUN_IN_STOP.split()))
    assert {kind.name for kind in CATALOGUE.open_tasks if kind <= LAST_TASK} == set(TASKS_IN_STOP.split())


def test_an_expelled_member_may_sign_the_same_operations():
    assert {code for code, kind in RELEASED.items() if kind.winds_down} == set(map(int, WIND_DOWN.split()))


def test_the_articles_and_their_order_are_unchanged():
    """The table in docs/reference/protocol/instruments.md shows what differs."""
    names = set(map(operation_name, RELEASED.values()))
    articles = [
        (each.name, [name for name in each.operations if name in names], each.roles, each.keeper, each.fixed)
        for each in ARTICLES
        if each.exists_in(5)
    ]
    assert digest(articles) == "7e362e435eef25d8"


def test_the_charges_of_each_version_are_unchanged():
    charges = [[cost_tables(version)[8 * code :][:8].hex() for code in sorted(RELEASED)] for version in range(1, 6)]
    assert digest(charges) == "ceac1c0d050dc013"
