"""What all tests share: their selection, the settings of hypothesis, how processes start, and the public data."""

import gc
import os
import random
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import nullcontext, suppress
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from p2pledger import core
from p2pledger.primitives.garbage import pause_collector
from tests import forking, shares, skips
from tests.foreign_values import one_digit_context
from tests.public_data import DATA, PublicData
from tests.recorded_results import RecordedResults
from tests.retired_rules import allow_retired_rules
from tests.sizes import FULL_SIZE

# A shell that starts a command in the background has it ignore SIGINT, and so would every process that a test starts
# and means to interrupt. A handler of our own is not inherited: they begin with the default.
signal.signal(signal.SIGINT, signal.default_int_handler)

# Most objects of a test live until its end, so frequent collections find little.
gc.set_threshold(20_000)

REPOSITORY = Path(__file__).resolve().parent.parent
SLOW_FILE = re.compile(r"^pytestmark = \[?\s*pytest\.mark\.slow\b", re.MULTILINE)

# A failed assertion in a support module shows its values, as in a test. The walk and the twins word their own findings.
for path in REPOSITORY.glob("tests/**/*.py"):
    module = ".".join(path.relative_to(REPOSITORY).with_suffix("").parts)
    is_support = not path.name.startswith("test_") and module not in sys.modules
    if is_support and not module.startswith(("tests.market.walk.", "tests.market.twins.")):
        pytest.register_assert_rewrite(module)

# `ci`: the same examples in every run, so that a red test is red for everybody. `explore`: fresh examples,
# many of them, for a search by hand: HYPOTHESIS_PROFILE=explore make test PYTEST_ARGS=tests/engine/ledger
# No deadline: how fast a shared machine is today is not what these tests ask.
settings.register_profile(
    "ci", derandomize=True, max_examples=50, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.register_profile("explore", max_examples=2000, deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile(PROFILE := os.environ.get("HYPOTHESIS_PROFILE", "ci"))
# Hypothesis parses every loaded module for constants to draw. That takes up to half a minute, and makes the examples
# depend on which tests were collected. It has no setting for this. If the internal module moves, tests only get slower.
if PROFILE == "ci":
    with suppress(ImportError):
        from hypothesis.internal.conjecture import providers

        providers.is_local_module_file = lambda _: False


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--rewrite", action="store_true", help="write scenarios, vectors and results as the code behaves now"
    )
    parser.addoption(
        "--share", choices=[*map(str, shares.SHARES), "all"], help="run the slow and full-size tests of a share"
    )
    parser.addoption("--record-durations", action="store_true", help="update tests/durations.txt")


def pytest_configure(config: pytest.Config) -> None:
    option = config.option
    is_filtered = any(config.getoption(name, None) for name in ("keyword", "markexpr", "deselect", "lf", "stepwise"))
    is_partial = is_filtered or option.share != "all" or "::" in "".join(config.args)
    if option.record_durations and is_partial:
        raise pytest.UsageError("--record-durations needs --share=all, and whole files or folders")
    config.pluginmanager.register(RecordedResults(config))


def _is_selected(item: pytest.Item, share: str | None) -> bool:
    marks = {mark.name for mark in item.iter_markers()}
    if share is None:
        return FULL_SIZE or "full_size" not in marks
    return any(share in ("all", str(each)) for each in shares.shares_with(item.nodeid, marks))


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem(name: str):
    """Mark the cases of a test function as slow that its ``quick_cases`` does not name."""
    cases = yield
    mark = cases[0].get_closest_marker("quick_cases") if isinstance(cases, list) and cases else None
    if mark:
        by_id = {case.callspec.id: case for case in cases if hasattr(case, "callspec")}
        # Without the compiled core, the cases of its CPU levels do not exist.
        if (unknown := [each for each in mark.args if each not in by_id]) and core.compiled:
            raise pytest.Collector.CollectError(f"{name}: quick_cases names {unknown}, but the IDs are {list(by_id)}")
        for case_id in by_id.keys() - mark.args:
            by_id[case_id].add_marker("slow")
    return cases


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """A run of the quick tests does not import the files that are slow as a whole."""
    if config.option.markexpr != "not slow" or not collection_path.match("test_*.py"):
        return None
    return SLOW_FILE.search(collection_path.read_text("utf-8")) is not None or None


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector):
    """Each worker collects in its own order. In a fresh checkout they then compile different files for each other."""
    report = yield
    if isinstance(collector, pytest.Directory) and hasattr(collector.config, "workerinput"):
        random.Random(collector.config.workerinput["workerid"]).shuffle(report.result)
    return report


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Select by size or share. The longest tests come first, so that no core waits for them at the end."""
    selected = {item: _is_selected(item, config.option.share) for item in items}
    config.hook.pytest_deselected(items=[item for item in items if not selected[item]])
    items[:] = [item for item in items if selected[item]]
    if hasattr(config, "workerinput"):
        items.sort(key=lambda item: item.path.parts)  # All workers need the same order.
    items.sort(key=lambda item: (item.path.parent.name != "hosts", item.path.name != "test_documented_commands.py"))


def pytest_report_header(config: pytest.Config) -> list[str]:
    share = config.option.share
    return [] if share in (None, "all") else [f"share {share}; repeat it with: make test-share SHARE={share}"]


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """The collected tests stay to the end, so the garbage collector need not scan them."""
    with pause_collector():
        collected = yield
    gc.collect()
    gc.freeze()
    return collected


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, exitstatus: int) -> None:
    if lines := skips.summary(report.longrepr[2] for report in terminalreporter.stats.get("skipped", ())):
        terminalreporter.section("skipped tests")
        terminalreporter.line("\n".join(lines))
    config = terminalreporter.config
    if config.option.record_durations and exitstatus == pytest.ExitCode.OK and not hasattr(config, "workerinput"):
        # The category without a name has the reports of setups and teardowns.
        reports = [report for name in ("passed", "skipped", "") for report in terminalreporter.stats.get(name, ())]
        shares.record_durations([report for report in reports if isinstance(report, pytest.TestReport)])


@pytest.fixture(scope="session", autouse=True)
def fork_server() -> Iterator[None]:
    """At the short size, nodes and commands are forked (``tests/forking.py``)."""
    with forking.installed() if not FULL_SIZE and forking.is_possible() else nullcontext():
        yield


@pytest.fixture
def new_interpreters(monkeypatch: pytest.MonkeyPatch) -> None:
    """The test's processes are not forked."""
    monkeypatch.setattr(subprocess, "Popen", forking.POPEN)


@pytest.fixture
def retired_rules(monkeypatch: pytest.MonkeyPatch) -> None:
    """The test's own process founds networks on any rules, does business on them, and upgrades no stored cluster."""
    allow_retired_rules(monkeypatch)


@pytest.fixture
def retired_rules_everywhere(retired_rules: None, monkeypatch: pytest.MonkeyPatch) -> None:
    """The same holds for the processes that the test starts. They are not forked."""
    monkeypatch.setenv("PYTHONPATH", str(REPOSITORY / "tests" / "retired_rules_hook"), prepend=os.pathsep)


@pytest.fixture
def no_decimal_context() -> Iterator[None]:
    """Decimal arithmetic raises unless it names its own context."""
    with one_digit_context():
        yield


@pytest.fixture
def no_umask() -> Iterator[None]:
    """Let files have the whole mode with which they are created."""
    before = os.umask(0)
    yield
    os.umask(before)


@pytest.fixture
def one_core() -> Iterator[None]:
    """Keeps the test and its processes on one core. Miners take every core they get, and starve the other tests."""
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {max(cores)})
    yield
    for thread in os.listdir("/proc/self/task"):  # Those that began meanwhile have inherited the limit.
        with suppress(ProcessLookupError):
            os.sched_setaffinity(int(thread), cores)


@pytest.fixture(scope="session")
def rewrite(request: pytest.FixtureRequest) -> bool:
    """Whether files with expected results are written anew instead of compared (``--rewrite``)."""
    return bool(request.config.getoption("--rewrite"))


@pytest.fixture(scope="session")
def shared_data() -> PublicData:
    """The folder of public data. Asking it for a file of an absent source skips the test."""
    return DATA
