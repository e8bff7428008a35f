"""Documentation generated from the code: the command and Python references, and tables in other pages.

A table stands between `<!-- table NAME -->` and `<!-- end of table -->`; `TABLES` and `DESCRIBED` give its source.

`pytest tests/test_reference_pages.py --rewrite` writes them anew.
"""

from __future__ import annotations

import ast
import inspect
import re
import textwrap
from collections.abc import Iterator, Mapping
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest
import typer

import p2pledger
from p2pledger._moved import present_path
from p2pledger.cli.app import app
from p2pledger.cli.layout import entries_below, former_spellings
from p2pledger.cli.output import ExitCode
from p2pledger.cli.tree import Group
from p2pledger.client.access import directory, institution
from p2pledger.engine.directory import config
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.rpc import health
from p2pledger.market.features.settlement.reasons import MEANINGS as MEANINGS_OF_CODES
from p2pledger.market.reading import readers
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.notation.operations import NAMES
from p2pledger.primitives.schema.forms import Operation, operation_name
from tests.golden import check_golden
from tests.protocol_tables import DESCRIBED, GENERATED, UNDESCRIBED
from tests.released import surface
from tests.test_documentation_links import anchor_of

DOCS = Path(__file__).resolve().parent.parent / "docs"

PUBLIC_MODULES: tuple[str, ...] = (
    "p2pledger.client.api.program_results",
    "p2pledger.gossip",
    "p2pledger.lab.bench.tune",
    "p2pledger.lab.load.workload",
    "p2pledger.oversight.data.follow",
    "p2pledger.replication",
    "p2pledger.services.importing",
    "p2pledger.services.ocf",
    "p2pledger.oversight.pfmi",
    "p2pledger.validation",
)
"""The public modules added after e67925b. To publish one, give it ``__all__`` and list it here; that is permanent."""

OPERATION_COMMANDS = {path: entry for path, entry in entries_below() if entry.operation}

COMMANDS = """\
# Commands

*Generated from the commands' help by `pytest tests/test_reference_pages.py --rewrite`. Do not edit it.*

Data go to stdout and messages to stderr. `--json` prints one object, whose `schema` field names its format.
`NO_COLOR` and pipes are respected. `--help` shows the same text as this page. A command that links to
[Operations](operations.md) takes the fields of its operation as options. `--allow-stale` may follow any command.
`p2pledger --install-completion` sets up completion for your shell; `--show-completion` prints the script.

A final transaction may not have its whole effect yet, as when only one side has cancelled a trade. The command then
prints `waits for ...`, and has the same phrases in the JSON field `waits_for`. Its exit code is still 0.

Wherever an identifier is expected, a unique prefix will do: 4 hexadecimal digits or more, 8 for a node's key and 12 for
an account. An instruction or contract also has its reference, a proposal its number and a block its height.
Ambiguous text is refused with a list of the candidates. Blocks, retired records and transactions older than the replay
window need a node with an index.
In a closed network a prefix finds only records that you may read; a transaction, and another party's
account or offer, need 16 digits. Digests that you sign, such as `--legs` of `instruction affirm`, need all digits.

Every list takes `--csv`: all pages in UTF-8, with whole identifiers, plain decimal numbers and ISO 8601 dates. Text
that a spreadsheet would execute as a formula gets a leading apostrophe. Totals and notes go to stderr.

| exit code | meaning |
|---|---|
"""

PYTHON = """\
# Python

*Generated from docstrings by `pytest tests/test_reference_pages.py --rewrite`. Do not edit it.*

The library takes names, strings and decimal numbers. This program starts a local market, settles a trade and prints
the holdings of both sides:

<!-- runnable -->
```python
from p2pledger import sync

BOND = "CND100000017@CSDC"
with sync.Cluster(seed=7) as cluster:
    ledger = cluster.ledger("broker-1")
    ledger.trade("broker-1", "broker-2", BOND, 50, price="5012.50 CNY@ICBC").check()
    for broker in "broker-1", "broker-2":
        print(broker, ledger.holdings(broker))
```

Choose the entry point for your program:

| program | start a local market | connect to a running one | run one node |
|---|---|---|---|
| script, notebook or threads | `p2pledger.sync.Cluster` | `p2pledger.sync.connect` | `p2pledger.sync.run_node` |
| asyncio | `p2pledger.aio.Cluster` | `p2pledger.aio.connect` | `p2pledger.aio.run_node` |
| Trio | `p2pledger.Cluster` | `p2pledger.connect` | `p2pledger.run_node` |

The nodes of a local market are processes on free ports; `processes=False` runs them inside your program. They stop
when the `with` block ends or your program is killed.

## Connect to a running market

<!-- runnable -->
```console
$ p2pledger cluster up --detach --seed 7
```

<!-- runnable -->
```python
import asyncio
from p2pledger import aio


async def main() -> None:
    async with aio.connect("p2pledger-cluster", member="broker-1") as ledger:
        trade = ledger.trade("broker-1", "broker-2", "CND100000017@CSDC", 50, price="5012.50 CNY@ICBC", once="T-17")
        print((await trade).check().height, await ledger.holdings("broker-1"))
        back = await ledger.do("transfer", source="broker-2", target="broker-1", asset="CNY@ICBC", amount="12.50")
        back.check()


asyncio.run(main())
```

<!-- runnable -->
```console
$ p2pledger cluster down
```

- `once` is an idempotency key: a transaction that is submitted again under the same key executes only once.
  The keys are remembered in memory. To keep them across a restart, connect with the same `outbox`.
- `check` raises `Refused` if the ledger has refused the transaction.
- `do` takes every operation of [Operations](operations.md) by its name and fields.
- An amount is a string, an int or a Decimal in units of its asset, never a float. In `cap`, `tolerance`,
  `most_amount` and a link's `limit`, a plain integer counts smallest units and logs a warning: write `"5000.00"`.

In a notebook write `ledger = sync.connect("p2pledger-cluster")`, or `cluster = sync.Cluster(seed=7).start()`. Responses
display as tables. Both end with `close()`, or with the notebook.

## Errors

Import the exceptions from `p2pledger`, also in programs that use `aio` or `sync`. All derive from `P2PLedgerError`,
whose `code` is stable:

| exception | meaning |
|---|---|
| `InvalidInput` | the call is not valid; `BadConfiguration` and `RequestFailed` derive from it |
| `Refused`, `ProgramFailed` | the ledger has refused a transaction, or a read of a program has failed |
| `TimedOut` | no answer came in time, so the outcome is unknown |
| `NotFinalInTime` | a `TimedOut` whose transactions may still settle; also an `InvalidInput`, so catch it first |
| `CannotConnect`, `NodeRefused`, `ConnectionLost` | a session could not be opened, or has ended |
| `NodeStopped`, `NodeFailed` | a node that this program runs has failed |

## Types

The package is typed. `ledger.market` has a method for each operation, with a signature generated from its schema. So
mypy and pyright report a misspelt operation or field, a missing field, and a float for an amount:

<!-- runnable -->
```python
from p2pledger import sync

with sync.Cluster(1, seed=7) as cluster, cluster.ledger("broker-1") as ledger:
    ledger.market.transfer(source="broker-1", target="broker-2", asset="CNY@ICBC", amount="12.50").check()
```

The ledger checks the rest when the call runs: names, choices, the parts of a record such as a leg, and the fields of
`do`, `draft`, `all_of` and `each_of`. To pass fields as `**terms`, make `terms` a `TypedDict` or a `dict[str, Any]`.

## Threads, asyncio and Trio

This page describes the classes and functions for Trio. `p2pledger.sync` and `p2pledger.aio` have each of them under the
same name and with the same arguments: `connect`, `Ledger`, `Client`, `Cluster`, `LightClient`, `connect_linked`,
`LinkedLedgers`, `audit_pool` and `write_opening`. Their `LinkedClusters` stands for `linked_clusters`.

| | Trio | `aio` | `sync` |
|---|---|---|---|
| call a method | `await`, if it waits | `await` | call it |
| read a stream | `async for` | `async for` | `for` |
| close a ledger or client | `async with`, or `aclose()` | `async with`, or `aclose()` | `with`, or `close()` |

Values, errors and `allow_stale` are the same in all three. `run_trio` runs any other Trio function in the thread of a
ledger, client or cluster, and `inner` is the object that such a function takes. For example,
`ledger.run_trio(ocf.export_package, ledger.client.inner, company, "out.zip")` exports a cap table, and
`ledger.run_trio(wallet.pay, "broker-1", "12.50")` pays from an [RSCoin wallet](../market/rscoin.md).

### Closing

Closing a ledger frees its sockets, its outbox, its thread and the signer programs that it started from key files. Calls
that still run raise an error. The ledgers and clients of a cluster last until you close them or the cluster ends.
A stream of events frees its connections when it ends, is closed or is dropped.

### Losing a node

A client that loses its node moves to another one, unless it has named its node. It repeats a read there, and resubmits
the same signed bytes, so nothing executes twice.

| while no node answers | behaviour |
|---|---|
| `Ledger`, `LinkedLedgers`, `Client.transact` | wait, and raise `TimedOut` after `timeout_s`, or 60 s for a read |
| streams of events and executions, the relayer | wait until they are closed |
| reads of `Client`, `LightClient`, `audit_pool`, `write_opening` | raise `ConnectionLost`; the next call retries |

`Client.submit`, `wait_settled`, `settlements`, `follow` and a block of `at` belong to one session, and raise
`ConnectionLost` when it ends. A `Client.connect` without `places` knows only one address, and needs `reconnect`.

## Account events

A cluster with an index (`p2pledger cluster up --index`, or `Cluster(index=True)`) reports every change to an account,
from the first block on:

<!-- runnable -->
```python
from p2pledger import sync

with sync.Cluster(seed=7, index=True) as cluster:
    ledger = cluster.ledger("broker-1")
    ledger.transfer("broker-1", "broker-2", "CND100000017@CSDC", 5).check()
    for event in ledger.events("broker-2", until="now"):
        print(event.time, event.cursor, event)
```

Each event arrives once, in order. Without `until` the iterator never ends and waits for new events. Store the `cursor`
of the last event that you processed, and resume with `after=cursor`, also after a restart. The command-line
equivalent is `p2pledger account follow broker-2`.

## Multi-party signing

If other parties must sign, create a draft and send it to them as a file:

<!-- runnable -->
```python
from p2pledger import Draft, sync

with sync.Cluster(seed=7) as cluster:
    ledger, keys = cluster.ledger("broker-1"), cluster.consortium.member_keys
    draft = ledger.draft("transfer", source="broker-1", target="broker-2", asset="CNY@ICBC", amount="12.50")
    draft.sign(keys["broker-1"]).save("gift.draft")
    print(Draft.load("gift.draft").text())
    ledger.submit(Draft.load("gift.draft")).check()
```

`text` describes the signed bytes in words. `merge` combines signatures that were made separately. `p2pledger draft`
does the same, and most commands take `--draft FILE`.

## Tests

Where p2pledger is installed, pytest has the fixture `p2pledger_cluster`. One market serves the whole session, and each
test starts from its initial state:

<!-- not run: pytest runs it, in tests/test_pytest_plugin.py -->
```python
from datetime import timedelta

from p2pledger.sync import Cluster


def test_a_trade_settles_without_one_node(p2pledger_cluster: Cluster) -> None:
    ledger = p2pledger_cluster.ledger("broker-1")
    p2pledger_cluster.kill("VENUE-A")
    p2pledger_cluster.advance(timedelta(days=1))
    ledger.trade("broker-1", "broker-2", "CND100000017@CSDC", 50, price="5012.50 CNY@ICBC").check()
    assert ledger.holdings("broker-2")["CND100000017@CSDC"] == 1_000_050
```

Tests that are async connect to `p2pledger_cluster.directory`. For another market, let the fixture `p2pledger_options`
(scope `session`) return other arguments of `Cluster`.

## Several operations in one transaction

`all_of` and `draft_of` take pairs of an operation's name and its fields:

<!-- runnable -->
```python
from p2pledger import sync

with sync.Cluster(1, seed=7) as cluster:
    ledger = cluster.ledger("broker-1")
    payment = {"source": "broker-1", "asset": "CNY@ICBC", "amount": "12.50"}
    ledger.all_of([("transfer", payment | {"target": name}) for name in ("broker-2", "broker-3")]).check()

    account = ledger.names().accounts["broker-1"]
    print(ledger.client.obligations(account).statement.lines)
```

`ledger.client` is the [low-level client](#low-level-client), which has every view of the ledger.

## Many transactions

Concurrent calls of one ledger, from tasks or threads, share requests without any setting. A lone call does not wait
for others. `each_of` gives the same throughput to a plain script. Each item is a transaction of its own:

<!-- runnable -->
```python
from p2pledger import sync

with sync.Cluster(1, seed=7) as cluster:
    ledger = cluster.ledger("broker-1")
    payment = {"source": "broker-1", "target": "broker-2", "asset": "CNY@ICBC", "amount": "1.00"}
    outcomes = ledger.each_of([("transfer", payment | {"once": f"T-{number}"}) for number in range(500)])
    print(sum(outcome.ok for outcome in outcomes), "settled")
```

- All names are resolved first, and a bad item raises before anything is sent. An item cannot rely on an earlier one.
- A timeout or another error after that raises `PartlyDone`, whose `outcomes` has those that are known. If every item
  has `once`, repeat the whole call on the same ledger, or after a restart with the same `outbox`.
- A trading order is the item `("enter_trading_order", {"book": "SYMBOL@VENUE", "side": "buy", ...})`.

A call makes two round trips: one read, and the submission. The read fetches the signers' present keys, the fee, and
each name that is not in the genesis. These are never cached: a name may have passed to another party, and a transaction
that was refused for its keys or its fee can still settle later. A name that is new to the ledger object, or an
operation that refers to a record, may take further reads. Concurrent calls share all these requests.

Only an unknown or invalid value, a node's name, and calls that display
parties read the whole directory.

### Overload

When a node answers *busy*, the calls of a ledger or client wait in line. After the pause that the node names they send
64 transactions, and then more with each accepted one. Transactions that met a full block return in the same way, and
hold up no others. Votes and proposals skip the line. A call that still waits at its timeout raises `NotFinalInTime`.

Only `client.submit` passes *busy* on to the program, with `retry_after_ms`.

## Low-level client

The low-level client takes operations, keys and binary identifiers:

<!-- runnable -->
```python
import trio
from p2pledger import Cluster, Transfer, asset_id


async def main() -> None:
    async with Cluster(validators=4, seed=7) as cluster:
        client, people = await cluster.client("broker-1"), cluster.consortium
        seller, buyer = people.account("broker-1"), people.account("broker-2")
        gift = Transfer(seller, buyer, asset_id("CND100000017@CSDC"), 5)
        outcome = await client.transact([gift], seller, [people.keypair("broker-1")])
        seen = await client.positions(buyer)
        print(f"final at height {outcome.height}:", *(line.total for line in seen.statement.lines))


trio.run(main)
```

## Public API

Every name that a release has exported, from any module, stays importable under the same path. If the module has
moved, its present path is public too. A module that is added
later is internal unless this page documents it: it has no `__all__`, and any release may change or remove it.

`from p2pledger import NAME` gives each of these names:

| name | description |
|---|---|
"""

MEANINGS = {
    "OK": "done",
    "FAILED": "a check failed, or a refusal",
    "USAGE": "wrong usage",
    "CONFIGURATION": "bad configuration",
    "UNREACHABLE": "cannot connect",
    "TIMEOUT": "timed out",
    "STALE": "no node is current ([Stale answers](../integrating/stale-answers.md))",
    "INTERNAL": "internal error; `P2PLEDGER_DEBUG=1` shows the traceback",
    "INTERRUPTED": "interrupted by Ctrl-C",
}


def cell(text: str) -> str:
    return " ".join(text.split()).replace("|", "\\|")


def paragraphs(text: str) -> str:
    """Help or a docstring as Markdown. What stands indented is an example and keeps its lines."""
    shown = []
    for part in inspect.cleandoc(text).replace("\b\n", "").split("\n\n"):
        if re.search(r"^ {2,}\S", part, re.MULTILINE):
            first, _, rest = part.partition("\n")
            # "Examples: one" above further ones that stand below it.
            part = textwrap.dedent(part) if first.startswith(" ") else f"{first}\n{textwrap.dedent(rest)}"
            shown.append(f"```\n{part.removeprefix('Examples: ')}\n```")
        elif part.strip():
            shown.append(" ".join(part.split()).replace("``", "`"))
    return "\n\n".join(shown)


def commands_of(command: Any, context: Any, path: str) -> Iterator[tuple[str, Any, Any]]:
    """Every visible command below this one, with its whole name. Generated ones are on the page of operations."""
    if not hasattr(command, "list_commands"):
        yield path, command, context
        return
    if command.invoke_without_command and path != "p2pledger":
        yield path, command, context
    for name in command.visible() if isinstance(command, Group) else command.list_commands(context):
        if f"{path} {name}".removeprefix("p2pledger ") not in OPERATION_COMMANDS:
            below = command.get_command(context, name)
            inner = type(context)(below, info_name=name, parent=context)
            yield from commands_of(below, inner, f"{path} {name}")


def former_part() -> Iterator[str]:
    yield from ("## Former spellings", "")
    yield "These spellings keep working, with the same options, output and exit codes. The help does not list them."
    yield from ("", "| group | former spelling → command in the group |", "|---|---|")
    groups: dict[str, list[str]] = {}
    for former, present in former_spellings().items():
        group, _, rest = present.partition(" ")
        groups.setdefault(group, []).append(f"`{former}` → `{rest}`")
    yield from (f"| `{group}` | {', '.join(moves)} |" for group, moves in groups.items())


def command_part(path: str, command: Any, context: Any) -> Iterator[str]:
    yield f"## {path.removeprefix('p2pledger ')}"
    yield ""
    yield f"`{path} {' '.join(command.collect_usage_pieces(context))}`"
    yield ""
    yield paragraphs(command.help or "")
    yield ""
    records = [parameter.get_help_record(context) for parameter in command.get_params(context)]
    rows = [record for record in records if record and "--help" not in record[0]]
    if rows:
        yield "| option | |"
        yield "|---|---|"
        for name, text in rows:
            # Defaults that follow from the machine or the terminal would differ from one to the next.
            yield f"| `{cell(name)}` | {cell(text)} |"
        yield ""


def commands_page() -> str:
    root = typer.main.get_command(app)
    context = root.make_context("p2pledger", [], resilient_parsing=True)
    found = list(commands_of(root, context, "p2pledger"))
    codes = {name: value for name, value in vars(ExitCode).items() if name.isupper()}
    lines = [COMMANDS + "\n".join(f"| {code} | {MEANINGS[name]} |" for name, code in codes.items()), ""]
    lines += ["| command | |", "|---|---|"]
    rows = {}
    for path, command, _ in found:
        name = path.removeprefix("p2pledger ")
        first = re.split(r"(?<=[.!])\s", " ".join((command.help or "").split()), maxsplit=1)[0]
        rows[name] = f"| [{name}](#{name.replace(' ', '-')}) | {cell(first)} |"
    for name, entry in OPERATION_COMMANDS.items():
        anchor = f"{NAMES[entry.operation].code}-{entry.operation}"
        rows[name] = f"| [{name}](operations.md#{anchor}) | {entry.summary} |"
    tops = root.visible()
    lines += [rows[name] for name in sorted(rows, key=lambda name: (tops.index(name.split()[0]), name.split()[:-1]))]
    lines.append("")
    for path, command, inner in found:
        lines += command_part(path, command, inner)
    return "\n".join([*lines, *former_part()]) + "\n"


def first_paragraph(thing: object) -> str:
    return " ".join((inspect.getdoc(thing) or "").split("\n\n")[0].split()).replace("``", "`")


def methods(kind: type) -> Iterator[tuple[str, Any]]:
    for name in vars(kind) if issubclass(kind, bytes) else dir(kind):
        getattr(kind, name, None)  # A feature's method is loaded by its first use.
        member = inspect.getattr_static(kind, name)
        is_member = isinstance(member, (property, classmethod, staticmethod)) or inspect.isfunction(member)
        if is_member and not name.startswith("_") and inspect.getdoc(member):
            yield name, member


def thing_part(name: str, thing: Any) -> Iterator[str]:
    yield f"## {name}"
    yield ""
    if inspect.ismodule(thing):
        yield paragraphs(thing.__doc__ or "")
        yield ""
        return
    yield f"`{name}{parameters(thing)}`"
    yield ""
    yield paragraphs(inspect.getdoc(thing) or "")
    yield ""
    if inspect.isclass(thing) and issubclass(thing, Operation):
        operation = operation_name(thing)
        yield f"Fields, and what it refuses: [{operation}](operations.md#{thing.code}-{operation})."
        yield ""
        return
    if not inspect.isclass(thing):
        return
    rows = [(each, member) for each, member in methods(thing)]
    if rows:
        yield "| member | |"
        yield "|---|---|"
        for each, member in rows:
            function = getattr(member, "__func__", member)
            shown = each if isinstance(member, property) else each + parameters(function)
            yield f"| `{cell(shown)}` | {cell(first_paragraph(member))} |"
        yield ""


def parameters(function: Any) -> str:
    """The names of the parameters, without types: those are in the source and in every editor."""
    if inspect.isclass(function) and issubclass(function, bytes):  # The built-in constructor has no signature.
        return "(data)"
    found = list(inspect.signature(function).parameters.values())
    if found and found[0].name in ("self", "cls"):
        found = found[1:]
    shown = []
    for one in found:
        if one.kind is one.KEYWORD_ONLY and "*" not in shown and not any(each.startswith("*") for each in shown):
            shown.append("*")
        star = {one.VAR_POSITIONAL: "*", one.VAR_KEYWORD: "**"}.get(one.kind, "")
        plain = one.default is None or isinstance(one.default, (bool, int, float, str))
        default = "" if one.default is one.empty else f"={one.default!r}" if plain else "=..."
        shown.append(star + one.name + default)
    return f"({', '.join(shown)})"


def module_part(module: ModuleType) -> Iterator[str]:
    """A public module and each name that it exports."""
    yield from thing_part(module.__name__, module)
    for name in module.__all__:
        thing, path = getattr(module, name), f"{module.__name__}.{name}"
        yield from thing_part(path, thing) if callable(thing) else (f"## {path}", "", f"`{thing!r}`", "")


def python_page() -> str:
    names = [name for name in p2pledger.__all__ if name != "__version__"]
    things = {name: getattr(p2pledger, name) for name in names}
    lines = [PYTHON + "\n".join(f"| [{n}](#{n.lower()}) | {cell(first_paragraph(t))} |" for n, t in things.items()), ""]
    for name, thing in things.items():
        lines += thing_part(name, thing)
    for module in PUBLIC_MODULES:
        lines += module_part(import_module(module))
    return "\n".join(lines).rstrip() + "\n"


def test_the_page_of_commands_is_what_their_help_says(rewrite: bool, monkeypatch: Any) -> None:
    monkeypatch.delenv("P2PLEDGER_DIRECTORY", raising=False)
    check_golden(DOCS / "reference/commands.md", commands_page(), rewrite=rewrite)


def test_the_page_of_python_is_what_the_docstrings_say(rewrite: bool) -> None:
    check_golden(DOCS / "reference/python.md", python_page(), rewrite=rewrite)


def test_a_new_module_is_internal_unless_the_reference_documents_it() -> None:
    unreleased = set(PUBLIC_MODULES) - set(map(present_path, surface.RELEASED_MODULES))
    assert set(surface.added_exports()) == unreleased, "remove its __all__, or add it to PUBLIC_MODULES"


def test_a_public_module_is_documented_with_all_its_names() -> None:
    module = import_module("p2pledger.primitives.hashing")
    headings = [line for line in module_part(module) if line.startswith("## ")]
    assert headings == [f"## {module.__name__}", *(f"## {module.__name__}.{name}" for name in module.__all__)]


def fields_table(kind: type) -> Iterator[str]:
    """The fields of a dataclass, with the sentence that stands below each in its source."""
    (body,) = (
        node for node in ast.parse(textwrap.dedent(inspect.getsource(kind))).body if isinstance(node, ast.ClassDef)
    )
    yield "| name | default | |"
    yield "|---|---|---|"
    for node, below in zip(body.body, [*body.body[1:], None], strict=True):
        # The directory is where config.json lies, and not in it.
        if isinstance(node, ast.AnnAssign) and isinstance(node.target, ast.Name) and node.target.id != "directory":
            said = below.value.value if isinstance(below, ast.Expr) and isinstance(below.value, ast.Constant) else ""
            default = "" if node.value is None else f"`{ast.unparse(node.value)}`"
            yield f"| `{node.target.id}` | {default} | {cell(str(said)).replace('``', '`')} |"


def files_table(module: Any) -> Iterator[str]:
    """What the docstring of a module says of the files in a directory."""
    yield "| file | |"
    yield "|---|---|"
    for line in inspect.cleandoc(module.__doc__ or "").splitlines():
        if found := re.fullmatch(r" *(\S.*?) {2,}(\S.*)", line):
            yield f"| `{found[1]}` | {cell(found[2])} |"


def codes_table() -> Iterator[str]:
    yield "| code | meaning |"
    yield "|---|---|"
    for code, meaning in MEANINGS_OF_CODES.items():
        yield f"| {code} | {meaning} |"


def readers_table() -> list[str]:
    """Who may read each query, view and table in a closed network."""

    def listed(told: Mapping[Any, Any], tells: readers.Tells) -> str:
        names = [item.name if isinstance(item, Table) else item for item, what in told.items() if what is tells]
        return ", ".join(f"`{name}`" for name in names)

    keyed = ", ".join(
        f"`{Table(table).name}`" for table, what in readers.TABLES.items() if isinstance(what, readers.Keyed)
    )
    lines = ["| disclosed | queries | views | tables |", "|---|---|---|---|"]
    for tells in readers.Tells:
        tables = keyed if tells is readers.Tells.OWN else listed(readers.TABLES, tells)
        lines.append(
            f"| {tells.value} | {listed(readers.QUERIES, tells)} | {listed(readers.VIEWS, tells)} | {tables} |"
        )
    return lines


def decisions_table() -> Iterator[str]:
    """The index of the decisions, from the headings of their page."""
    yield "| area | decisions |"
    yield "|---|---|"
    for area in (DOCS / "internals/decisions.md").read_text(encoding="utf-8").split("\n## ")[1:]:
        titles = re.findall(r"^### (.*)$", area, flags=re.MULTILINE)
        assert titles, "a decision has a heading of the third level, below that of its area"
        yield f"| {area.splitlines()[0]} | {', '.join(f'[{title}](#{anchor_of(title)})' for title in titles)} |"


TABLES = {
    "cluster-files": lambda: files_table(directory),
    "node-files": lambda: files_table(config),
    "institution-files": lambda: files_table(institution),
    "node-states": lambda: ["| state | |", *list(files_table(health))[1:]],
    "settings": lambda: fields_table(config.ServerConfig),
    "parameters": lambda: fields_table(Parameters),
    "status-codes": codes_table,
    "readers": readers_table,
    "decisions": decisions_table,
    **GENERATED,
}
PAGES_WITH_TABLES = sorted(
    page.relative_to(DOCS).as_posix() for page in DOCS.rglob("*.md") if "\n<!-- table " in page.read_text("utf-8")
)


@pytest.mark.parametrize("page", PAGES_WITH_TABLES)
def test_tables_in_pages_are_what_the_code_says(page: str, rewrite: bool) -> None:
    held = (DOCS / page).read_text(encoding="utf-8")

    def regenerated(found: re.Match[str]) -> str:
        start, name, rows, end = found.groups()
        return "\n".join([start, *(DESCRIBED[name](rows) if name in DESCRIBED else TABLES[name]()), end])

    pattern = r"(<!-- table (\S+) -->)\n(.*?)(<!-- end of table -->)"
    text, count = re.subn(pattern, regenerated, held, flags=re.DOTALL)
    assert count == held.count("<!-- table ")
    check_golden(DOCS / page, text, rewrite=rewrite)
    assert [line for line in text.splitlines() if UNDESCRIBED in line] == [], f"describe the new rows in {page}"


def test_every_generated_table_is_in_a_page() -> None:
    pages = "".join((DOCS / page).read_text(encoding="utf-8") for page in PAGES_WITH_TABLES)
    assert set(re.findall(r"<!-- table (\S+) -->", pages)) == {*TABLES, *DESCRIBED}
