"""Writes the files of small applications."""

import sys

import pytest

needs_foundable_python = pytest.mark.skipif(
    (3, 12) <= sys.version_info < (3, 14), reason="the limit on recursion in C differs, so founding is refused"
)

HEAD = """
import contextlib, decimal, functools, json, re
from p2pledger.application import Account, Application, Context, Reject, query, scheduled, transaction
"""


def write(path, body):
    path.write_text(f"{HEAD}{body}\n# {path}\n")
    return f"{path}:App"


CACHED = """
@functools.cache
def price(number):
    return 100 if number == 0 else price(number - 1) * 101 // 100

class App(Application):
    @transaction
    def buy(self, ctx: Context, number: int) -> None:
        ctx.store["price", number] = price(number)

    @query
    def quote(self, ctx: Context, number: int) -> int:
        return price(number)
"""
