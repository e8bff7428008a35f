"""Writes the files of small applications."""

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

FERRY = """
from typing import TYPE_CHECKING

{own_imports}
from p2pledger.application import Application, Context, query, transaction

from . import rates

if TYPE_CHECKING:
    from . import website

class Ferry(Application):
    @transaction
    def board(self, ctx: Context, cars: int) -> int:
        from .late import SURCHARGE

        ctx.store["cars"] = ctx.store.get("cars", 0) + cars
        return checked(cars) * rates.PER_CAR + SURCHARGE + ferry.fares.peak.EXTRA

    @query
    def cars(self, ctx: Context) -> int:
        return ctx.store.get("cars", 0)
"""


def write_package(folder, per_car):
    """Write a package with every kind of import. A call of ``board`` returns ``cars * per_car + 1``."""
    files = {
        "ferry/__init__.py": "from ferry.desk import Ferry\n",
        "ferry/desk.py": FERRY.format(own_imports="import ferry.fares.peak\nfrom rounding import checked"),
        "ferry/rates.py": f"PER_CAR = {per_car}\n",
        "ferry/late.py": "SURCHARGE = 1\n",
        "ferry/fares/peak.py": "EXTRA = 0\n",
        "ferry/website.py": "import some_framework\n",
        "rounding.py": "def checked(number):\n    if number < 0:\n        raise ValueError\n    return number\n",
    }
    for path, source in files.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_text(source)
    return f"{folder}/ferry:Ferry"
