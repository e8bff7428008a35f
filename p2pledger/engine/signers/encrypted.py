"""A seed under a passphrase: Argon2id derives a key, and XChaCha20-Poly1305 encrypts with it. Both are libsodium's."""

from __future__ import annotations

import os
import threading
import unicodedata
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from nacl.exceptions import CryptoError
from nacl.pwhash import argon2id
from nacl.secret import Aead

from p2pledger.engine.signers import passphrases
from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.text.saved_text import require_integer

_KDF_PASSES: Final = 3
_KDF_MEMORY_MIB: Final = 64
_MAX_KDF_PASSES: Final = 16
_MAX_KDF_MEMORY_MIB: Final = 1_024
_SEALED_BYTES: Final = Aead.NONCE_SIZE + 32 + Aead.MACBYTES
_MIN_PASSPHRASE_LENGTH: Final = 8
_MAX_PROMPT_ATTEMPTS: Final = 3

_entered_passphrases: Final[dict[Path, str]] = {}
"""Correct passphrases by key file, so that a command that loads a file several times asks only once."""
_prompt_lock: Final = threading.Lock()


def encrypt(keypair: Keypair, passphrase: str) -> dict[str, Any]:
    """Return the field ``encrypted`` of a key file. Raises InvalidInput ``bad_passphrase`` if that is too short."""
    if len(passphrase) < _MIN_PASSPHRASE_LENGTH:
        hint = f"Use at least {_MIN_PASSPHRASE_LENGTH} characters, preferably several random words"
        raise InvalidInput("the passphrase is too short", hint=hint, code="bad_passphrase")
    salt = os.urandom(argon2id.SALTBYTES)
    sealed = _derive_cipher(passphrase, salt, _KDF_PASSES, _KDF_MEMORY_MIB).encrypt(keypair.seed, keypair.public_key)
    return {"passes": _KDF_PASSES, "memory_mib": _KDF_MEMORY_MIB, "salt": salt.hex(), "sealed": sealed.hex()}


def _derive_cipher(passphrase: str, salt: bytes, passes: int, memory_mib: int) -> Aead:
    secret = unicodedata.normalize("NFKC", passphrase).encode("utf-8", "surrogateescape")  # Keyboards differ.
    try:
        return Aead(argon2id.kdf(Aead.KEY_SIZE, secret, salt, opslimit=passes, memlimit=memory_mib << 20))
    except CryptoError:
        raise BadConfiguration(f"an encrypted key needs {memory_mib} MiB of free memory", code="no_memory") from None


def environment_for(key_file: Path) -> dict[str, str] | None:
    """Return the environment for a child process that needs this key and cannot prompt; None if ours suffices."""
    return (
        {**os.environ, passphrases.PASSPHRASE_VARIABLE: _entered_passphrases[key_file]}
        if key_file in _entered_passphrases
        else None
    )


class EncryptedKey(Keypair):
    """A key that is decrypted at its first use. Malformed ``fields`` raise ValueError, KeyError or TypeError."""

    __setattr__ = object.__setattr__  # Unlike a plain key it has a state.

    def __init__(self, public_key: bytes, fields: Mapping[str, Any], path: Path, passphrase: str | None = None) -> None:
        super().__init__(public_key, b"")
        self._salt, self._encrypted_seed = bytes.fromhex(fields["salt"]), bytes.fromhex(fields["sealed"])
        self._kdf_passes, self._memory_mib = (require_integer(fields[name], name) for name in ("passes", "memory_mib"))
        if (len(self._salt), len(self._encrypted_seed)) != (argon2id.SALTBYTES, _SEALED_BYTES):
            raise ValueError("field salt or field sealed of the encrypted key has the wrong length")
        if not (1 <= self._kdf_passes <= _MAX_KDF_PASSES and 1 <= self._memory_mib <= _MAX_KDF_MEMORY_MIB):
            raise ValueError(f"passes must be 1 to {_MAX_KDF_PASSES}, and memory_mib 1 to {_MAX_KDF_MEMORY_MIB}")
        self._path, self._passphrase = path, passphrase
        self._decrypted_key: Keypair | None = None

    @property
    def seed(self) -> bytes:
        return self._unlock_keypair().seed

    def unlock(self) -> None:
        self._unlock_keypair()

    def sign(self, message: bytes) -> bytes:
        return self._unlock_keypair().sign(message)

    def _unlock_keypair(self) -> Keypair:
        if self._decrypted_key is None:
            given = (
                passphrases.passphrase_from_environment(self._path) if self._passphrase is None else self._passphrase
            )
            with _prompt_lock:
                self._decrypted_key = self._decrypt_with_prompt() if given is None else self._decrypt(given)
        if self._decrypted_key is None:
            raise BadConfiguration(
                "the key cannot be decrypted",
                where=str(self._path),
                why="the passphrase is wrong, or the file is damaged",
                hint=f"The passphrase is read from {passphrases.PASSPHRASE_FILE_VARIABLE}, "
                f"else {passphrases.PASSPHRASE_VARIABLE}, else the terminal",
                code="wrong_passphrase",
            )
        return self._decrypted_key

    def _decrypt_with_prompt(self) -> Keypair | None:
        for attempt in range(_MAX_PROMPT_ATTEMPTS):
            prompt = "Wrong. Passphrase" if attempt else "Passphrase"
            passphrase = _entered_passphrases.pop(self._path, None) or passphrases.prompt_passphrase(self._path, prompt)
            if plain := self._decrypt(passphrase):
                _entered_passphrases[self._path] = passphrase
                return plain
        return None

    def _decrypt(self, passphrase: str) -> Keypair | None:
        cipher = _derive_cipher(passphrase, self._salt, self._kdf_passes, self._memory_mib)
        try:
            plain = Keypair.from_seed(cipher.decrypt(self._encrypted_seed, self.public_key))
        except CryptoError:
            return None
        return plain if plain.public_key == self.public_key else None
