"""Mintettes as child processes on this machine, for demonstrations, benchmarks and tests."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import trio

from p2pledger.engine.server.hosting.children import module_command, start_child
from p2pledger.services.rscoin.committee import address_of
from p2pledger.services.rscoin.protocol import RscoinFailed


class LocalMintettes:
    """Numbered mintettes of one scheme, each with a folder of its own. Use ``local_mintettes``."""

    def __init__(self, folder: Path, scheme: bytes, bank_key: bytes) -> None:
        self._folder, self._keys = folder, (scheme.hex(), bank_key.hex())
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.addresses: dict[int, str] = {}

    async def start(self, *numbers: int, cheats: bool = False) -> list[str]:
        """Start these mintettes, or restart them with their files and ports. Return their addresses."""
        for number in numbers:
            self.kill(number)
            port = address_of(self.addresses[number]).port if number in self.addresses else 0
            arguments = (
                str(self._folder / f"mintette-{number}"),
                *self._keys,
                str(port),
                "cheats" if cheats else "honest",
            )
            self.processes[number] = start_child(module_command("p2pledger.services.rscoin", *arguments))
        for number in numbers:
            output = self.processes[number].stdout
            assert output is not None
            await trio.lowlevel.wait_readable(output)
            if not (line := output.readline().decode().strip()):
                raise RscoinFailed(f"mintette {number} did not start", code="mintette_failed")
            self.addresses[number] = line
        return [self.addresses[number] for number in numbers]

    def kill(self, number: int) -> None:
        """Send SIGKILL, and wait for the end."""
        if (process := self.processes.pop(number, None)) is not None:
            with process:
                process.kill()


@contextmanager
def local_mintettes(folder: Path, scheme: bytes, bank_key: bytes) -> Iterator[LocalMintettes]:
    """Yield a ``LocalMintettes``, and stop all its processes afterwards."""
    mintettes = LocalMintettes(folder, scheme, bank_key)
    try:
        yield mintettes
    finally:
        for number in list(mintettes.processes):
            mintettes.kill(number)
