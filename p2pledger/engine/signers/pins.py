"""Where a token's PIN comes from, and which PINs it has rejected.

A token locks after a few wrong PINs, and a service that is restarted would use them up in seconds. So a rejection is
recorded in the key's folder, and the keys there never try that PIN again. The record holds two bytes of a salted hash:
enough to tell a corrected PIN from the rejected one, and too little to recover either.

Processes that start together log in one after another, so that each sees the record of the one before. A node's key
also uses its institution's ``keys/``, so that the node and the services share one try.
"""

from __future__ import annotations

import fcntl
import os
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from getpass import getpass
from hashlib import sha256
from pathlib import Path
from typing import Final

from p2pledger.engine.signers.passphrases import PIN_FILE_VARIABLE, PIN_VARIABLE, allow_keyboard_interrupt, from_file
from p2pledger.primitives.errors import BadConfiguration, SignerFailed

_SALT_BYTES: Final = 16
_RECORD_BYTES: Final = _SALT_BYTES + 2
_MAX_RECORDS: Final = 64
_REJECTED_PINS_FILE: Final = "rejected-pins"

_unwritten_records: Final[dict[str, bytes]] = {}
"""By token, the rejection records that could not be written to any folder."""


def pin_from_environment(token: str) -> str | None:
    """Return the PIN named by the environment. If it names a folder, that holds one file for each token label."""
    if named := os.environ.get(PIN_FILE_VARIABLE):
        path = Path(named)
        try:
            return from_file(path / token if os.path.isdir(path) else path)
        except BadConfiguration as error:
            raise SignerFailed("the PIN file cannot be used", where=error.where, why=error.why, code="no_pin") from None
    return os.environ.get(PIN_VARIABLE) or None


def prompt_pin(token: str) -> str:
    """Prompt without echo. Raises SignerFailed ``no_pin`` without a terminal, so no service hangs."""
    if sys.stdin is not None and sys.stdin.isatty():
        with suppress(EOFError, UnicodeDecodeError), allow_keyboard_interrupt():
            if pin := getpass(f"PIN of token {token}: "):
                return pin
    raise SignerFailed(f"token {token!r} needs a PIN", hint=f"Set {PIN_FILE_VARIABLE} or {PIN_VARIABLE}", code="no_pin")


class RejectedPins:
    """The rejected PINs of a token. Without a key file, or in a read-only folder, only this process remembers."""

    def __init__(self, token: str, key_file: Path | None) -> None:
        self._token = token
        folders = [] if key_file is None else [key_file.absolute().parent]
        if folders and folders[0].parent.name == "nodes":
            folders.append(folders[0].parent.with_name("keys"))
        self._paths = [folder / _REJECTED_PINS_FILE for folder in folders]
        self._is_cleared = False

    @property
    def is_unrecordable(self) -> bool:
        """Return whether a rejection could not be recorded for the next process. It is False after ``clear``."""
        return bool(self._paths) and not self._is_cleared and not os.access(self._paths[0].parent, os.W_OK)

    @contextmanager
    def lock(self, timeout_s: float) -> Iterator[None]:
        """Keep other processes from logging in. The folders are locked, because they may be read-only."""
        until_s = time.monotonic() + timeout_s
        with ExitStack() as held:
            for path in self._paths:
                with suppress(OSError):  # The folder is missing, or its file system has no locks.
                    held.callback(os.close, folder := os.open(path.parent, os.O_RDONLY))
                    _wait_for_lock(folder, until_s)
                    held.callback(fcntl.flock, folder, fcntl.LOCK_UN)  # A forked child may share the descriptor.
            yield

    def __contains__(self, pin: str) -> bool:
        data = _unwritten_records.get(self._token, b"") + b"".join(map(_read_records, self._paths))
        records = (data[at : at + _RECORD_BYTES] for at in range(0, len(data), _RECORD_BYTES))
        return any(record == self._hash_pin(pin, record[:_SALT_BYTES]) for record in records)

    def add(self, pin: str) -> None:
        record = self._hash_pin(pin, os.urandom(_SALT_BYTES))
        is_written = False
        for path in self._paths:
            with suppress(OSError):
                data = record + _read_records(path)[: (_MAX_RECORDS - 1) * _RECORD_BYTES]
                with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), "wb") as file:
                    file.write(data)
                is_written = True
        if not is_written:
            _unwritten_records[self._token] = _unwritten_records.get(self._token, b"") + record

    def clear(self) -> None:
        """Allow each PIN one more try, at an operator's request."""
        self._is_cleared = True
        _unwritten_records.pop(self._token, None)
        for path in self._paths:
            with suppress(OSError):
                path.unlink()

    def _hash_pin(self, pin: str, salt: bytes) -> bytes:
        return (salt + sha256(salt + f"{self._token}\n{pin}".encode()).digest())[:_RECORD_BYTES]


def _read_records(path: Path) -> bytes:
    with suppress(OSError), path.open("rb") as file:
        return file.read(_MAX_RECORDS * _RECORD_BYTES)
    return b""


def _wait_for_lock(descriptor: int, until_s: float) -> None:
    while time.monotonic() < until_s:
        with suppress(BlockingIOError):
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return
        time.sleep(0.02)
    raise SignerFailed("another process is still logging in to a token", hint="Try again", code="signer_timeout")
