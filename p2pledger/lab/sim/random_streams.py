"""Seeded random generators, one stream for each purpose.

A stream is named by its labels. An additional draw from one stream (for a new kind of fault, say) does not change the
others, so a seed keeps its meaning as far as possible. Labels are hashed with SHA-256, because ``hash()`` differs
between processes.
"""

from __future__ import annotations

import random
from hashlib import sha256


def _material(seed: int, labels: tuple[str, ...]) -> bytes:
    return sha256("/".join((f"p2pledger.sim.{seed}", *labels)).encode()).digest()


def stream(seed: int, *labels: str) -> random.Random:
    """Return the random generator for ``labels``."""
    return random.Random(int.from_bytes(_material(seed, ("chance", *labels)), "big"))


def secret_of(seed: int, name: str) -> bytes:
    """Return the 32-byte secret of a named key under a seed."""
    return _material(seed, ("key", name))
