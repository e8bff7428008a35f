"""A program written against an earlier version runs unchanged: names, parameters, commands, flags, codes, exit codes.

Each release described itself in ``recorded/COMMIT/surface.json.xz``: names, parameters and their defaults, members of
enumerations, commands with their flags and arguments, error codes and schemas.
"""

import re
from types import ModuleType
from typing import Any

import pytest
import typer

from p2pledger.primitives.chain.activation import NEWEST_RULES
from tests.released import surface
from tests.released.history import NEWEST_RULES_OF, REPOSITORY, WITH_SURFACE, load_description

CHANGED_ON_PURPOSE = (
    # Unsafe defaults. The changelog has their upgrade steps.
    r"Genesis\(\): rules was 1 ",
    r"connect\(\): strict_once was False ",
    r"genesis draft --access: default was 'open' ",
    r"contract (agree|service) --(greatest-age|record-days|rounding): default was ",
    r"recovery set --(lock-hours|may-suspend): default was ",
    r"recovery (order|start) --keys-needed: default was 1 ",
    r"confidential claw-back --amount",
    # Internal names, which the manual does not teach.
    r"^p2pledger\.cli\.",
    r"\.web\.submitting\.delivered\(\)",
    r"\.ProposalFile\.(decree|proposal)\(\)",
    r"\.amounts\.(IN_SMALLEST_UNITS|units_or_amount|units_without_asset)\b",
)


@pytest.mark.slow
@pytest.mark.parametrize("commit", WITH_SURFACE)
def test_the_interfaces_of_a_release_are_kept(commit: str) -> None:
    record = load_description(commit, "surface")
    # These defaults mean "the newest rules version", whichever that is.
    newest = f"was {NEWEST_RULES_OF[commit]} where it is left out, and is {NEWEST_RULES}"
    moving = (f"Consortium.make(): rules {newest}", f"Sandbox(): rules {newest}", f"(): rules_version {newest}")
    found = [fault for fault in surface.faults(record) if not fault.endswith(moving)]
    # This default means "all later tables". One that a release did not have counts only while it has rows.
    found = [fault for fault in found if "securities_root(): later was" not in fault]
    # Three commands had two options --draft, and the optional one hid the required one, so that every call failed.
    found = [fault for fault in found if not fault.endswith("-draft --draft may not be left out any more")]
    # These take more than they did: any number of nodes, and lists whose repetition used to drop the earlier items.
    wider = ("cluster logs, argument 1: values was 1 and is -1", ": again was False and is True")
    # Their former defaults still apply, except with the new options --since and --from.
    wider += tuple(f"cluster logs {name}: default was 40 and is None" for name in ("--lines", "-n"))
    copying = ("tune", "bench finality", "bench capacity", "bench storage", "bench confidential", "bench two-ledgers")
    wider += tuple(f"{each} {name}: default was 4 and is None" for each in copying for name in ("--validators", "-n"))
    wider += ("report costs --validators: default was 4 and is None",)
    # They still apply to a new link. A renewal keeps the link's own limits, which it used to reset unasked.
    limits = ("--trust-period: default was '14d'", "--max-open: default was 10000", "--max-per-party: default was 1000")
    wider += tuple(f"link propose {each} and is None" for each in limits)
    found = [fault for fault in found if not fault.endswith((*wider, "tune --by: default was 'CCDC' and is ''"))]
    found = [fault for fault in found if not any(re.search(change, fault) for change in CHANGED_ON_PURPOSE)]
    assert not found, "\n" + "\n".join(found)


def test_the_next_release_promises_released_paths_and_no_internal_modules() -> None:
    public = set(surface.public_modules())
    assert public >= surface.RELEASED_MODULES
    assert {"p2pledger.cli.walk", "p2pledger.verification.walk", "p2pledger.ocf"} <= public
    assert "p2pledger.engine.network.peer" in public
    assert not public & {"p2pledger.services.ocf.package", "p2pledger.services.rscoin.purse"}


def test_exit_codes_mean_what_they_meant() -> None:
    from p2pledger.cli.output import ExitCode

    codes = {name: value for name, value in vars(ExitCode).items() if name.isupper()}
    assert codes == {
        "OK": 0, "FAILED": 1, "USAGE": 2, "CONFIGURATION": 3, "UNREACHABLE": 4, "TIMEOUT": 5, "INTERNAL": 70,
        "STALE": 6, "INTERRUPTED": 130,
    }  # fmt: skip
    table = (REPOSITORY / "docs/reference/commands.md").read_text(encoding="utf-8")
    assert [code for code in codes.values() if f"| {code} | " not in table] == []


# Small packages of our own show that each kind of breach is seen, and that what is allowed is let through.


def module_of(source: str) -> ModuleType:
    module = ModuleType("p2pledger.bazaar")
    exec(compile(source, "bazaar.py", "exec", dont_inherit=True), module.__dict__)
    return module


def described_thing(source: str) -> surface.Description:
    return surface.described_thing(module_of(source).__dict__["thing"])


ENUM = "from enum import Enum\nclass thing(Enum):\n    BID = {}\n    ASK = 2"
RECORD = "from dataclasses import dataclass\n@dataclass\nclass thing:\n    {}"
METHOD = "class thing:\n    {}"
INIT = "class thing:\n    def __init__(self, other=None):\n        {}"
ENUM_DEFAULT = "from enum import IntEnum\ndef thing(a=IntEnum({!r}, 'BID ASK').{}): ..."
ERROR = "class thing(Exception):\n    code = {!r}"


@pytest.mark.parametrize(
    ("before", "now", "fault"),
    [
        ("def thing(a, b): ...", "def thing(a): ...", "takes no b="),
        ("def thing(a, b): ...", "def thing(b, a): ...", "a is not at place 1"),
        ("def thing(a, *, b=1): ...", "def thing(a, *, b): ...", "b may not be left out"),
        ("def thing(a, b=1): ...", "def thing(a, b=2): ...", "b was 1 where it is left out, and is 2"),
        ("def thing(a): ...", "def thing(*, a): ...", "a is not at place 1"),
        ("def thing(a, /): ...", "def thing(): ...", "a is not at place 1"),
        ("def thing(a): ...", "def thing(a, b): ...", "wants b, which nobody gave"),
        ("def thing(a): ...", "def thing(a, *, b): ...", "wants b, which nobody gave"),
        ("def thing(*a): ...", "def thing(a=()): ...", "takes no *a"),
        ("def thing(): ...", "thing = 3", "cannot be called"),
        ("def thing(): ...", "async def thing(): ...", "called with await"),
        (ENUM.format(1), ENUM.format(3), "BID was 1 and is 3"),
        (RECORD.format("a: int; b: int"), RECORD.format("b: int; a: int"), "a is not at place 1"),
        (RECORD.format("a: int; b: int = 0"), RECORD.format("a: int"), "b is gone from its attributes"),
        (METHOD.format("def a(self): ..."), METHOD.format("a = 3"), "a() is gone"),
        (METHOD.format("def a(self, b): ..."), METHOD.format("def a(self): ..."), "thing.a() takes no b="),
        (METHOD.format("def a(self): ..."), METHOD.format("async def a(self): ..."), "was awaited, or is now"),
        (METHOD.format("a = property(id)"), METHOD.format("b = property(id)"), "a is gone"),
        (METHOD.format("A = 1"), METHOD.format("B = 1"), "A is gone from its attributes"),
        (ENUM.format(1), ENUM.format(1).replace("ASK", "OFFER"), "ASK was 2 and is None"),
        (METHOD.format("a: int"), METHOD.format("b: int"), "a is gone from its instance attributes"),
        (INIT.format("self.a = other"), INIT.format("other.a = self"), "a is gone from its instance attributes"),
        (INIT.format("self.a, self.b = other"), INIT.format("self.a, self._b = other"), "b is gone"),
        (INIT.format("def later(): self.a = 1"), INIT.format("def later(): self.b = 1"), "a is gone"),
        (INIT.format("self.a = 1\nclass thing(thing): ..."), INIT.format("..."), "a is gone"),
        (ENUM_DEFAULT.format("Side", "BID"), ENUM_DEFAULT.format("Side", "ASK"), "a was <Side.BID: 1>"),
        (ERROR.format("late"), ERROR.format("too_late"), "code was late and is too_late"),
    ],
)
def test_a_breach_is_seen(before: str, now: str, fault: str) -> None:
    assert fault in "\n".join(surface.thing_faults("thing", described_thing(before), described_thing(now)))
    assert not list(surface.thing_faults("thing", described_thing(before), described_thing(before)))


@pytest.mark.parametrize(
    ("before", "now"),
    [
        ("def thing(a): ...", "def thing(a, b=1, *, c=2): ..."),
        ("def thing(a, *, b): ...", "def thing(a, b=None): ..."),
        ("def thing(a, b=1): ...", "def thing(*args, **more): ..."),
        ("def thing(a, /): ...", "def thing(other): ..."),
        (RECORD.format("a: int"), RECORD.format("a: int; b: int = 0")),
        (METHOD.format("def a(self): ..."), METHOD.format("def a(self, b=1): ...\n    def c(self): ...")),
        (ENUM.format(1), ENUM.format(1) + "\n    CROSS = 3"),
        (ENUM_DEFAULT.format("Side", "BID"), ENUM_DEFAULT.format("Direction", "BID")),
        (INIT.format("self.a = self._b = 1"), INIT.format("self.c = 1\n    a = property(id)")),
    ],
)
def test_more_is_no_breach(before: str, now: str) -> None:
    assert not list(surface.thing_faults("thing", described_thing(before), described_thing(now)))


def test_an_exported_base_may_be_renamed_but_not_dropped() -> None:
    renamed = type("Renamed", (), {})
    classes = [
        ("bazaar.Base", renamed, []),
        ("bazaar.Child", type("Child", (renamed,), {}), ["Base", "Internal"]),
        ("bazaar.Orphan", type("Orphan", (), {}), ["Base"]),
    ]
    assert list(surface.base_faults(classes)) == ["bazaar.Orphan: Base is gone from its bases"]


def described_command(parameters: str) -> Any:
    module = module_of(f"import typer\napp = typer.Typer()\n@app.command()\ndef show({parameters}): ...")
    [(_, command)] = surface.walk_commands(typer.main.get_command(module.app), "")
    return command


@pytest.mark.parametrize(
    ("before", "now", "fault"),
    [
        ("node: str = ''", "name: str = ''", "show takes no --node"),
        ("node: str = ''", "node: str = typer.Option()", "--node may not be left out"),
        ("node: str = ''", "node: bool = False", "--node: alone was False and is True"),
        ("node: str = ''", "node: str = 'CCDC'", "--node: default was '' and is 'CCDC'"),
        ("node: str = ''", "node: str = '', name: str = typer.Option()", "show wants --name"),
        ("a: str = typer.Option()", "a: str = typer.Option(), b: str = typer.Option()", "show wants --b"),
        ("height: int", "", "show takes only 0 arguments"),
        ("", "height: int", "show wants more than 0 arguments"),
    ],
)
def test_a_breach_of_a_command_is_seen(before: str, now: str, fault: str) -> None:
    assert fault in "\n".join(surface.command_faults("show", described_command(before), described_command(now)))
    assert not list(surface.command_faults("show", described_command(before), described_command(before)))


def test_a_further_spelling_of_a_required_option_is_no_breach() -> None:
    before = described_command("until_ms: str = typer.Option()")
    now = described_command("until_ms: str = typer.Option(..., '--until', '--until-ms')")
    assert (list(surface.command_faults("show", before, now)), "--until" in now["options"]) == ([], True)


@pytest.mark.slow
def test_a_module_a_name_and_a_command_that_are_gone_are_named() -> None:
    before = {
        "modules": {"p2pledger.bazaar": {}, "p2pledger": {"Bazaar": {"parameters": None}}},
        "commands": {"haggle": []},
        "error codes": ["too_dear"],
    }
    assert list(surface.faults(before)) == [
        "p2pledger.bazaar is gone",
        "p2pledger.Bazaar is gone",
        "command 'haggle' is gone",
        "'too_dear' is gone from the error codes",
    ]


@pytest.mark.parametrize(
    ("before", "now", "fault"),
    [
        ({"height": 1}, {"tip": 1}, "answer.height is gone"),
        ({"lines": [{"free": 1}]}, {"lines": [{"free": 2}]}, "answer.lines[0].free was 1 and is 2"),
        ({"lines": [1]}, {"lines": []}, "answer.lines was [1] and is []"),
        ({"ok": True}, {"ok": 1}, "answer.ok was True and is 1"),
    ],
)
def test_a_breach_of_an_answer_is_seen(before: object, now: object, fault: str) -> None:
    assert list(surface.answer_faults(before, now)) == [fault]
    assert not list(surface.answer_faults(before, {**before, "more": 1} if isinstance(before, dict) else before))
