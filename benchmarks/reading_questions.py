"""Every command and HTTP route that reads, as questions to the market of ``reading_market.py``.

The lists follow from the command tree and the routes, so a new one is included unless it is excluded here. Parameters
get the ``SAMPLES`` of their names. A question about a party is asked for an investor and for a broker, and a list that
has a filter is also asked with it.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import quote, urlencode

import typer
from reading_market import BOND, BROKERS, CALENDAR, CASH, DEPOSITORY, INVESTOR, SHARE, VENUE

from p2pledger.cli.app import app
from p2pledger.services.web.app import RESOURCES

BROKER: Final = BROKERS[0]
FIRST_DAY: Final = time.strftime("%F", time.gmtime(time.time() - 365 * 86_400))
_PARTIES: Final = ("who", "party", "member", "subject", "account", "what")
SAMPLES: Final[Mapping[str, str]] = {
    **dict.fromkeys(_PARTIES, INVESTOR),
    **dict.fromkeys(("identifier", "instruction", "text"), "T-123"),
    **dict.fromkeys(("block", "height"), "50"),
    **dict.fromkeys(("name", "reader", "owner", "publisher"), DEPOSITORY),
    "asset": SHARE,
    "money": CASH,
    "venue": VENUE,
    "calendar": CALENDAR,
    "first": FIRST_DAY,
    "query": "select currency, sum(settled_amount) from trades group by currency",
}
_FILTERS: Final = {"party": (INVESTOR, BROKER), "asset": (BOND,), "settlement": ("failing",), "first": (FIRST_DAY,)}
_SENDING_OPTIONS: Final = {"--once", "--simulate", "--timeout"}
_NOT_READING: Final = (
    *("bench", "cluster", "demo", "fix", "keys", "link", "node", "tx raw", "network genesis", "network restart"),
    *("account follow", "audit acknowledge", "confidential serve", "message dismiss", "message retry"),
    *("money rscoin close", "money rscoin collect", "money rscoin end", "money rscoin resume", "network rules upgrade"),
)
"""Commands and groups that start or change something but lack the options of sending, or that never end."""


@dataclass(frozen=True, slots=True)
class Question:
    """A command's arguments, or else a route's address. ``missing`` names a parameter that has no sample."""

    arguments: tuple[str, ...] = ()
    address: str = ""
    missing: str = ""

    def __str__(self) -> str:
        return f"GET /{self.address}" if self.address else " ".join(self.arguments)


def all_questions() -> list[Question]:
    return [*_commands(typer.main.get_command(app), ()), *_routes()]


def _variants(required: Sequence[str], optional: Sequence[str]) -> Iterator[dict[str, str]]:
    given = {name: SAMPLES[name] for name in required}
    yield given
    yield from (given | {name: BROKER} for name in required if name in _PARTIES)
    yield from (given | {name: value} for name in optional for value in _FILTERS.get(name, ()))


def _commands(command: Any, path: tuple[str, ...]) -> Iterator[Question]:
    if " ".join(path) in _NOT_READING:
        return
    if hasattr(command, "list_commands"):
        for name in command.list_commands(None):
            yield from _commands(command.get_command(None, name), (*path, name))
        return
    options = {option for each in command.params for option in each.opts}
    if "-d" not in options or options & _SENDING_OPTIONS:
        return
    flags = {each.name: each.opts[0] if each.param_type_name == "option" else "" for each in command.params}
    required = [each.name for each in command.params if each.required or each.name == "query"]
    if missing := [name for name in required if name not in SAMPLES]:
        yield Question(path, missing=missing[0])
        return
    for given in _variants(required, [name for name in flags if name not in required]):
        yield Question((*path, *(word for name, value in given.items() for word in (flags[name], value) if word)))


def _routes() -> Iterator[Question]:
    for resource in (each for each in RESOURCES if each.method == "GET"):
        required = [each.name for each in resource.form if each.name not in resource.defaults]
        if missing := [name for name in required if name not in SAMPLES]:
            yield Question(address=resource.path[1:], missing=missing[0])
            continue
        for given in _variants(required, list(resource.defaults)):
            path = resource.path[1:].format(**{name: quote(value) for name, value in given.items()})
            query = urlencode({name: value for name, value in given.items() if f"{{{name}}}" not in resource.path})
            yield Question(address=f"{path}?{query}" if query else path)


def _desk(party: str) -> list[str]:
    parts = "", "/positions", "/tasks", "/ladder", "/income", "/obligations", "/trading-orders", "/contracts"
    parts += "/penalties", "/customers?holdings=true"
    lists = "exceptions", "due", "repos", "views/customer_holdings", "views/negotiations"
    return [*(f"parties/{quote(party)}{part}" for part in parts), *(f"{each}?party={quote(party)}" for each in lists)]


EXPLORER_PAGES: Final[Mapping[str, Sequence[str]]] = {
    "overview": ("status", "blocks?limit=60", "validators/activity?limit=30", "attention", "parties?limit=200"),
    "search": ("search?text=T-123",),
    "parties": ("parties?limit=200",),
    "an investor's desk": _desk(INVESTOR),
    "a broker's desk": _desk(BROKER),
    "a broker's work": (f"views/open_trades?party={BROKER}&limit=250", f"approvals?who={BROKER}"),
    "a broker's decisions": (f"parties/{BROKER}/decisions",),
    "an investor's statement": (f"parties/{quote(INVESTOR)}/statement?first={FIRST_DAY}&limit=1000",),
    "a broker's statement": (f"parties/{BROKER}/statement?first={FIRST_DAY}&limit=1000",),
    "instructions": ("instructions",),
    "an instruction": ("instructions/T-123",),
    "exceptions": ("exceptions", "exceptions/messages"),
    "trades": ("trades?limit=50",),
    "a security's trades": (f"trades?asset={BOND}&limit=50",),
    "an instrument": [f"instruments/{SHARE}{part}" for part in ("", "/concentration", "/holders?limit=50", "/actions")],
    "reports": [f"reports/{each}only_quick=true" for each in ("fails?limit=1&", "venues?", "exposure?")],
    "an investor's exposure": (f"reports/exposure?party={quote(INVESTOR)}&only_quick=true",),
    "a block": ("blocks/50", "blocks/50/transactions", "views/settled?height=50", "blocks/50/fills"),
}
"""The requests of those pages of the explorer (``services/web/static/pages/``) that show this market's business."""
