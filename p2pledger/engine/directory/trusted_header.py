"""The pinned block: a recent header from a trusted source, which retired validators cannot argue away.

It is a file and not a setting, because earlier releases refuse a configuration with unknown settings.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

from p2pledger.engine.storage.files import read_bounded, write_durably
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.codec import decode
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, PeerFault

TRUSTED_HEADER_FILE: Final = "trusted_header"


def parse_trusted_block(text: object) -> tuple[int, bytes]:
    """Parse HEIGHT:HASH. Raises InvalidInput ``usage``."""
    if match := isinstance(text, str) and re.fullmatch("([1-9][0-9]{0,17}):([0-9a-fA-F]{64})", text):
        return int(match[1]), bytes.fromhex(match[2])
    hint = "Give HEIGHT:HASH, as 'p2pledger node invite' prints it"
    raise InvalidInput(f"{text!r} does not name a block", hint=hint, code="usage")


def format_trusted_block(header: Header) -> str:
    return f"{header.height}:{header.id.hex()}"


def decode_trusted_header(data: bytes, genesis: Genesis) -> Header:
    """Decode a header that is to be pinned. Raises PeerFault unless it can be in this network's chain."""
    header = Header.of(decode(data, limit_bytes=len(data), what="trusted header"))
    is_in_epoch = header.epoch == (header.height - 1) // genesis.parameters.epoch_blocks
    if genesis.engine != "simplex" or header.network_id != genesis.network_id or not is_in_epoch:
        raise PeerFault("the trusted header is not that of a final block of this network", code="wrong_network")
    return header


def load_trusted_header(directory: Path, genesis: Genesis) -> Header | None:
    """Return a directory's pinned header, unless an accepted restart has abandoned it. Raises BadConfiguration."""
    path = directory / TRUSTED_HEADER_FILE
    try:
        data = read_bounded(path)
        header = decode_trusted_header(data[32:], genesis)
        if header.id != data[:32]:
            raise PeerFault("it is damaged")
    except FileNotFoundError:
        return None
    except (OSError, PeerFault) as error:
        hint = "Delete the file, and run 'p2pledger node join' with a new network file"
        raise BadConfiguration("the pinned block cannot be read", where=str(path), why=str(error), hint=hint) from None
    return None if genesis.excludes(header) else header


def pin_header(directory: Path, genesis: Genesis, header: Header) -> None:
    """Pin a header in a directory, unless a later one is pinned there."""
    pinned = load_trusted_header(directory, genesis)
    if pinned is None or pinned.height <= header.height:
        write_durably(directory / TRUSTED_HEADER_FILE, header.id + header.encode())
