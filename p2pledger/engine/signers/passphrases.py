"""Where a passphrase comes from: a file, the environment, or the terminal. Never the command line, which others see."""

from __future__ import annotations

import os
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from getpass import getpass
from pathlib import Path
from typing import Final

from p2pledger.engine.signers.retired import current_path
from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.text.saved_text import decode_text

PASSPHRASE_VARIABLE: Final = "P2PLEDGER_PASSPHRASE"
PASSPHRASE_FILE_VARIABLE: Final = "P2PLEDGER_PASSPHRASE_FILE"
PIN_VARIABLE: Final = "P2PLEDGER_PIN"
PIN_FILE_VARIABLE: Final = "P2PLEDGER_PIN_FILE"
_MAX_BYTES: Final = 4_096


def passphrase_from_environment(key_file: Path) -> str | None:
    """Return the passphrase named by the environment. If it names a folder, that holds one file for each key file."""
    if named := os.environ.get(PASSPHRASE_FILE_VARIABLE):
        path = Path(named)
        if path.is_dir() and not (path := path / key_file.name).exists():
            path = current_path(path.with_name(path.name.removesuffix(".next")))  # A file of a key rotation.
        return from_file(path)
    return os.environ.get(PASSPHRASE_VARIABLE) or None


def from_file(path: Path) -> str:
    """Return the file's only line, without its line ending. Raises BadConfiguration ``no_passphrase``."""
    try:
        with path.open("rb") as file:
            data = file.read(_MAX_BYTES + 1)
        line = decode_text(data, str(path)).rstrip("\r\n")
        if line and "\n" not in line and len(data) <= _MAX_BYTES:
            return line
        why = f"it has to be one line of 1 to {_MAX_BYTES:,} bytes"
    except OSError as error:
        why = error.strerror or str(error)
    except InvalidInput:  # Its own words may quote the secret.
        why = "it is not UTF-8 or UTF-16 text"
    raise BadConfiguration("the passphrase file cannot be used", where=str(path), why=why, code="no_passphrase")


@contextmanager
def allow_keyboard_interrupt() -> Iterator[None]:
    """Let Ctrl-C end a prompt. A service leaves signals to its event loop, which the prompt blocks."""
    with ExitStack() as stack:
        if threading.current_thread() is threading.main_thread():
            stack.callback(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))
        yield


def prompt_passphrase(key_file: Path, prompt: str = "Passphrase") -> str:
    """Prompt without echo. Raises BadConfiguration ``no_passphrase`` without a terminal, so no service hangs."""
    why = "there is no terminal to prompt on"
    if sys.stdin is not None and sys.stdin.isatty():
        try:
            with allow_keyboard_interrupt():
                return getpass(f"{prompt} for {key_file}: ")
        except EOFError, UnicodeDecodeError:
            why = "no text was typed"
    hint = f"Set {PASSPHRASE_FILE_VARIABLE} or {PASSPHRASE_VARIABLE}"
    raise BadConfiguration("the key needs a passphrase", where=str(key_file), why=why, hint=hint, code="no_passphrase")


def prompt_new_passphrase(key_file: Path) -> str:
    """Prompt twice for a new passphrase, because a typing error would lose the key."""
    passphrase = prompt_passphrase(key_file, "New passphrase")
    if passphrase != prompt_passphrase(key_file, "Repeat the passphrase"):
        raise InvalidInput("the two passphrases differ", hint="Nothing was changed: try again", code="bad_passphrase")
    return passphrase


def passphrase_for_new_key(key_file: Path) -> str:
    """Return the passphrase for a new key, from the environment or a prompt."""
    return passphrase_from_environment(key_file) or prompt_new_passphrase(key_file)
