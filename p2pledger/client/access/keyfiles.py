"""Key files, and development keys that anybody can compute."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Sequence
from dataclasses import field
from hashlib import sha256
from pathlib import Path
from typing import Final
from urllib.parse import quote

from p2pledger.engine.directory.config import KEY_FILE, load_keypair
from p2pledger.engine.directory.restore_detection import is_marked_original, mark_original
from p2pledger.engine.interruption import defer_interruption
from p2pledger.engine.signers.files import PROTECTED_SCHEMA, load_protected_key, protected_fields
from p2pledger.engine.signers.retired import current_path
from p2pledger.engine.storage.files import read_bounded, write_durably
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.text.saved_text import parse_json_file, require_text

_KEY_SCHEMA: Final = "p2pledger.key/1"
_MAX_STEM_BYTES: Final = 200


@dataclass(frozen=True, slots=True)
class KeyFile:
    """A key on disk, readable by its owner only: plain, encrypted, or held by an external signer or a token."""

    name: str
    keypair: Keypair = field(repr=False)

    def save(self, path: str | Path, passphrase: str | None = None) -> None:
        """Write the file, encrypted if there is a passphrase. Raises InvalidInput rather than overwrite a key."""
        self._write(Path(path), passphrase, fresh=True)

    @classmethod
    def set_passphrase(cls, path: Path, ask: Callable[[], str | None]) -> KeyFile:
        """Rewrite a key file atomically. ``ask`` returns the new passphrase, or None to decrypt the key."""
        there = cls.load(path)
        was_original = path.name == KEY_FILE and is_marked_original(path.parent)
        plain, passphrase = cls(there.name, Keypair.from_seed(there.keypair.seed)), ask()
        with defer_interruption():
            plain._write(path, passphrase, fresh=False)
            if was_original:  # The new file must not make the node take its directory for a copy.
                mark_original(path.parent)
        return cls.load(path)

    def _write(self, path: Path, passphrase: str | None, *, fresh: bool) -> None:
        from p2pledger.engine.signers.encrypted import EncryptedKey
        from p2pledger.engine.signers.external import ExternalSigner

        if passphrase is not None or isinstance(self.keypair, EncryptedKey | ExternalSigner):
            values = protected_fields(self.name, self.keypair, passphrase)
        else:
            public_key, seed = self.keypair.public_key.hex(), self.keypair.seed.hex()
            values = {"schema": _KEY_SCHEMA, "name": self.name, "public_key": public_key, "secret_seed": seed}
            if path.name == KEY_FILE and not fresh:
                values = {"public_key": public_key, "seed": seed}
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            # To replace a link would leave the old key where the link leads.
            target = path if fresh else path.resolve()
            write_durably(target, f"{json.dumps(values, indent=2)}\n".encode(), mode=0o600, fresh=fresh)
        except FileExistsError:
            raise _key_exists_error(path) from None
        except OSError as error:
            raise InvalidInput(
                f"the key file {path} cannot be written", why=error.strerror or str(error), code="key_not_written"
            ) from None

    @classmethod
    def load(cls, path: str | Path, passphrase: str | None = None) -> KeyFile:
        """Load a member's or a node's key file. Raises BadConfiguration if it is missing or invalid.

        An encrypted key is opened at its first use: by ``passphrase``, else by the environment, else by a prompt.
        """
        path = Path(path)
        try:
            values = parse_json_file(
                read_bounded(path), str(path), "key file", error=BadConfiguration, code="bad_key_file"
            )
            if path.name == KEY_FILE and "schema" not in values:
                return cls(path.absolute().parent.name or path.stem, load_keypair(path.parent))
            schema = values["schema"]
            if schema == PROTECTED_SCHEMA:
                name, keypair = (
                    require_text(values["name"], "name").strip(),
                    load_protected_key(values, path, passphrase),
                )
                vars(keypair)["is_retired"] = current_path(path) != path
                return cls(name, keypair)
            if schema != _KEY_SCHEMA:
                raise BadConfiguration(f"the key file has the schema {schema!r}", where=str(path), code="bad_key_file")
            keypair = Keypair.from_seed(bytes.fromhex(values["secret_seed"]))
            name, public_key = require_text(values["name"], "name").strip(), bytes.fromhex(values["public_key"])
        except FileNotFoundError:
            raise BadConfiguration("there is no such key file", where=str(path), code="no_key") from None
        except OSError as error:
            why = error.strerror or str(error)
            raise BadConfiguration("the key file cannot be read", where=str(path), why=why, code="unreadable") from None
        except (ValueError, KeyError, TypeError) as error:
            why = str(error)
            if isinstance(error, KeyError):
                why = f"{error} is missing"
            elif isinstance(error, TypeError):
                why = "its content is not an object with string values"
            raise BadConfiguration("this is not a key file", where=str(path), why=why, code="bad_key_file") from None
        if keypair.public_key != public_key:
            raise BadConfiguration("the file's public key does not match its secret key", where=str(path))
        return cls(name, keypair)


def require_no_key(path: Path) -> None:
    """Raise InvalidInput ``key_exists`` if the file exists."""
    if os.path.lexists(path):
        raise _key_exists_error(path)


def _key_exists_error(path: Path) -> InvalidInput:
    hint = "Keys are never overwritten: choose another name"
    return InvalidInput(f"the key file {path} exists already", hint=hint, code="key_exists")


def key_path(folder: Path, name: str) -> Path:
    """Return the path of the key file for a name.

    The path is always directly inside the folder, and different names get different files.
    """
    stem = re.sub(r"^\.|[/\\%\x00-\x1f]", lambda found: quote(found[0], safe="").replace(".", "%2E"), name)
    if len(data := stem.encode()) > _MAX_STEM_BYTES:
        stem = f"{data[:128].decode(errors='ignore')}%%{sha256(data).hexdigest()}"
    return folder / f"{stem}.json"


def listed_names(files: Sequence[tuple[str, str]]) -> list[str]:
    """Return the name under which each key is listed, given the sorted file names, each with the name in its file.

    If several files contain the same name, the last one keeps it, and the others are listed under their file names.
    """
    last = {name: file for file, name in files}
    return [name if last[name] == file else file for file, name in files]


def development_keypair(seed: int, purpose: str, name: str) -> Keypair:
    """Derive a DEV KEY, which anybody who knows the seed can compute. Use it for tests, never for real assets."""
    return Keypair.from_seed(sha256(f"p2pledger dev key/{seed}/{purpose}/{name}".encode()).digest())
