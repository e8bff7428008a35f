"""Damages a node's store, and follows the repair in its log."""

import json
import random
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

from p2pledger.primitives.chain.blocks import Block


def damage(folder: Path, height: int, chance: random.Random) -> None:
    """Flip a bit in a block, and one in its receipts and in a batch if it has any."""
    with closing(sqlite3.connect(folder / "chain.db", timeout=60)) as file, file:
        file.execute("BEGIN IMMEDIATE")
        [(data,)] = file.execute("SELECT data FROM blocks JOIN finals ON id = block WHERE finals.height = ?", (height,))
        block = Block.decode(data)
        places = [("blocks", "data", "id", block.id)]
        if block.digests:
            places += [("batches", "data", "digest", block.digests[0]), ("receipts", "codes", "height", height)]
        for table, column, key, value in places:
            [(data,)] = file.execute(f"SELECT {column} FROM {table} WHERE {key} = ?", (value,))
            changed = bytearray(data.encode() if isinstance(data, str) else data)  # A location in a batch file is text.
            changed[chance.randrange(len(data))] ^= 1 << chance.randrange(8)
            file.execute(f"UPDATE {table} SET {column} = ? WHERE {key} = ?", (bytes(changed), value))


def events(folder: Path, name: str) -> list[dict[str, Any]]:
    lines = (folder / "node.log").read_text().split("\n")[:-1]
    return [json.loads(line) for line in lines if f'"event": "{name}"' in line]
