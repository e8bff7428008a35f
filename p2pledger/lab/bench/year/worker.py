"""Runs an object in its own process, so that its memory is measured alone. Calls are pickled over two pipes."""

from __future__ import annotations

import os
import pickle
import sys
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, Concatenate, Protocol

from p2pledger.engine import system
from p2pledger.engine.server.hosting.children import module_command, start_child
from p2pledger.primitives.errors import P2PLedgerError


class _Closable(Protocol):
    def close(self) -> None: ...


class Worker[Object: _Closable]:
    """A handle on the worker process, which ends with ``close`` or when its parent exits."""

    def __init__(self, kind: Callable[[Path], Object], directory: Path) -> None:
        self._process = start_child(module_command(__name__))
        self._is_busy = False
        try:
            self._query((kind, directory))
        except BaseException:
            self.close()
            raise

    def call[**Arguments, Result](
        self,
        method: Callable[Concatenate[Object, Arguments], Result],
        *arguments: Arguments.args,
        **keywords: Arguments.kwargs,
    ) -> Result:
        """Call a method in the worker process.

        Re-raises its P2PLedgerError, or raises ``run_failed`` if the process has ended.
        """
        result: Result = self._query((method, arguments, keywords))
        return result

    def _query(self, message: object) -> Any:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._is_busy = True
        try:
            pickle.dump(message, self._process.stdin)
            self._process.stdin.flush()
            error, result = pickle.load(self._process.stdout)
        except EOFError, BrokenPipeError, pickle.UnpicklingError:
            why, hint = f"exit code {self._process.wait()}", "If the system killed it for its memory, lower --trades"
            raise P2PLedgerError("a process of the benchmark ended", why=why, hint=hint, code="run_failed") from None
        self._is_busy = False
        if error:
            raise P2PLedgerError(error.pop("what"), **error)
        return result

    def close(self) -> None:
        if self._is_busy:  # The call was interrupted, and may take minutes more.
            self._process.kill()
        with suppress(BrokenPipeError), self._process:
            pass


def memory_bytes(peak: bool = False) -> int:
    """Return this process's current or peak resident memory, in bytes."""
    return system.peak_resident_bytes() if peak else system.resident_bytes()


def _serve() -> None:
    def reply(error: dict[str, str] | None, result: object = None) -> None:
        pickle.dump((error, result), sys.stdout.buffer)
        sys.stdout.buffer.flush()

    try:
        kind, directory = pickle.load(sys.stdin.buffer)
        with closing(kind(directory)) as target:
            reply(None)
            while True:
                method, arguments, keywords = pickle.load(sys.stdin.buffer)
                reply(None, method(target, *arguments, **keywords))
    except EOFError, BrokenPipeError, pickle.UnpicklingError:
        os._exit(0)  # Freeing a large state row by row would take seconds.
    except P2PLedgerError as error:
        reply({name: getattr(error, name) for name in ("code", "what", "where", "why", "hint")})
    except OSError as error:
        reply({"code": "system", "what": str(error)})


if __name__ == "__main__":
    _serve()
