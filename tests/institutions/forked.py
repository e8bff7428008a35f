"""Commands in processes of their own, forked from a server that has done the imports. That saves a second for each.

``tests/hosts`` starts ``node run`` in a new interpreter.
"""

import multiprocessing
import os
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from p2pledger.cli import main

_CONTEXT = multiprocessing.get_context("forkserver")
_CONTEXT.set_forkserver_preload(
    [
        "p2pledger.cli.operating.node",
        "p2pledger.cli.tree",
        "p2pledger.cluster.institution",
        "p2pledger.server.foreground",
        "p2pledger.verification.stores",
        "pydantic.type_adapter",  # Some versions of Typer load it. A missing module is ignored.
    ]
)


class Forked:
    """A running command, with the methods of ``subprocess.Popen`` that tests need. It has no standard input."""

    def __init__(self, words: Sequence[str], *, stderr: Path, env: Mapping[str, str]) -> None:
        stderr.write_bytes(b"")
        self._process = process = _CONTEXT.Process(target=_run, args=(words, stderr, env))
        process.start()
        self.pid, self.terminate, self.kill = process.pid, process.terminate, process.kill

    def wait(self, timeout_s: float | None = None) -> int:
        """Return the exit code."""
        self._process.join(timeout_s)
        assert self._process.exitcode is not None, f"process {self.pid} still runs after {timeout_s} s"
        return self._process.exitcode


def _run(words: Sequence[str], stderr: Path, env: Mapping[str, str]) -> None:
    with open(os.devnull, "rb") as nothing, stderr.open("ab") as talk:
        os.dup2(nothing.fileno(), 0)
        os.dup2(talk.fileno(), 2)
    os.environ.clear()
    os.environ.update(env)
    sys.argv = ["p2pledger", *words]
    main()
