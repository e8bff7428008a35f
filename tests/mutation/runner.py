"""A pytest plugin that collects the tests once, and then forks a process for each mutant.

The collecting process runs no test, so no child inherits a cached result of the unchanged code.
"""

import hashlib
import importlib
import multiprocessing
import os
import pickle
import signal
import sys
import time
from collections import defaultdict
from dataclasses import dataclass, field
from functools import cache
from heapq import merge
from itertools import accumulate
from pathlib import Path

import pytest

from tests.mutation.mutants import LoadedCode, Mutant

LOOP_FACTOR = 5
LOOP_MARGIN_S = 3.0
"""A mutant loops if a test takes that many times its recorded processor time, and this much more."""


@dataclass(frozen=True)
class Record:
    """One passed test of the unchanged code."""

    seconds: float
    triggered: dict[Path, int]
    """File -> bitmap of the mutants whose triggers occurred."""


@dataclass(frozen=True)
class Verdict:
    mutant: Mutant
    is_caught: bool
    detail: str


class RunFailedError(Exception):
    """The mutants cannot be judged."""


def _run_forked(function, *arguments):
    """Return the messages that a generator yields in a silent child process, and the child's exit code."""

    def run():
        with open(os.devnull, "w") as sink:
            os.dup2(sink.fileno(), 1)
            os.dup2(sink.fileno(), 2)
        for message in function(*arguments):
            writer.send(message)

    context = multiprocessing.get_context("fork")
    reader, writer = context.Pipe(duplex=False)
    child = context.Process(target=run)
    child.start()
    writer.close()
    messages = []
    with reader:
        try:
            while True:
                messages.append(reader.recv())
        except EOFError:
            child.join()
    return messages, child.exitcode


def _passes(item, next_item):
    failures = item.session.testsfailed
    item.ihook.pytest_runtest_protocol(item=item, nextitem=next_item)
    return item.session.testsfailed == failures


def _with_next(items):
    return zip(items, [*items[1:], None], strict=True)


def _failure_without_mutant(names):
    advice = "Run them with pytest to see why. If a result has changed on purpose, record it with --rewrite."
    return RunFailedError("\n  ".join(["these tests fail without a mutant:", *names]) + f"\n{advice}")


def _digest(paths):
    return hashlib.sha256(b"\0".join(path.read_bytes() for path in paths)).digest()


@dataclass(eq=False)  # pytest hashes its plugins.
class MutationRun:
    sources: list[Path]
    """The files that get probes, relative to the folder from which they are imported."""
    mutants: list[Mutant]
    recording: Path
    """Keeps the records of each test file until it, a support module beside it, or a source changes."""
    max_seconds: float
    """A mutant counts as a survivor once its tests have taken this long."""
    trusts_triggers: bool = False
    """Whether a triggered mutant counts as caught without a run."""
    verdicts: list[Verdict] = field(default_factory=list)

    def pytest_collectreport(self, report):
        if report.failed:
            print(report.longreprtext, file=sys.stderr)

    def pytest_runtestloop(self, session):
        try:
            self._judge_all(session)
        except RunFailedError as error:
            print(f"error: {error}", file=sys.stderr)
        except KeyboardInterrupt:
            print(f"Interrupted after {len(self.verdicts):,} of {len(self.mutants):,} mutants.", file=sys.stderr)
        return True

    def _judge_all(self, session):
        if session.testsfailed:
            raise RunFailedError("the tests cannot be collected")
        if not session.items:
            raise RunFailedError("these paths have no quick test")
        for path in self.sources:
            importlib.import_module(".".join(path.with_suffix("").parts).removesuffix(".__init__"))
        self._code = LoadedCode()
        self._items = {item.nodeid: item for item in session.items}
        self._passing = set()
        """The tests that have passed without a mutant in this run."""
        self._records = self._load_records()
        self._triggered = defaultdict(dict)
        for name, record in self._records.items():
            for path, bitmap in record.triggered.items():
                self._triggered[path][name] = bitmap
        self._catchers = defaultdict(set)
        for mutant in self.mutants:
            verdict = self._judge(mutant)
            self.verdicts.append(verdict)
            if not verdict.is_caught:
                print(f"{mutant} [{verdict.detail}]", flush=True)

    def _load_records(self):
        sources = _digest(self.sources)

        @cache
        def version_of(test_file):
            support = [path for path in sorted(test_file.parent.glob("*.py")) if not path.match("test_*")]
            return sources + _digest([test_file, *support])

        stored = pickle.loads(self.recording.read_bytes()) if self.recording.exists() else {}
        versions = {name: version_of(item.path) for name, item in self._items.items()}
        if stale := [self._items[name] for name, version in versions.items() if stored.get(name, [b""])[0] != version]:
            print(f"Recording the triggers of {len(stale):,} tests.", flush=True)
            messages, exit_code = _run_forked(self._record, stale)
            stored.update((name, (versions[name], record)) for name, record in messages if record)
            self.recording.parent.mkdir(parents=True, exist_ok=True)
            self.recording.write_bytes(pickle.dumps(stored))
            if failed := [name for name, record in messages if not record]:
                raise _failure_without_mutant(failed)
            if exit_code:
                raise RunFailedError(f"the recording ended with exit code {exit_code} after {len(messages)} tests")
            self._passing.update(name for name, _ in messages)
        return {name: stored[name][1] for name in self._items}

    def _record(self, items):
        probes_by_file = {path: self._code.probe(path) for path in self.sources}
        for item, next_item in _with_next(items):
            start = time.process_time()
            has_passed = _passes(item, next_item)
            seconds = time.process_time() - start
            triggered = {}
            for path, probes in probes_by_file.items():
                if probes.triggered:
                    triggered[path] = sum(1 << number for number in probes.triggered)
                    probes.triggered.clear()
            yield item.nodeid, Record(seconds, triggered) if has_passed else None

    def _judge(self, mutant):
        bit = 1 << mutant.number
        names = [name for name, bitmap in self._triggered[mutant.path].items() if bitmap & bit]
        if not names:
            return Verdict(mutant, False, "no test triggers it")
        if self.trusts_triggers:
            return Verdict(mutant, True, f"{len(names)} tests trigger it")
        catchers = self._catchers[mutant.path]
        names = self._order_tests(names, mutant, catchers)
        started, exit_code = _run_forked(self._try_mutant, mutant, names)
        if not started:
            raise RunFailedError(f"cannot apply {mutant}")
        if exit_code:
            self._require_passing(started[-1])
            catchers.add(started[-1])
            return Verdict(mutant, True, f"{started[-1]} {'loops' if exit_code == -signal.SIGPROF else 'fails'}")
        return Verdict(mutant, False, f"passes {len(started)} of {len(names)} tests")

    def _require_passing(self, name):
        """A test may have broken since its recording, by a change to any other file. It would catch every mutant."""
        if name not in self._passing:
            _, exit_code = _run_forked(self._run_tests, [name])
            if exit_code:
                raise _failure_without_mutant([name])
            self._passing.add(name)

    def _order_tests(self, names, mutant, catchers):
        """Merge two orders, so that each gets half of the time.

        One begins with the tests of the mutant's feature, and prefers those that have caught a mutant of the same file,
        then the fastest. The other begins with the tests that trigger most of the file's mutants.
        """

        def by_speed(name):
            is_near = self._items[name].path.parent.name in mutant.path.parts[-3:]
            return not is_near, name not in catchers, self._records[name].seconds

        def by_reach(name):
            return -self._records[name].triggered[mutant.path].bit_count()

        def with_end_times(order):
            return zip(accumulate(self._records[name].seconds for name in order), order, strict=True)

        merged = merge(with_end_times(sorted(names, key=by_speed)), with_end_times(sorted(names, key=by_reach)))
        return list(dict.fromkeys(name for _, name in merged))

    def _try_mutant(self, mutant, names):
        self._code.apply(mutant)
        yield from self._run_tests(names)

    def _run_tests(self, names):
        """Yield the name of each test before it runs, and end the process with an error at the first failure."""
        for item, next_item in _with_next([self._items[name] for name in names]):
            yield item.nodeid
            # Processor time, so that a busy machine catches no mutant. The signal ends even a loop in the core.
            signal.setitimer(signal.ITIMER_PROF, LOOP_FACTOR * self._records[item.nodeid].seconds + LOOP_MARGIN_S)
            if not _passes(item, next_item):
                raise SystemExit(1)
            if time.process_time() > self.max_seconds:
                return


def run_mutants(run, tests, scratch):
    """Judge the run's mutants by the quick tests in these paths, and return whether all were judged."""
    options = ["-m", "not slow", "-qq", "-s", "--tb=no", "--assert=plain", "--no-summary", f"--basetemp={scratch}"]
    pytest.main([*options, "-p", "no:cacheprovider", "-o", "faulthandler_timeout=0", *tests], plugins=[run])
    return len(run.verdicts) == len(run.mutants)
