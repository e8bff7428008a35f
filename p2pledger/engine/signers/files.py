"""Key files of format 2, for members and nodes: an encrypted seed, a signer's command, or a key's place in a token."""

from __future__ import annotations

import os
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from p2pledger.engine.signers.permissions import access_of_others
from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.keys import Keypair

PROTECTED_SCHEMA: Final = "p2pledger.key/2"
_EXAMPLE_SIGNER: Final = "p2pledger.engine.signers.example"


def protected_fields(name: str, keypair: Keypair, passphrase: str | None) -> dict[str, Any]:
    """Return a key file's fields: the key encrypted with ``passphrase``, or without one, an external key's location."""
    from p2pledger.engine.signers.encrypted import encrypt
    from p2pledger.engine.signers.external import ExternalSigner
    from p2pledger.engine.signers.hardware import Pkcs11Key

    head = {"schema": PROTECTED_SCHEMA, "name": name, "public_key": keypair.public_key.hex()}
    if isinstance(keypair, Pkcs11Key) and passphrase is None:
        place = {"module": keypair.token.module, "token": keypair.token.label, "label": keypair.label}
        return {**head, "pkcs11": {**place, "timeout_s": keypair.timeout_s}}
    if isinstance(keypair, ExternalSigner) and passphrase is None:
        signer = {"command": keypair.command, "directory": str(keypair.directory), "timeout_s": keypair.timeout_s}
        return {**head, "signer": signer}
    if passphrase is None:
        raise InvalidInput("an encrypted key is saved only with a passphrase", code="no_passphrase")
    return {**head, "encrypted": encrypt(keypair, passphrase)}


def load_protected_key(values: Mapping[str, Any], path: Path, passphrase: str | None = None) -> Keypair:
    """Return the file's key, without prompting or starting a signer. Raises BadConfiguration ``bad_key_file``."""
    from p2pledger.engine.signers.encrypted import EncryptedKey

    try:
        public_key = bytes.fromhex(values["public_key"])
        if len(public_key) != 32:
            raise ValueError("public_key does not have 32 bytes")
        if "signer" not in values and "pkcs11" not in values:
            return EncryptedKey(public_key, values["encrypted"], path, passphrase)
        if path.stat().st_uid not in (0, os.geteuid()) or access_of_others(path) & stat.S_IWOTH:
            raise ValueError(
                "it names a command to run, so you or root must own it, and others must not write to it (chmod 600)"
            )
        return _load_external_key(values, path, public_key)
    except KeyError as error:
        why = f"{error} is missing"
    except TypeError:
        why = "a field has the wrong type"
    except (ValueError, InvalidInput) as error:
        why = str(error)
    raise BadConfiguration("the key file cannot be used", where=str(path), why=why, code="bad_key_file")


def _load_external_key(values: Mapping[str, Any], path: Path, public_key: bytes) -> Keypair:
    from p2pledger.engine.signers.external import ExternalSigner
    from p2pledger.engine.signers.hardware import Pkcs11Key, Pkcs11Token
    from p2pledger.engine.signers.session_keys import SESSION_KEY_FILE

    if "signer" in values:
        signer = values["signer"]
        directory = path.parent / signer["directory"]
        command = signer["command"]
        if isinstance(command, list):  # Stored key files may name the example signer by its former path.
            command = [_EXAMPLE_SIGNER if word == "p2pledger.signers.example" else word for word in command]
        key = ExternalSigner(command, public_key, timeout_s=signer["timeout_s"], directory=directory)
    else:
        place = values["pkcs11"]
        token = Pkcs11Token(place["module"], place["token"])
        if unknown := sorted(place.keys() - {"module", "token", "label", "timeout_s"}):
            raise ValueError(f"pkcs11 has no field {unknown[0]!r}")
        key = Pkcs11Key(token, place["label"], public_key, timeout_s=place["timeout_s"], key_file=path)
    key.session_key_file = path.absolute().with_name(SESSION_KEY_FILE)  # It counts only if this key has signed it.
    return key
