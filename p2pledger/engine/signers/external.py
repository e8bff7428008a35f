"""A signer in a separate process: one JSON line to its stdin, one back from its stdout (docs/integrating/keys.md).

The process is not trusted. Every exchange has a deadline, every answer a size limit, and every signature is verified.
After a fault the process is ended, so a late answer is never taken for the next request's.
"""

from __future__ import annotations

import json
import os
import selectors
import shlex
import subprocess
import threading
import time
import weakref
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from p2pledger.engine.forking import after_fork, release_after_fork
from p2pledger.engine.signers import session_keys
from p2pledger.engine.signers.passphrases import PASSPHRASE_VARIABLE, PIN_VARIABLE
from p2pledger.primitives.errors import InvalidInput, SignerFailed
from p2pledger.primitives.hashing import HELLO_TAG
from p2pledger.primitives.keys import Delegation, Keypair, verify
from p2pledger.primitives.text.display import escape_invisible
from p2pledger.primitives.text.parsers import parse_json

_PROTOCOL_VERSION: Final = 1
_MAX_ANSWER_BYTES: Final = 4_096
_MAX_TIMEOUT_S: Final = 3_600
PROMPT_TIMEOUT_S: Final = 4.0
"""The timeout for signatures that no person approves. It is below a handshake's 5 s, so errors name the signer."""
_GRACE_S: Final = 1.0


class ExternalSigner(Keypair):
    """A key held by an external process, such as the driver of a hardware security module. It is thread-safe.

    ``command`` runs without a shell, in ``directory``. It starts at the first use, or at once if no ``public_key`` is
    given. ``timeout_s`` limits each answer. Failures raise ``SignerFailed``.
    """

    __setattr__ = object.__setattr__  # Unlike a plain key it has a state.
    _inherits_directory = False
    """Whether the process stays in the caller's working directory, which it may be unable to enter by name."""

    def __init__(
        self, command: Sequence[str], public_key: bytes = b"", *, timeout_s: float = 30.0, directory: str | Path = "."
    ) -> None:
        is_list = isinstance(command, list | tuple) and all(isinstance(one, str) for one in command)
        if not (is_list and command):
            raise InvalidInput("the command of a signer must be a list: the executable and its arguments", code="usage")
        if not 0 < timeout_s <= _MAX_TIMEOUT_S:
            raise InvalidInput(f"the timeout of a signer must be above 0 and at most {_MAX_TIMEOUT_S} s", code="usage")
        self.command, self.timeout_s, self.directory = tuple(command), timeout_s, Path(directory).absolute()
        self.sign_timeout_s = float(_MAX_TIMEOUT_S)
        """A further timeout for signatures. It does not apply to the start of the process."""
        self.session_key_file: Path | None = None
        self._lock = threading.RLock()
        self._process: subprocess.Popen[bytes] | None = None
        after_fork(self, ExternalSigner._disown_process)
        super().__init__(public_key or self._start(), b"")

    @property
    def is_external(self) -> bool:
        return True

    @property
    def seed(self) -> bytes:
        raise InvalidInput("an external signer does not reveal its secret key", code="no_secret")

    @property
    def location(self) -> str:
        """Where the key is, for messages."""
        return shlex.join(self.command)

    def session_key(self) -> tuple[Keypair, Delegation] | None:
        return None if self.session_key_file is None else session_keys.load(self.session_key_file, self.public_key)

    def unlock(self) -> None:
        if self.session_key() is None:  # Otherwise handshakes do not need the signer.
            self._require_program()

    def _require_program(self) -> None:
        with self._lock:
            if self._process is None or self._process.poll() is not None:
                key = self._start()
                if key != self.public_key:
                    why = f"it has {key.hex()}, not {self.public_key.hex()}"
                    raise self._signer_error("signer_wrong_key", "holds another key", why)

    def sign(self, message: bytes) -> bytes:
        return self._sign(message)

    def sign_transaction(self, message: bytes, body: bytes) -> bytes:
        return self._sign(message, transaction=body.hex())

    def close(self) -> None:
        """Stop the process. The next use starts it again."""
        with self._lock:
            if self._process is not None:
                self._process = None
                self._finaliser()

    def _disown_process(self) -> None:
        """In a forked child: leave the signer's process to the parent. The next use starts another."""
        self._lock = threading.RLock()
        if self._process is not None:
            self._process.poll()  # It is not our child, so it counts as ended and is never killed.
            self._process = None

    def _sign(self, message: bytes, **more: str) -> bytes:
        timeout_s = min(self.timeout_s, PROMPT_TIMEOUT_S if message.startswith(HELLO_TAG) else self.sign_timeout_s)
        with self._lock:
            self._require_program()
            signature = self._send_request(
                {"request": "sign", "message": message.hex(), **more}, "signature", 64, timeout_s
            )
            if not verify(self.public_key, signature, message):
                why = "it is not an Ed25519 signature of this key over the message"
                raise self._signer_error("signer_wrong_signature", "gave a wrong signature", why)
            return signature

    def _start(self) -> bytes:
        """Start the process, and return its public key."""
        return self._launch()

    def _launch(self, **greeting: object) -> bytes:
        self.close()
        environment = {
            name: value for name, value in os.environ.items() if name not in (PASSPHRASE_VARIABLE, PIN_VARIABLE)
        }
        directory = None if self._inherits_directory else self.directory
        try:
            self._process = subprocess.Popen(
                self.command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=directory, env=environment
            )
        except (OSError, ValueError) as error:
            raise self._signer_error("signer_not_started", "cannot be started", str(error)) from None
        release_after_fork(self._process.stdin)
        self._finaliser = weakref.finalize(self, _stop_process, self._process)
        try:
            return self._send_request({"request": "public_key", **greeting}, "public_key", 32, self.timeout_s)
        except SignerFailed:
            self.close()
            raise

    def _send_request(self, request: dict[str, Any], field: str, size: int, timeout_s: float) -> bytes:
        try:
            line = self._exchange_line(
                json.dumps({"version": _PROTOCOL_VERSION, **request}).encode() + b"\n", timeout_s
            )
        except BaseException:  # Also Ctrl-C: the answer may still come.
            self.close()
            raise
        with suppress(ValueError, TypeError, KeyError):
            answer = parse_json(line)
            if "refused" in answer:
                raise self._refusal_error(answer, escape_invisible(str(answer["refused"])))
            if len(value := bytes.fromhex(answer[field])) == size:
                return value
        why = f"its answer is not one line of JSON with a {field} of {size} bytes in hexadecimal"
        raise self._signer_error("signer_bad_answer", "does not follow the protocol", why)

    def _exchange_line(self, unsent: bytes, timeout_s: float) -> bytes:
        """Write one line and read one, within the timeout, even if the process does not read."""
        process, received, until_s = self._process, b"", time.monotonic() + timeout_s
        assert process is not None
        assert process.stdin is not None
        assert process.stdout is not None
        os.set_blocking(process.stdin.fileno(), False)
        with selectors.DefaultSelector() as selector:
            selector.register(process.stdin, selectors.EVENT_WRITE)
            selector.register(process.stdout, selectors.EVENT_READ)
            while b"\n" not in received and len(received) < _MAX_ANSWER_BYTES:
                ready = selector.select(until_s - time.monotonic())
                if not ready:
                    raise self._signer_error(
                        "signer_timeout", f"did not answer within {timeout_s:g} s", "it was stopped"
                    )
                for key, _ in ready:
                    if key.fileobj is process.stdin:
                        try:
                            unsent = unsent[os.write(key.fd, unsent) :]
                        except BrokenPipeError:
                            unsent = b""  # Its last words, or its end, are read next.
                        if not unsent:
                            selector.unregister(process.stdin)
                    elif data := os.read(key.fd, _MAX_ANSWER_BYTES - len(received)):
                        received += data
                    else:
                        self.close()
                        status = process.returncode
                        why = f"signal {-status}" if status < 0 else f"exit status {status}"
                        raise self._signer_error("signer_ended", "ended without an answer", why)
        return received

    def _refusal_error(self, answer: dict[str, Any], why: str) -> SignerFailed:
        return SignerFailed("the signer refused", where=self.location, why=why, code="signer_refused")

    def _signer_error(self, code: str, what: str, why: str) -> SignerFailed:
        self.close()
        hint = "Check the signer's executable and its device, then try: p2pledger keys check FILE"
        return SignerFailed(f"the signer {what}", where=self.location, why=why, hint=hint, code=code)


def _stop_process(process: subprocess.Popen[bytes]) -> None:
    """Stop the signer by closing its input, on which a well-behaved one exits."""
    for pipe in (process.stdin, process.stdout):
        if pipe is not None:
            pipe.close()
    try:
        process.wait(_GRACE_S)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
