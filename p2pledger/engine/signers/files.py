"""Key files of format 2, which hold an encrypted seed or the command of a signer. Members and nodes share it."""

from __future__ import annotations

import os
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.keys import Keypair

__all__ = ["PROTECTED_SCHEMA", "protected_fields", "protected_key"]

PROTECTED_SCHEMA: Final = "p2pledger.key/2"


def protected_fields(name: str, keypair: Keypair, passphrase: str | None) -> dict[str, Any]:
    """Return the file's content: a signer's command if there is no passphrase, otherwise the encrypted key."""
    from p2pledger.engine.signers.encrypted import encrypt
    from p2pledger.engine.signers.external import ExternalSigner

    head = {"schema": PROTECTED_SCHEMA, "name": name, "public_key": keypair.public_key.hex()}
    if isinstance(keypair, ExternalSigner) and passphrase is None:
        signer = {"command": keypair.command, "directory": str(keypair.directory), "timeout_s": keypair.timeout_s}
        return {**head, "signer": signer}
    if passphrase is None:
        raise InvalidInput("an encrypted key is saved only with a passphrase", code="no_passphrase")
    return {**head, "encrypted": encrypt(keypair, passphrase)}


def protected_key(values: Mapping[str, Any], path: Path, passphrase: str | None = None) -> Keypair:
    """Return the file's key, without prompting or starting a program. Raises BadConfiguration ``bad_key_file``."""
    from p2pledger.engine.signers.encrypted import EncryptedKey
    from p2pledger.engine.signers.external import ExternalSigner

    try:
        public_key = bytes.fromhex(values["public_key"])
        if len(public_key) != 32:
            raise ValueError("public_key does not have 32 bytes")
        if "signer" not in values:
            return EncryptedKey(public_key, values["encrypted"], path, passphrase)
        signer, found = values["signer"], path.stat()
        if found.st_uid not in (0, os.geteuid()) or found.st_mode & (stat.S_IWGRP | stat.S_IWOTH):
            raise ValueError("it names a program to run, so it must be yours and closed to others (chmod 600)")
        directory = path.parent / signer["directory"]
        return ExternalSigner(signer["command"], public_key, timeout_s=signer["timeout_s"], directory=directory)
    except KeyError as error:
        why = f"{error} is missing"
    except TypeError:
        why = "a field has the wrong type"
    except (ValueError, InvalidInput) as error:
        why = str(error)
    raise BadConfiguration("the key file cannot be used", where=str(path), why=why, code="bad_key_file")
