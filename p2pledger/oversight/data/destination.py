"""The folder or bucket of a data set, through a pyarrow file system.

The store must list what it has acknowledged, and ``move`` must show the whole target or none of it. A rename does that
in a folder. On S3 it is a copy inside the store followed by a deletion, and the copy appears in one step.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from posixpath import dirname
from typing import IO, Final
from urllib.parse import parse_qsl

import pyarrow
import pyarrow.fs

from p2pledger.engine import system
from p2pledger.engine.storage.files import make_output_folder, open_output, sync_directory
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError

_SECRETS: Final = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")
_SETTINGS: Final = ("region", "endpoint_override", "scheme")
_BUCKET: Final = re.compile(r"[a-z0-9][a-z0-9._-]{1,61}[a-z0-9]")
_HINT: Final = (
    "Write s3://BUCKET/PREFIX, optionally with ?region=, endpoint_override= and scheme=. "
    "Credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a profile or a role"
)
_COPY_BYTES: Final = 2**20


class StoreUnavailable(P2PLedgerError):
    """Raised if a request to the export's folder or bucket fails. The request may still take effect."""

    code = "store_unavailable"
    exit_code = 4


class Destination:
    """A folder or bucket.

    Paths are relative to its root and use ``/``. ``name`` has no secrets. Each method may raise StoreUnavailable.
    """

    def __init__(self, out: str, filesystem: pyarrow.fs.FileSystem | None = None) -> None:
        """Open a folder, an ``s3://`` address or a path in ``filesystem``. Raises InvalidInput ``usage``."""
        if filesystem is not None:
            self._files, self._root, self.name = filesystem, out.rstrip("/"), out.rstrip("/")
        elif "://" in out:
            self._files, self._root, endpoint = _bucket(out)
            self.name = f"s3://{self._root}{' at ' if endpoint else ''}{endpoint}"
        else:
            self._files = pyarrow.fs.LocalFileSystem()
            self._root = self.name = str(Path(out).resolve())
        self._is_local = isinstance(self._files, pyarrow.fs.LocalFileSystem)

    def list(self, folder: str) -> list[str]:
        """Return the paths of all files below a folder, relative to that folder."""
        base = f"{self._root}/{folder}"
        with self._request():
            found = self._files.get_file_info(pyarrow.fs.FileSelector(base, allow_not_found=True, recursive=True))
        return sorted(each.path.removeprefix(f"{base}/") for each in found if each.is_file)

    def exists(self, path: str) -> bool:
        with self._request():
            return bool(self._files.get_file_info(f"{self._root}/{path}").is_file)

    def read(self, path: str, max_bytes: int) -> bytes:
        with self._request(), self._files.open_input_stream(f"{self._root}/{path}", compression=None) as file:
            return bytes(file.read(max_bytes))

    def upload(self, path: str, source: IO[bytes]) -> None:
        """Store all of ``source`` durably. After a failure a part of it may be there, even on S3."""
        target, size = f"{self._root}/{path}", source.seek(0, os.SEEK_END)
        source.seek(0)
        with self._request():
            self._make_parent(target)
            with self._create(target) as file:
                shutil.copyfileobj(source, file, _COPY_BYTES)
            if self._files.get_file_info(target).size != size:
                raise OSError(f"{path} was not uploaded completely")
            if self._is_local:
                with Path(target).open("rb") as written:
                    system.sync_file(written.fileno())

    def move(self, path: str, to: str) -> None:
        """Give an uploaded file its name durably, replacing a file of that name."""
        target = f"{self._root}/{to}"
        with self._request():
            self._make_parent(target)
            self._files.move(f"{self._root}/{path}", target)
            if self._is_local:
                for folder in Path(target).parents[: to.count("/") + 1]:
                    sync_directory(folder)

    def delete(self, path: str) -> None:
        """Delete a file, if it is there."""
        with self._request(), suppress(FileNotFoundError):
            self._files.delete_file(f"{self._root}/{path}")

    def _create(self, target: str) -> IO[bytes]:
        if self._is_local:
            return open_output(Path(target))
        file: IO[bytes] = self._files.open_output_stream(target, compression=None)
        return file

    def _make_parent(self, target: str) -> None:
        if self._is_local:
            make_output_folder(Path(target).parent)
        elif self._files.type_name != "s3":  # A bucket has no folders.
            self._files.create_dir(dirname(target))

    @contextmanager
    def _request(self) -> Iterator[None]:
        try:
            yield
        except (OSError, pyarrow.ArrowException) as error:
            why = " ".join(str(error).split())
            for secret in filter(None, map(os.environ.get, _SECRETS)):  # Some stores quote the request.
                why = why.replace(secret, "***")
            raise StoreUnavailable(f"{self.name} cannot be used", why=why) from None


def _bucket(address: str) -> tuple[pyarrow.fs.FileSystem, str, str]:
    """Parse an ``s3://`` address into its file system, root path and endpoint.

    No error message repeats the address, which may contain a secret.
    """
    place, _, query = address.partition("?")
    scheme, _, root = place.partition("://")
    if scheme != "s3":
        raise InvalidInput(
            "the destination of a data set must be a folder or an s3:// address", hint=_HINT, code="usage"
        )
    settings = dict(parse_qsl(query, keep_blank_values=True))
    if "@" in address or not settings.keys() <= set(_SETTINGS):
        raise InvalidInput("the address must not contain credentials or unknown settings", hint=_HINT, code="usage")
    root = root.rstrip("/")
    bucket, *prefix = root.split("/")
    is_valid = _BUCKET.fullmatch(bucket) and not {"", ".", ".."} & set(prefix) and all(settings.values())
    if not is_valid or settings.get("scheme", "https") not in ("http", "https"):
        raise InvalidInput("the address is malformed", hint=_HINT, code="usage")
    if endpoint := os.environ.get("AWS_ENDPOINT_URL_S3") or os.environ.get("AWS_ENDPOINT_URL"):
        settings.setdefault("endpoint_override", endpoint)
    if "@" in (endpoint := settings.get("endpoint_override", "")):
        raise InvalidInput("the endpoint must not contain credentials", hint=_HINT, code="usage")
    try:
        # The exporter retries by itself, and must notice a stop in between.
        retries = pyarrow.fs.AwsStandardS3RetryStrategy(max_attempts=2)
        limits = {"connect_timeout": 5, "request_timeout": 60, "background_writes": False, "retry_strategy": retries}
        return pyarrow.fs.S3FileSystem(**settings, **limits), root, endpoint
    except ImportError:
        raise InvalidInput("this build of pyarrow has no support for S3", code="missing_extra") from None
