"""Lets a running client take over the keys that ``keys rotate`` writes (``cluster/key_rotation.py``)."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.engine.rpc.failover import Failover
from p2pledger.engine.signers.retired import current_path
from p2pledger.engine.signers.stopping import stop_signers
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.policies import MAX_POLICY_KEYS

_POLL_INTERVAL_S: Final = 1.0


def spare_keys(directory: Path, genesis: Genesis) -> Iterator[Keypair]:
    """Yield a directory's newest keys, one of which may have replaced a member's key."""
    founders = {key for member in genesis.members for key, _ in member.policy.keys}
    with suppress(OSError, P2PLedgerError):
        paths = [path for path in (directory / "keys").glob("*.json") if current_path(path) == path]
        for path in sorted(paths, key=lambda path: -path.stat().st_mtime)[:MAX_POLICY_KEYS]:
            if (keypair := KeyFile.load(path).keypair).public_key not in founders:
                yield keypair


def follow_rotations(client: Failover, path: Path) -> None:
    """Watch a key file, or a folder of them, for as long as the client is open."""
    client.start_task(partial(_follow, client, path.absolute()))


async def _follow(client: Failover, path: Path) -> None:
    folder = _folder_of(path)
    loaded: dict[bytes, Keypair] = {}
    seen_ns, reported = 0, ""
    try:
        while True:
            await trio.sleep(_POLL_INTERVAL_S)
            try:
                if seen_ns == (changed_ns := _changed_ns(folder)):
                    continue
                successors = await trio.to_thread.run_sync(_read_successors, folder, path)
                for old, new in successors.items():
                    if old != new.public_key:
                        await client.replace_key(old, loaded.setdefault(new.public_key, new))
                if all(old != new.public_key for old, new in successors.items()):  # Else a file is about to change.
                    seen_ns = changed_ns
            except (OSError, P2PLedgerError) as error:
                if reported != (reported := str(error)):
                    logging.getLogger("p2pledger").warning("a rotated key cannot be used yet: %s", error)
    finally:
        await stop_signers(loaded.values())


def _folder_of(path: Path) -> Path:
    return path if path.is_dir() else path.parent


def _changed_ns(folder: Path) -> int:
    return folder.stat().st_mtime_ns if folder.exists() else 0


def _read_successors(folder: Path, watched: Path) -> dict[bytes, Keypair]:
    return {
        KeyFile.load(path).keypair.public_key: KeyFile.load(current).keypair
        for path in folder.glob("*-before-*")
        if (current := current_path(path)) != path and watched in (folder, current) and current.exists()
    }
