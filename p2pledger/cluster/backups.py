"""Backups of an institution, and the new node key that a restored node gets.

A backup is a ZIP file of its public files, its block log and snapshots, its own queues and its application. It holds
no key and no vote log. So a restored node cannot vote with the old key. With an old vote log it could cast conflicting
votes in recent views.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import time
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import mkdtemp
from typing import IO, Any, Final

from p2pledger.client.access.consortium import load_genesis, node_directory
from p2pledger.client.access.empty_directory import build_directory
from p2pledger.client.access.institution import Institution
from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.cluster.admitting import write_admission
from p2pledger.engine import system
from p2pledger.engine.directory.config import (
    KEY_FILE,
    NEVER_VOTED_FILE,
    SNAPSHOTS_FOLDER,
    load_config,
    write_keypair,
)
from p2pledger.engine.directory.contacts import Contacts, host_and_port
from p2pledger.engine.directory.restore_detection import VIEW_FILE, mark_original
from p2pledger.engine.directory.signed_files import require_number_within
from p2pledger.engine.interruption import defer_interruption
from p2pledger.engine.server.integrity.scrubbing import Progress
from p2pledger.engine.server.reading_key import hide_retired_keys
from p2pledger.engine.server.store.store_copies import copy_chain
from p2pledger.engine.signers.files import PROTECTED_SCHEMA
from p2pledger.engine.signers.hardware import Pkcs11Key, Pkcs11Token
from p2pledger.engine.signers.passphrases import passphrase_for_new_key
from p2pledger.engine.signers.session_keys import SESSION_KEY_FILE
from p2pledger.engine.storage.batch_files import FILE_PATTERN, list_batch_files, read_file_parts
from p2pledger.engine.storage.copies import copy_database, read_anchor_height, reassign_store, verify_block_log
from p2pledger.engine.storage.damage_reports import report_damage
from p2pledger.engine.storage.database import CHAIN, Connection, is_present
from p2pledger.engine.storage.errors import DamagedStore, UnknownFormat
from p2pledger.engine.storage.files import VOTES_FILE, remove_durably, sync_directory
from p2pledger.engine.storage.log_recovery import apply_log_entries, logged_entries
from p2pledger.engine.storage.scratch import remove_abandoned_scratch, require_space, scratch_in
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.engine.storage.tables import CHAIN_FILE
from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.text.parsers import parse_json

_MANIFEST: Final = "backup.json"
_SCHEMA: Final = "p2pledger.backup/1"
_MAX_TIME_MS: Final = 2**47
_REKEY_BYTES: Final = 2**20
"""The room that a change of the node key needs."""
_KEPT: Final = re.compile(
    r"card\.toml|genesis\.bin|network\.json|audit-exceptions\.db|messages/(settings\.toml|\w+\.db)"
    r"|nodes/[^./][^/]*/(genesis\.bin|(config|contacts|rules)\.json|network\.toml|chain\.db"
    rf"|{FILE_PATTERN}|snapshots/\d+\.snapshot|drafts/\w+/\w+\.draft"
    r"|application/[0-9a-f]{64}\.(py|package|replacement))"
)
"""A pattern of the only paths that are written to a backup, or accepted from one."""


def back_up(institution: Institution, path: Path) -> int:
    """Write a backup to a new file atomically, whether or not the node is running. Return the backup's final height."""
    directory, folder = institution.directory, institution.node_folder
    network_id, height, time_ms = load_genesis(directory).network_id, 0, time.time_ns() // 1_000_000
    remove_abandoned_scratch(path.parent)
    if path.exists():
        raise InvalidInput(
            f"{path} exists already", hint="A backup is never overwritten: choose another file", code="exists"
        )
    if not path.parent.is_dir():
        raise InvalidInput(f"{path.parent} is not a directory", code="no_directory")
    with ExitStack() as stack:
        scratch = stack.enter_context(scratch_in(path.parent))
        files = copy_chain(folder, scratch, stack)
        if (scratch / CHAIN_FILE).exists():
            height = verify_block_log(scratch, partial(_is_beyond_repair, folder), folder)
            _require_anchor(scratch, network_id)
            files[folder / CHAIN_FILE] = stack.enter_context((scratch / CHAIN_FILE).open("rb"))
        with (scratch / "backup").open("wb") as out:
            os.fchmod(out.fileno(), 0o600)  # It holds everybody's books.
            with zipfile.ZipFile(out, "w") as archive:
                about = {"schema": _SCHEMA, "name": folder.name, "network": network_id.hex(), "height": height}
                archive.writestr(_MANIFEST, json.dumps({**about, "time_ms": time_ms}))
                for source, file in files.items():
                    _add(archive, source.relative_to(directory), file)
                for source in list_batch_files(folder):
                    _add_batch_file(archive, source.relative_to(directory), source)
                for source in _small_files(directory):
                    copy = source
                    if source.suffix == ".db":
                        copy_database(source, copy := scratch / source.name)
                    with copy.open("rb") as file:
                        _add(archive, source.relative_to(directory), file)
            out.flush()
            system.sync_file(out.fileno())
        (scratch / "backup").rename(path)
    sync_directory(path.parent)
    return height


def _is_beyond_repair(folder: Path, item: int | bytes) -> bool:
    """Return whether the node has already tried and failed to repair a damaged block or batch.

    Such damage must not prevent every backup. Any other damage is reported to the node for repair.
    """
    for damage in Progress.load(folder).findings:
        if item.hex() in damage.why if isinstance(item, bytes) else damage.item == ("block", item):
            return True
    report_damage(folder, item)
    return False


def _require_anchor(scratch: Path, network_id: bytes) -> None:
    """Raise DamagedStore if the copied block log is pruned, and its anchor snapshot is missing or damaged."""
    if anchor := read_anchor_height(scratch):
        snapshot, _ = Snapshots(scratch / SNAPSHOTS_FOLDER, network_id=network_id).newest(at_most_height=anchor)
        if snapshot is None or snapshot.height != anchor:
            why, hint = (
                "the blocks below it are pruned",
                "Try again after the node has taken a newer snapshot and pruned up to it",
            )
            raise DamagedStore(f"the snapshot of height {anchor} is missing or damaged", why=why, hint=hint)


def _small_files(directory: Path) -> Iterator[Path]:
    for pattern in ("*", "messages/*", "nodes/*/*", "nodes/*/drafts/*/*", "nodes/*/application/*"):
        for path in sorted(directory.glob(pattern)):
            if not path.name.startswith(CHAIN_FILE) and _KEPT.fullmatch(path.relative_to(directory).as_posix()):
                yield path


def _add(archive: zipfile.ZipFile, name: Path, file: IO[bytes]) -> None:
    with archive.open(name.as_posix(), "w", force_zip64=True) as entry:
        shutil.copyfileobj(file, entry)


def _add_batch_file(archive: zipfile.ZipFile, name: Path, source: Path) -> None:
    with source.open("rb") as file, archive.open(name.as_posix(), "w", force_zip64=True) as entry:
        for part in read_file_parts(file.fileno()):
            entry.write(part)


def restore(
    path: Path,
    directory: Path,
    *,
    address: str = "",
    listen: str = "",
    member_key: Path | None = None,
    encrypt: bool = False,
    token: Pkcs11Token | None = None,
) -> tuple[Institution, int]:
    """Restore a backup into a new directory with a new node key. Return the institution and its final height.

    Raises BadConfiguration ``bad_backup`` or DamagedStore, and then leaves the directory empty or absent.
    """
    with _open_backup(path):  # A mistyped file must change nothing.
        pass
    if member_key is not None:
        KeyFile.load(member_key)
    with build_directory(directory, [path, member_key]) as built:
        _unpack(path, built)
        institution = Institution.load(built)
        institution.pin_block(institution.network())
        folder, config = institution.node_folder, load_config(institution.node_folder)
        height = verify_block_log(folder, bool) if (folder / CHAIN_FILE).exists() else 0
        if address or listen:
            host, port = host_and_port(listen or address)
            config = replace(config, address=address or config.address, listen_host=host, listen_port=port)
        institution.save_config(config)
        institution = replace(institution, card=replace(institution.card, address=config.address).check())
        institution.member_key_file.parent.mkdir(mode=0o700)
        if member_key is not None:
            institution.import_member_key(member_key)
        final_folder = node_directory(directory, institution.card.name)
        institution = rekey(institution, encrypt=encrypt, token=token, final_folder=final_folder)
        write_admission(institution, is_new_key=True)
    return replace(institution, directory=directory), height


@contextmanager
def _open_backup(path: Path) -> Iterator[tuple[zipfile.ZipFile, dict[str, Any]]]:
    """Yield a backup and its manifest. A format error, also in the block, becomes BadConfiguration ``bad_backup``."""
    try:
        with zipfile.ZipFile(path) as archive:
            with archive.open(_MANIFEST) as file:
                manifest = parse_json(file.read(4_096))
            if manifest["schema"] != _SCHEMA:
                raise ValueError(f"its schema is {manifest['schema']!r}, not {_SCHEMA!r}")
            yield archive, manifest
    except (zipfile.BadZipFile, zlib.error, EOFError, KeyError, TypeError, ValueError, RuntimeError) as error:
        what, hint = "this file is not a backup, or is damaged", "Use another backup"
        raise BadConfiguration(what, where=str(path), why=str(error), hint=hint, code="bad_backup") from None


def describe_backup(path: Path) -> tuple[int, int]:
    """Return when a backup was made, in Unix milliseconds, and the bytes that it restores.

    Releases up to 0.6.0 recorded only the local time of their machine, which is read in this machine's time zone.
    """
    with _open_backup(path) as (archive, manifest):
        local_ms = 1_000 * int(time.mktime((*archive.getinfo(_MANIFEST).date_time, 0, 0, -1)))
        time_ms = require_number_within(manifest.get("time_ms", local_ms), "its time", 0, _MAX_TIME_MS)
        return time_ms, sum(entry.file_size for entry in archive.infolist())


def _unpack(path: Path, directory: Path) -> None:
    with _open_backup(path) as (archive, _):
        entries = [entry for entry in archive.infolist() if entry.filename != _MANIFEST]
        if (needed := sum(entry.file_size for entry in entries)) > shutil.disk_usage(directory).free:
            what = f"the disk has no room for {needed:,} bytes"
            raise InvalidInput(what, where=str(directory), code="file_system")
        for entry in entries:
            if not _KEPT.fullmatch(entry.filename):
                raise ValueError(f"the backup contains the unexpected file {entry.filename!r}")
            target = directory / entry.filename
            for parent in reversed(Path(entry.filename).parents):
                (directory / parent).mkdir(mode=0o700, exist_ok=True)
            with archive.open(entry) as file, target.open("xb") as out:
                os.fchmod(out.fileno(), 0o600)
                shutil.copyfileobj(file, out)
                out.flush()
                system.sync_file(out.fileno())
        for parent in {parent for entry in entries for parent in Path(entry.filename).parents}:
            sync_directory(directory / parent)


def rekey(
    institution: Institution,
    *,
    encrypt: bool = False,
    token: Pkcs11Token | None = None,
    key: Keypair | None = None,
    final_folder: Path | None = None,
) -> Institution:
    """Give a stopped node a new key, and keep its blocks. The old key and vote log move to ``retired-*/``.

    The new key is encrypted, generated in a ``token``, or an unused external ``key``; by default it is protected like
    the old one. The old key is retired only after every check. If the process is killed, the node cannot vote with the
    old key, and a second call finishes the work. A prompt names ``final_folder``, if the node will move there.
    """
    folder, network_id = institution.node_folder, load_genesis(institution.directory).network_id
    old_key = institution.card.node_key
    with institution.lock_node_directory():
        if key is not None:
            _require_unused(institution, key)
        elif not encrypt and token is None:
            encrypt, token = _protection_of(folder)
        require_space(folder, _REKEY_BYTES)
        institution.save_card()  # It must be writable.
        Contacts.rebuild(folder)
        contacts = Contacts.load(folder) or Contacts()
        with suppress(DamagedStore, UnknownFormat):  # Only a chain.db that cannot be opened prevents a new key.
            apply_log_entries(folder, logged_entries(folder))
        if is_present(folder, CHAIN):
            with closing(Connection(folder, CHAIN)) as chain:
                chain.check_owner(network_id, None)
        passphrase = passphrase_for_new_key((final_folder or folder) / KEY_FILE) if encrypt else None
        keypair = key or (token.generate_for(folder.name, "node") if token else Keypair.from_seed(os.urandom(32)))
        with defer_interruption():
            _retire_key(folder, old_key)
            remove_durably(folder / NEVER_VOTED_FILE)
            remove_durably(folder / SESSION_KEY_FILE)
            contacts.by_key.pop(bytes.fromhex(old_key), None)
            contacts.save(folder)
            reassign_store(folder, network_id, keypair.public_key)
            institution = replace(institution, card=replace(institution.card, node_key=keypair.public_key.hex()))
            institution.save_card()
            if encrypt or keypair.is_external:
                KeyFile(folder.name, keypair).save(folder / KEY_FILE, passphrase)
            else:
                write_keypair(folder, keypair)
            mark_original(folder)
            hide_retired_keys(folder)
    return institution


def _retire_key(folder: Path, public_key: str) -> None:
    """Move the node key and its vote log to a new folder, or to the one that a killed run has begun to fill."""
    if not (files := [*folder.glob(KEY_FILE), *folder.glob(f"{VOTES_FILE}*"), *folder.glob(f"{VIEW_FILE}*")]):
        return
    prefix = f"retired-{public_key[:8]}-"
    begun = (path for path in folder.glob(f"{prefix}*") if not any(os.path.lexists(path / x.name) for x in files))
    retired = next(begun, None) or Path(mkdtemp(prefix=prefix, dir=folder))
    for file in files:
        file.rename(retired / file.name)
    sync_directory(retired)
    sync_directory(folder)


def _protection_of(folder: Path) -> tuple[bool, Pkcs11Token | None]:
    """Return whether the node's key is encrypted, and its PKCS#11 token.

    After an interrupted rekey, the last retired key is examined.
    """
    retired = sorted(folder.glob(f"retired-*/{KEY_FILE}"), key=lambda path: path.parent.stat().st_mtime_ns)
    paths = [*retired, *folder.glob(KEY_FILE)]
    data = paths[-1].read_bytes() if paths else b""  # A damaged file is a reason for a new key, so it is not parsed.
    if b'"signer":' not in data and b'"pkcs11":' not in data:
        return PROTECTED_SCHEMA.encode() in data, None
    if isinstance(old := KeyFile.load(paths[-1]).keypair, Pkcs11Key):
        return False, old.token
    raise InvalidInput(
        "the node key is held by an external signer, which cannot be asked for a new one",
        hint="Make a new key there and give its file to 'node rekey --node-key'. Or stop using the signer: "
        "--module and --token generate the key in a hardware module, and --encrypt writes it to an encrypted file",
        code="external_key",
    )


def _require_unused(institution: Institution, key: Keypair) -> None:
    """Refuse a key that may have voted, since it must not get an empty vote log.

    Only keys known to this directory are detected.
    """
    if not key.is_external:
        raise InvalidInput("a supplied node key must be held by an external signer, and this one is not", code="usage")
    card, public_key = institution.card, key.public_key.hex()
    known = {card.node_key, card.member_key, *(one.key.hex() for one in institution.contacts())}
    known |= {seat.key.hex() for seat in load_genesis(institution.directory).validator_set.members}
    if public_key in known or any(institution.node_folder.glob(f"retired-{public_key[:8]}-*")):
        why, hint = "with a new vote log, the key could contradict its earlier votes", "Make a new key in the signer"
        raise InvalidInput("this node key is in use, or was used before", why=why, hint=hint, code="key_in_use")
    key.unlock()
