"""Looks up local keys without reading all of them. A directory may hold the keys of 100,000 customers."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Collection, ItemsView, Iterable, Iterator, Mapping, ValuesView
from functools import cached_property
from typing import Any

from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import IndexedNames


class KeyRing(Mapping[str, Keypair], IndexedNames):
    """Keys by name, each of which is read when it is first needed. Iterating over its values reads all."""

    @abstractmethod
    def find_public_key(self, public_key: bytes) -> Keypair | None: ...

    @abstractmethod
    def list_public_keys(self) -> dict[str, bytes]:
        """Return all public keys by name, without reading the keys."""

    @abstractmethod
    def loaded_keypairs(self) -> list[Keypair]: ...

    def values(self) -> ValuesView[Keypair]:
        return _Keypairs(self, _ByPublicKey(self))


class _Keypairs(ValuesView[Keypair]):
    """Keys that ``by_public_key`` does not read."""

    def __init__(self, keys: Mapping[Any, Keypair], by_public: Mapping[bytes, Keypair]) -> None:
        super().__init__(keys)
        self.by_public = by_public


def by_public_key(keypairs: Iterable[Keypair]) -> Mapping[bytes, Keypair]:
    """Return keys by their public keys. The values of a ``KeyRing`` are still read only when needed."""
    if isinstance(keypairs, _Keypairs):
        return keypairs.by_public
    return {each.public_key: each for each in keypairs}


def join_keypairs(keys: Mapping[str, Keypair], further: Iterable[Keypair]) -> Collection[Keypair]:
    """Return named keys and further ones, which take precedence. Those of a ``KeyRing`` are read only when needed."""
    if isinstance(keys, KeyRing):
        return RingBackedKeys({each.public_key: each for each in further}, _ByPublicKey(keys)).values()
    return [*keys.values(), *further]


def public_keys_by_name(keys: Mapping[str, Keypair]) -> Mapping[str, bytes]:
    return _PublicKeys(keys) if isinstance(keys, KeyRing) else {name: each.public_key for name, each in keys.items()}


class _ByPublicKey(Mapping[bytes, Keypair]):
    def __init__(self, ring: KeyRing) -> None:
        self._ring = ring

    def __getitem__(self, public_key: bytes) -> Keypair:
        if (keypair := self._ring.find_public_key(public_key)) is None:
            raise KeyError(public_key)
        return keypair

    def __iter__(self) -> Iterator[bytes]:
        return iter(dict.fromkeys(self._ring.list_public_keys().values()))

    def __len__(self) -> int:
        return len(set(self._ring.list_public_keys().values()))

    def values(self) -> ValuesView[Keypair]:
        return _Keypairs(self, self)


class RingBackedKeys(Mapping[bytes, Keypair]):
    """The keys in ``loaded`` and those of a ring, by public key. A key that is used is added to ``loaded``."""

    def __init__(self, loaded: dict[bytes, Keypair], ring: Mapping[bytes, Keypair]) -> None:
        self._loaded, self._ring = loaded, ring

    def __getitem__(self, public_key: bytes) -> Keypair:
        return self._loaded.get(public_key) or self._loaded.setdefault(public_key, self._ring[public_key])

    def __iter__(self) -> Iterator[bytes]:
        return iter(dict.fromkeys((*self._loaded, *self._ring)))

    def __len__(self) -> int:
        return len({*self._loaded, *self._ring})

    def values(self) -> ValuesView[Keypair]:
        return _Keypairs(self, self)


class _PublicKeys(Mapping[str, bytes], IndexedNames):
    def __init__(self, ring: KeyRing) -> None:
        self._ring = ring

    def __getitem__(self, name: str) -> bytes:
        return self._ring[name].public_key

    def __iter__(self) -> Iterator[str]:
        return iter(self._ring)

    def __len__(self) -> int:
        return len(self._ring)

    def items(self) -> ItemsView[str, bytes]:
        return self._listed.items()

    def values(self) -> ValuesView[bytes]:
        return self._listed.values()

    @cached_property
    def _listed(self) -> dict[str, bytes]:
        """All keys at one moment. A lookup of each name would fail for a file that is deleted meanwhile."""
        return self._ring.list_public_keys()

    def find_normalised(self, plain: str) -> str | None:
        return self._ring.find_normalised(plain)
