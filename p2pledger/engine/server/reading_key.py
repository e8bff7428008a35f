"""Lets services read as the node without its key, which can vote, and spend the node's fees and rewards.

Their sandbox shows them ``node.public`` in place of ``node.key``. It is the key file of a signer that never answers, so
they connect with the session key (``signers/session_keys.py``). It opens only client sessions, so that its holder
cannot take the node's place at its peers.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

import trio

from p2pledger.engine.directory.config import KEY_FILE, load_genesis, load_keypair
from p2pledger.engine.signers import session_keys
from p2pledger.engine.signers.external import ExternalSigner
from p2pledger.engine.signers.files import protected_fields
from p2pledger.engine.storage.files import sync_directory, write_durably
from p2pledger.primitives.errors import P2PLedgerError

_PUBLIC_FILE: Final = "node.public"
_POLL_INTERVAL_S: Final = 600.0


def write_public_key(path: Path, name: str, public_key: bytes) -> None:
    """Write a key file that cannot sign."""
    fields = protected_fields(name, ExternalSigner(["false"], public_key, directory="/"), None)
    write_durably(path, json.dumps(fields).encode(), mode=0o600)


def write_reading_key(directory: Path) -> None:
    """Write a node's session key and ``node.public``, if they are due. A node with a signer renews its own."""
    keypair, network_id = load_keypair(directory), load_genesis(directory).network_id
    path, public = directory / session_keys.SESSION_KEY_FILE, directory / _PUBLIC_FILE
    held = session_keys.load(path, keypair.public_key)
    if keypair.is_external:
        public.unlink(missing_ok=True)
    elif session_keys.is_renewal_due(held, network_id, is_client_only=True) or not public.exists():
        data = session_keys.generate_key_file(keypair, network_id, is_client_only=True)
        write_public_key(public, directory.name, keypair.public_key)
        write_durably(path, data, mode=0o600)


def hide_retired_keys(directory: Path) -> None:
    """Move a node's earlier keys into ``keys/``, which the sandboxes hide, and leave links to them.

    A key stays in place if ``keys/`` is read-only, or on another file system.
    """
    for folder in sorted(directory.glob("retired-*"), key=lambda path: path.stat().st_mtime_ns):  # Keeps their order.
        key, link = folder / KEY_FILE, Path("../../../keys", folder.name, KEY_FILE)
        if key.exists() and not key.is_symlink():
            with suppress(OSError):
                for parent in (link.parent.parent, link.parent):
                    (folder / parent).mkdir(0o700, exist_ok=True)
                    sync_directory(folder / parent.parent)
                key.rename(folder / link)
                key.symlink_to(link)
                sync_directory(folder / link.parent)


async def renew_reading_key(
    directory: Path, warn: Callable[[str], None], *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> None:
    """Keep the session key valid until cancelled. A failure does not stop the node."""
    while True:
        try:
            await trio.to_thread.run_sync(write_reading_key, directory, abandon_on_cancel=True)
        except (OSError, P2PLedgerError) as error:
            warn(f"warning: session_key_not_renewed: {error}")
        task_status.started()
        task_status = trio.TASK_STATUS_IGNORED
        await trio.sleep(_POLL_INTERVAL_S)
