"""Converts between the names and identifiers of assets and accounts (docs/reference/protocol/encoding.md)."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from enum import IntEnum
from functools import lru_cache
from typing import Final
from unicodedata import normalize

from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.hashing import ACCOUNT_TAG, KEY_ACCOUNT_TAG, OBJECT_TAG, STAKE_TAG, tagged_hash

MAX_PARTY_NAME_BYTES: Final = 200
_LETTER_NUMBERS: Final = {code: str(code - ord("A") + 10) for code in range(ord("A"), ord("Z") + 1)}
_DIGIT_VALUES: Final = bytes.maketrans(b"0123456789", bytes(range(10)))
_DOUBLED_DIGIT_SUMS: Final = bytes.maketrans(b"0123456789", bytes((0, 2, 4, 6, 8, 1, 3, 5, 7, 9)))
_MAX_CACHED_ISINS: Final = 4_096
_ASSET_PATTERN: Final = re.compile(r"[A-Z0-9]{1,12}@[A-Z0-9]{1,4}")
_INSTRUMENT_PATTERN: Final = re.compile(r"[A-Z0-9]{1,12}")
_REGISTER_PATTERN: Final = re.compile(r"[A-Z0-9]{1,4}")
_ISIN_PATTERN: Final = re.compile(r"[A-Z]{2}[A-Z0-9]{9}[0-9]")


class AssetKind(IntEnum):
    """The kind of an asset: a security, named by an ISIN, or money, named by a currency code."""

    SECURITY = 0
    MONEY = 1


def register_code(text: str) -> bytes:
    """Return the 4-byte encoding of a register's code, such as ``CSDC``. Raises InvalidInput for an invalid code."""
    if not _REGISTER_PATTERN.fullmatch(text):
        raise InvalidInput(
            f"{text!r} is not a register code",
            why="a code has one to four characters from A-Z and 0-9",
            code="bad_asset_name",
        )
    return text.encode().ljust(4, b"\0")


def asset_id(text: str) -> bytes:
    """Return the 16-byte identifier of an asset such as ``CNY@ICBC``. Raises InvalidInput for an invalid name."""
    instrument, at, register = text.partition("@")
    if not at or not _INSTRUMENT_PATTERN.fullmatch(instrument):
        raise InvalidInput(
            f"{text!r} is not an asset",
            why="an asset is INSTRUMENT@REGISTER, in capital letters and digits",
            hint="For example DE0005140008@CSDC or CNY@ICBC",
            code="bad_asset_name",
        )
    return instrument.encode().ljust(12, b"\0") + register_code(register)


def asset_text(asset: bytes) -> str:
    """Return an asset's name, such as ``CNY@ICBC``, or hexadecimal digits if the bytes are not a valid name."""
    instrument, register = asset[:12].rstrip(b"\0"), asset[12:].rstrip(b"\0")
    text = f"{instrument.decode('ascii', 'replace')}@{register.decode('ascii', 'replace')}"
    return text if _ASSET_PATTERN.fullmatch(text) else asset.hex()


def is_valid_isin(instrument: str) -> bool:
    """Check an ISIN (ISO 6166): two letters, nine letters or digits, and a Luhn check digit."""
    return _ISIN_PATTERN.fullmatch(instrument) is not None and _has_check_digit(instrument)


@lru_cache(_MAX_CACHED_ISINS)
def _has_check_digit(instrument: str) -> bool:
    digits = instrument.translate(_LETTER_NUMBERS).encode()
    total = sum(digits[::-2].translate(_DIGIT_VALUES)) + sum(digits[-2::-2].translate(_DOUBLED_DIGIT_SUMS))
    return total % 10 == 0


def genesis_account_id(name: str) -> bytes:
    """Return the identifier of the genesis account with this name."""
    return tagged_hash(ACCOUNT_TAG, encode(name))


def opened_account_id(opener: bytes, salt: bytes, policy: tuple[object, ...]) -> bytes:
    """Return the identifier of an account that a transaction opens: a hash of its opener, salt and first policy."""
    return tagged_hash(ACCOUNT_TAG, opener + salt + encode(policy))


def account_of_key(key: bytes) -> bytes:
    """Return the account of a node's public key, which receives the rewards and fees of the node's blocks."""
    return tagged_hash(KEY_ACCOUNT_TAG, key)


def stake_id(account: bytes, salt: bytes) -> bytes:
    """Return a stake's identifier, from its owner's account and a 16-byte salt."""
    return tagged_hash(STAKE_TAG, account + salt)


def object_id(code: int, creator: bytes, salt: bytes) -> bytes:
    """Return the identifier of the record that an operation creates, from its code, account and 16-byte salt."""
    return tagged_hash(OBJECT_TAG, bytes([code]) + creator + salt)


def node_names(
    engine: str, seats: Iterable[tuple[bytes, str]], readers: Iterable[tuple[bytes, str]]
) -> dict[bytes, str]:
    """Return node names by key, for validators (``seats``, in the order of their epochs) and read-only nodes.

    If a name has several keys, the last is its current one.
    """
    names: dict[bytes, str] = {}
    for key, name in (*seats, *readers) if engine in ("pos", "dpos") else (*readers, *seats):
        names.pop(key, None)
        names[key] = name
    return names


def normalise_name(name: str) -> str:
    return normalize("NFKC", name).strip()


class IndexedNames:
    """The base of a collection of names that ``match_known_name`` need not search."""

    def find_normalised(self, plain: str) -> str | None:
        """Return the first name that ``normalise_name`` turns into ``plain``."""
        raise NotImplementedError


class NameTable[T](dict[str, T], IndexedNames):
    """A dictionary by name, with an index that is built at the first search. Change it only by assigning items."""

    _by_normalised: dict[str, str] | None = None

    def __setitem__(self, name: str, value: T) -> None:
        super().__setitem__(name, value)
        if self._by_normalised is not None:
            self._by_normalised.setdefault(normalise_name(name), name)

    def find_normalised(self, plain: str) -> str | None:
        if self._by_normalised is None:
            self._by_normalised = {normalise_name(name): name for name in reversed(self)}
        return self._by_normalised.get(plain)


def match_known_name(name: str, known: Collection[str]) -> str:
    """Return the known name that equals this one in NFKC and without outer spaces, or else the name itself.

    Keyboards differ: an accented letter may be one character or two, and Chinese keyboards write full-width Latin
    letters. The known spelling is the one that is kept.
    """
    if name in known:
        return name
    plain = normalise_name(name)
    if isinstance(known, IndexedNames):
        return known.find_normalised(plain) or name
    return next((one for one in known if normalise_name(one) == plain), name)


def nearest_name(name: str, known: Iterable[str]) -> str | None:
    """Return the most similar known name, or None if none is similar."""
    from difflib import get_close_matches

    folded, typed = {item.casefold(): item for item in known}, name.casefold()
    code = typed.partition("@")[0]  # Another register for the same instrument is nearer than another instrument.
    parts = [one for one in folded if len(code) > 1 and (code in one) and typed not in folded]
    if near := get_close_matches(typed, parts, n=1, cutoff=0) or get_close_matches(typed, folded, n=1, cutoff=0.55):
        return folded[near[0]]
    return None


def suggest_name(name: str, known: Sequence[str]) -> str:
    """Return "Did you mean ...?" if a known name is similar, and otherwise list the known names."""
    if (nearest := nearest_name(name, known)) is not None:
        return f"Did you mean {nearest}?"
    shown = ", ".join(f'"{one}"' if "," in one else one for one in sorted(known)[:20])
    return f"Known: {shown}{', ...' if len(known) > 20 else ''}" if known else ""


def suggest_account(name: str, parties: Sequence[str]) -> str:
    """Return a hint for an unknown account. Neither half of ``BROKER/CUSTOMER`` is a substitute for the sub-account."""
    if name.count("/") != 1:
        return suggest_name(name, parties)
    hint = "BROKER/CUSTOMER needs a sub-account ('p2pledger account open-sub'). Other members give its identifier"
    near = suggest_name(name, [each for each in parties if "/" in each])
    return f"{near} {hint}" if near.endswith("?") else hint
