"""A mintette as a child process (``local.py``). It prints its address, and ends when its standard input does."""

from __future__ import annotations

import sys
from pathlib import Path

import trio

from p2pledger.primitives.market.rscoin import MintetteAddress
from p2pledger.services.rscoin.committee import address_text
from p2pledger.services.rscoin.mintette import CheatingMintette, Mintette
from p2pledger.services.rscoin.server import serve


def _announce(address: MintetteAddress) -> None:
    print(address_text(address), flush=True)


async def main() -> None:
    folder, scheme, bank_key, port, conduct = sys.argv[1:]
    kind = CheatingMintette if conduct == "cheats" else Mintette
    keys = bytes.fromhex(scheme), bytes.fromhex(bank_key)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve, Path(folder), *keys, "127.0.0.1", int(port), _announce, kind)
        await trio.lowlevel.wait_readable(sys.stdin)
        nursery.cancel_scope.cancel()


if __name__ == "__main__":
    trio.run(main)
