"""Ed25519 keys in a hardware security module, by PKCS#11: an external signer that runs ``pkcs11_driver.py``."""

from __future__ import annotations

import os
import sys
import threading
from dataclasses import dataclass, field
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

from p2pledger.engine.signers import pins
from p2pledger.engine.signers.external import ExternalSigner
from p2pledger.primitives.errors import InvalidInput, SignerFailed

_DRIVER_PATH: Final = Path(__file__).absolute().with_name("pkcs11_driver.py")
_MAX_LABEL_BYTES: Final = 255
_PIN_HINT: Final = "Correct the PIN. To try the same one again, run: p2pledger keys check FILE"
_FAILURE_MESSAGES: Final = {
    "no_module": ("the PKCS#11 module does not start", "Check the library's path, its configuration and the device"),
    "no_token": ("no token has the label {token!r}", "Check the label, and that the device is connected"),
    "ambiguous_token": ("the token label {token!r} is not unique", "Give each token its own label"),
    "no_ed25519": ("token {token!r} cannot sign with Ed25519", ""),
    "wrong_pin": ("token {token!r} rejected the PIN", _PIN_HINT),
    "pin_not_tried": ("the PIN was not sent to token {token!r}", _PIN_HINT),
    "pin_locked": ("the PIN of token {token!r} cannot be used", "Log in or reset the PIN with the vendor's tool"),
    "no_token_key": ("token {token!r} has no key with the label {label!r}", ""),
    "ambiguous_key": ("the key label {label!r} is not unique in token {token!r}", "Rename the other keys"),
    "key_exists": ("token {token!r} already has a key with the label {label!r}", "Choose another label"),
    "token_failed": ("token {token!r} failed", "Check the device, then try: p2pledger keys check FILE"),
}
"""The error message and the hint for each failure code of the PKCS#11 driver."""

_accepted_pins: Final[dict[Pkcs11Token, str]] = {}
"""Typed PINs that were right, so that a command with several keys in one token asks only once."""
_login_locks: Final[dict[Pkcs11Token, threading.Lock]] = {}
"""A lock for each token. Its keys log in one after another, so that only the first can try a wrong PIN."""


@dataclass(frozen=True, slots=True)
class Pkcs11Token:
    """A token by its ``label``, and the path of the vendor's PKCS#11 library. It needs the extra ``pkcs11``.

    Without a ``pin``, that comes from P2PLEDGER_PIN_FILE, else P2PLEDGER_PIN, else the terminal. Failures raise
    ``SignerFailed``.
    """

    module: str | Path
    label: str
    pin: str | None = field(default=None, repr=False, compare=False)

    def __post_init__(self) -> None:
        _require_text(self.label, "the label of a token")
        module = os.fspath(self.module)
        _require_text(module, "the path of a PKCS#11 module", 4_096)
        # A bare name is left to the system's search for libraries.
        object.__setattr__(self, "module", os.path.abspath(module) if os.sep in module else module)

    def key(self, label: str, *, timeout_s: float = 30.0) -> Pkcs11Key:
        """Return the key with this label."""
        return Pkcs11Key(self, label, timeout_s=timeout_s)

    def generate(self, label: str, *, timeout_s: float = 30.0) -> Pkcs11Key:
        """Generate a sensitive key that cannot be extracted. The label must be new in the token."""
        return Pkcs11Key(self, label, timeout_s=timeout_s, generate=True)

    def generate_for(self, owner: str, purpose: str) -> Pkcs11Key:
        """Generate a key under a new label that says whose it is."""
        return self.generate(f"{owner[:40]} {purpose} {os.urandom(4).hex()}")


class Pkcs11Key(ExternalSigner):
    """A key in a token. It logs in at the first use, or at once if no ``public_key`` is given."""

    _inherits_directory = True

    def __init__(
        self,
        token: Pkcs11Token,
        label: str,
        public_key: bytes = b"",
        *,
        timeout_s: float = 30.0,
        generate: bool = False,
        key_file: Path | None = None,
    ) -> None:
        _require_text(label, "the label of a key")
        self.token, self.label = token, label
        self.rejections = pins.RejectedPins(f"{token.module}\n{token.label}", key_file)
        self._should_generate, self._entered_pin = generate, ""
        super().__init__([sys.executable, "-P", str(_DRIVER_PATH)], public_key, timeout_s=timeout_s, directory="/")
        self._should_generate = False

    @property
    def location(self) -> str:
        return str(self.token.module)

    def read_pin(self) -> str:
        """Return the PIN. A file is read each time, so it can be corrected while a node runs."""
        pin = self.token.pin or pins.pin_from_environment(self.token.label)
        if pin is None:
            pin = self._entered_pin = (
                self._entered_pin or _accepted_pins.get(self.token) or pins.prompt_pin(self.token.label)
            )
        if not pin.isprintable():
            raise SignerFailed("the PIN is not printable text", code="no_pin")
        return pin

    def _start(self) -> bytes:
        if find_spec("pkcs11") is None:
            hint = "Run pip install 'p2pledger[pkcs11]'"
            raise SignerFailed("a key in a hardware module needs python-pkcs11", hint=hint, code="missing_extra")
        with _login_locks.setdefault(self.token, threading.Lock()):
            pin = self.read_pin()  # No other process waits for a prompt.
            with self.rejections.lock(2 * self.timeout_s):
                return self._log_in(pin)

    def _log_in(self, pin: str) -> bytes:
        if pin in self.rejections:
            raise self._refusal_error(
                {"code": "wrong_pin"}, "the PIN was not tried again, because that could lock the token"
            )
        which = {"module": self.token.module, "token": self.token.label, "label": self.label}
        try:
            public_key = self._launch(
                **which, pin=pin, generate=self._should_generate, first_try_only=self.rejections.is_unrecordable
            )
        except SignerFailed as error:
            if error.code == "wrong_pin":
                self.rejections.add(pin)
                _accepted_pins.pop(self.token, None)
            raise
        if self._entered_pin:
            _accepted_pins[self.token] = self._entered_pin
        return public_key

    def _sign(self, message: bytes, **more: str) -> bytes:
        """Sign a message. A token drops idle sessions, and all on a restart, so a failed session is reopened once."""
        with self._lock:
            was_open = self._process is not None
            try:
                return super()._sign(message)
            except SignerFailed as error:
                if not was_open or error.code != "token_failed":
                    raise
            return super()._sign(message)

    def _refusal_error(self, answer: dict[str, Any], why: str) -> SignerFailed:
        self.close()
        what, hint = _FAILURE_MESSAGES[answer["code"]]
        what = what.format(token=self.token.label, label=self.label)
        return SignerFailed(what, where=self.location, why=why, hint=hint, code=answer["code"])


def _require_text(text: object, what: str, max_bytes: int = _MAX_LABEL_BYTES) -> None:
    if not (isinstance(text, str) and text.isprintable() and 0 < len(text.encode()) <= max_bytes):
        raise InvalidInput(f"{what} must be printable text of 1 to {max_bytes:,} bytes", code="usage")
