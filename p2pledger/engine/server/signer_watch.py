"""A node's external signer, which may die, hang or lose its token while the node goes on.

The node signs within its steps, so its loop waits for each signature, but for one second at most. After a failure the
signer is *away*: every request fails at once, and the node observes. A task tests the signer in a thread, and tells the
node when it answers in time again. The same task renews the session key (``signers/session_keys.py``).
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from math import inf
from pathlib import Path
from time import perf_counter
from typing import Final

import trio

from p2pledger.engine.network.transport.opening import LogLine
from p2pledger.engine.signers import session_keys
from p2pledger.engine.signers.external import PROMPT_TIMEOUT_S, ExternalSigner
from p2pledger.engine.signers.hardware import Pkcs11Key
from p2pledger.engine.storage.files import write_durably
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.errors import SignerFailed
from p2pledger.primitives.hashing import HELLO_TAG
from p2pledger.primitives.keys import Delegation, Keypair

_SIGN_TIMEOUT_S: Final = 1.0
_START_TIMEOUT_S: Final = 5.0
"""How long a starting node waits for its signer."""
_TEST_INTERVAL_S: Final = 5.0
_BACKOFF_S: Final = Backoff(0.5, _TEST_INTERVAL_S)
"""The pauses between a failure and the next test. They grow until two tests in a row pass."""
_RENEWAL_RETRY_S: Final = 3_600.0
_TEST_MESSAGE: Final = HELLO_TAG + bytes(32)
"""The message signed in tests. It has the handshake's tag, which every signer allows, but opens no session."""


class WatchedSigner(Keypair):
    """A node key in an external signer, which fails fast while that signer is down. Sign only in the node's loop."""

    __setattr__ = object.__setattr__  # Unlike a plain key it has a state.

    def __init__(self, signer: Keypair, directory: Path, network_id: bytes, log: LogLine) -> None:
        assert isinstance(signer, ExternalSigner)
        super().__init__(signer.public_key, b"")
        self._signer, self._directory, self._network_id, self._log = signer, directory, network_id, log
        signer.sign_timeout_s = PROMPT_TIMEOUT_S  # Then a signer that hangs is replaced.
        self._fault = "it has not answered yet"
        self._failed = trio.Event()
        self._renew_at_s = -inf
        self._signing_ms = 0
        self.request: Callable[[Callable[[], bytes]], bytes] = _sign_with_timeout
        """Runs one of the node's signatures. The server wraps it in a timer."""

    @property
    def is_external(self) -> bool:
        return True

    @property
    def signer_fault(self) -> str:
        return self._fault

    @property
    def signing_ms(self) -> int:
        return self._signing_ms

    def session_key(self) -> tuple[Keypair, Delegation] | None:
        return self._signer.session_key()

    def sign(self, message: bytes) -> bytes:
        return self._request_signature(partial(self._signer.sign, message))

    def sign_transaction(self, message: bytes, body: bytes) -> bytes:
        return self._request_signature(partial(self._signer.sign_transaction, message, body), may_refuse=True)

    def _request_signature(self, sign: Callable[[], bytes], *, may_refuse: bool = False) -> bytes:
        if self.signer_fault:
            raise SignerFailed("the node's signer is unavailable", why=self.signer_fault, code="signer_away")
        began_s = perf_counter()
        try:
            signature = self.request(sign)
        except SignerFailed as error:
            if not (may_refuse and error.code == "signer_refused"):
                self._record_failure(error)
                self._failed.set()
            raise
        self._signing_ms = int(1_000 * (perf_counter() - began_s))
        return signature

    async def start(self, *, needs_session: bool) -> None:
        """Wait a little for the signer. With ``needs_session``, wait until handshakes can be signed."""
        if isinstance(self._signer, Pkcs11Key):
            with suppress(SignerFailed):  # The test reports it. A prompt must come before any deadline.
                self._signer.read_pin()
        with trio.move_on_after(_START_TIMEOUT_S):
            await self._test_signer()
        while needs_session and self.session_key() is None and not await self._test_signer():  # noqa: ASYNC110
            await trio.sleep(_TEST_INTERVAL_S)

    async def watch(self, returned: Callable[[], None]) -> None:
        """Test the signer until cancelled, and call ``returned`` after each absence."""
        pause_s = _BACKOFF_S.first
        while True:
            self._failed = trio.Event()
            if not self.signer_fault:
                with trio.move_on_after(_TEST_INTERVAL_S):
                    await self._failed.wait()
            if not self.signer_fault:
                if await self._test_signer():
                    pause_s = _BACKOFF_S.first
            else:
                await trio.sleep(pause_s)
                pause_s = _BACKOFF_S.after(pause_s)
                if await self._test_signer():
                    returned()

    async def _test_signer(self) -> bool:
        """Return whether the signer signs in time. It counts as back only if the test began after its failure."""
        was_away, sign = bool(self.signer_fault), partial(self._signer.sign, _TEST_MESSAGE)
        try:
            if was_away:  # Starting the signer and logging in may take longer.
                await trio.to_thread.run_sync(sign, abandon_on_cancel=True)
            await trio.to_thread.run_sync(_sign_with_timeout, sign, abandon_on_cancel=True)
        except SignerFailed as error:
            self._record_failure(error)
            return False
        await self._renew_session_key()
        if was_away:
            self._fault = ""
            self._log("info", "signer_available", ())
        return True

    async def _renew_session_key(self) -> None:
        def renew() -> None:
            data = session_keys.generate_key_file(self._signer, self._network_id)
            write_durably(self._directory / session_keys.SESSION_KEY_FILE, data, mode=0o600)

        if trio.current_time() >= self._renew_at_s and session_keys.is_renewal_due(
            self.session_key(), self._network_id
        ):
            try:
                await trio.to_thread.run_sync(renew, abandon_on_cancel=True)
            except (SignerFailed, OSError) as error:
                if isinstance(error, OSError) or error.code == "signer_refused":
                    self._renew_at_s = trio.current_time() + _RENEWAL_RETRY_S
                self._log("warning", "session_key_not_renewed", (("sentence", str(error)),))

    def _record_failure(self, error: SignerFailed) -> None:
        fault = f"{error.what}: {error.why}" if error.why else error.what
        if fault != self.signer_fault:
            self._fault = fault
            self._log("error", "signer_away", (("code", error.code), ("sentence", str(error))))


def _sign_with_timeout(sign: Callable[[], bytes]) -> bytes:
    """Sign in a thread, because ending or starting the signer's process can block too.

    A late signature is discarded.
    """
    result = Future[bytes]()

    def run() -> None:
        try:
            result.set_result(sign())
        except Exception as error:
            result.set_exception(error)

    threading.Thread(target=run, name="signer", daemon=True).start()
    try:
        return result.result(_SIGN_TIMEOUT_S)
    except TimeoutError:
        raise SignerFailed(f"the signer did not answer within {_SIGN_TIMEOUT_S:g} s", code="signer_timeout") from None
