"""Writes small files atomically and durably: keys, configuration, proposals and markers.

Data are durable only after the file is synced. A created, replaced or removed name is durable only after its folder is
synced. So all such files must be written through this module.

An *output* is a file that a user asks for, such as an export, a proof, a message or a draft. It may hold anybody's
books, so it is private from its creation on. The one way to share outputs is a set-group-ID folder, whose group gets
the access to them that it has to the folder.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterable, Mapping
from contextlib import suppress
from io import BufferedIOBase, BytesIO
from itertools import count
from pathlib import Path
from typing import IO, Final

from p2pledger.engine import system
from p2pledger.engine.interruption import defer_interruption
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.parsers import MAX_DOCUMENT_BYTES

BATCH_FILE_PREFIX: Final = "chain.db-batches-"
VOTES_FILE: Final = "votes.db"
"""A node's database of votes. Clients need the name to mark a directory as the original."""
_IRREPLACEABLE_ERRORS: Final = (errno.EACCES, errno.EPERM, errno.EROFS, errno.EBUSY, errno.ENAMETOOLONG)


def read_bounded(path: Path, max_bytes: int = MAX_DOCUMENT_BYTES) -> bytes:
    """Return the bytes of a file that is to be parsed. OSError, also for one that is too large."""
    with path.open("rb") as file:
        if os.fstat(file.fileno()).st_size > max_bytes:
            raise _too_large_error(max_bytes, str(path))
        return read_stream(file, str(path), max_bytes)


def read_input(path: Path, max_bytes: int = MAX_DOCUMENT_BYTES) -> bytes:
    """Like ``read_bounded``, for a file that the user has named. Raises InvalidInput ``no_file``."""
    try:
        return read_bounded(path, max_bytes)
    except OSError as error:
        raise InvalidInput(f"{path} cannot be read", why=error.strerror or str(error), code="no_file") from None


def read_stream(file: IO[bytes] | BufferedIOBase, name: str, max_bytes: int = MAX_DOCUMENT_BYTES) -> bytes:
    """Like ``read_bounded``, for input of unknown size: a pipe, a device or a compressed file."""
    data = BytesIO()
    while part := file.read(2**20):
        if data.tell() + len(part) > max_bytes:
            raise _too_large_error(max_bytes, name)
        data.write(part)
    return data.getvalue()


def _too_large_error(max_bytes: int, name: str) -> OSError:
    return OSError(errno.EFBIG, f"it is larger than {max_bytes / 2**20:,g} MiB", name)


def sync_directory(directory: Path) -> None:
    """Make names that were created, renamed or removed in a directory durable."""
    handle = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        system.sync_file(handle)
    finally:
        os.close(handle)


def write_durably(path: Path, data: bytes, *, mode: int = 0o644, fresh: bool = False) -> None:
    """Replace a file atomically. It returns once the file would survive a power cut.

    ``mode`` is as in open(2), so the umask applies. With ``fresh`` it raises FileExistsError if the file exists; on a
    file system without unnamed files, a crash may then leave a partial file. After an OSError nothing has changed.
    """
    if fresh and (unnamed := system.open_unnamed_file(path.parent, mode)) is not None:
        with os.fdopen(unnamed, "wb") as file:
            file.write(data)
            file.flush()
            system.sync_file(unnamed)
            system.name_file(unnamed, path)
            system.sync_file(unnamed)  # Its link count has changed.
        sync_directory(path.parent)
        return
    written = path if fresh else path.with_name(f"{path.name}.partial")
    if not fresh:
        written.unlink(missing_ok=True)  # One that was left behind keeps its own mode.
    handle = os.open(written, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
    try:
        with os.fdopen(handle, "wb") as file:
            file.write(data)
            file.flush()
            system.sync_file(file.fileno())
        if not fresh:
            written.replace(path)
    except BaseException:
        with suppress(OSError):
            written.unlink()
        raise
    sync_directory(path.parent)


def _group_access(path: Path) -> int:
    """Return the permission bits that the folder's group gets for a new file or folder."""
    folder_mode = path.absolute().parent.stat().st_mode
    return folder_mode & stat.S_IRWXG if folder_mode & stat.S_ISGID else 0


def output_mode(path: Path) -> int:
    """Return the mode for a new output file, as in open(2). Its folder must exist."""
    return 0o600 | (_group_access(path) & ~stat.S_IXGRP)


def make_output_folder(folder: Path) -> None:
    """Create a private folder for outputs, and its missing parents. Existing ones stay as they are."""
    for each in (*reversed(folder.parents), folder):
        if not each.is_dir():
            each.mkdir(mode=0o700 | _group_access(each), exist_ok=True)


def open_output(path: Path) -> IO[bytes]:
    """Create a private file, for an output that is written in parts. A file of that name is deleted first."""
    path.unlink(missing_ok=True)  # It would keep its mode, and whoever has it open could go on reading.
    return os.fdopen(os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, output_mode(path)), "w+b")


def write_output(path: Path, data: bytes) -> None:
    """Write a private file that the user has named. An interruption leaves the old file or the new one, never a part.

    Links are followed. A pipe, a device, or a file whose folder refuses the replacement is written in place.
    """
    is_stream = path.absolute().parent in system.DEVICE_FOLDERS or (path.exists() and not path.is_file())
    if not is_stream and (not path.exists() or os.access(path, os.W_OK)):
        try:
            target = Path(os.path.realpath(path))
            write_durably(target, data, mode=output_mode(target))
            return
        except OSError as error:
            if error.errno not in _IRREPLACEABLE_ERRORS:
                error.filename = str(path)
                raise
    with os.fdopen(
        os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, output_mode(path)), "wb"
    ) as file:
        file.write(data)


def write_new_outputs(files: Mapping[Path, bytes]) -> None:
    """Create these private files atomically, and remove them all after an error or interruption. None may exist."""
    written = []
    try:
        for path, data in files.items():
            with defer_interruption():
                write_durably(path, data, mode=output_mode(path), fresh=True)
                written.append(path)
    except BaseException as error:
        if isinstance(error, OSError):
            error.filename = str(path)
        with defer_interruption():
            for path in written:
                path.unlink(missing_ok=True)
        raise


def set_aside(directory: Path, names: Iterable[str]) -> Path:
    """Move those of these files that exist into a new folder ``damaged-N`` beside them, in order, and return it."""
    folder = next(path for number in count(1) if not (path := directory / f"damaged-{number}").exists())
    folder.mkdir(mode=0o700)
    sync_directory(directory)
    for name in names:
        with suppress(FileNotFoundError):
            (directory / name).rename(folder / name)
            sync_directory(folder)
            sync_directory(directory)
    return folder


def remove_durably(path: Path) -> None:
    """Remove a file, if there is one, so that no power cut brings it back."""
    try:
        path.unlink()
    except FileNotFoundError:
        return
    sync_directory(path.parent)
