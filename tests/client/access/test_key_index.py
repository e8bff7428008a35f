"""A large folder of keys gives the same answers as reading every file, and reads only those that are needed."""

import json
import os
import pickle
from pathlib import Path

import pytest

from p2pledger.client.access import key_index
from p2pledger.client.access.key_folders import load_keys
from p2pledger.client.access.key_index import INDEX_FILE, IndexedKeys
from p2pledger.client.access.keyfiles import KeyFile, development_keypair
from p2pledger.primitives.errors import BadConfiguration
from p2pledger.primitives.key_rings import by_public_key, public_keys_by_name
from p2pledger.primitives.names import match_known_name


def key(number):
    return development_keypair(1, "member", str(number))


def write(directory: Path, file: str, name: str, number: int) -> None:
    """Write a key file, in place if it exists."""
    values = {"public_key": key(number).public_key.hex(), "secret_seed": key(number).seed.hex()}
    (directory / "keys" / file).write_text(json.dumps({"schema": "p2pledger.key/1", "name": name, **values}))


def listed(keys):
    return {name: each.public_key for name, each in keys.items()}


@pytest.fixture
def directory(tmp_path, monkeypatch):
    monkeypatch.setattr("p2pledger.client.access.key_folders.MAX_UNINDEXED", 3)
    monkeypatch.setattr(key_index, "_TIME_RESOLUTION_NS", -(10**9))  # The index is trusted at once.
    (tmp_path / "keys").mkdir()
    for number, name in enumerate(["Ann", "Bo", "Cy", "Zoé"]):
        write(tmp_path, f"{name}.json", name, number)
    write(tmp_path, "any name.json", "Di", 4)
    write(tmp_path, "Ann-before-0123456789abcdef.json", "Ann", 5)
    assert isinstance(load_keys(tmp_path), IndexedKeys)
    return tmp_path


@pytest.fixture
def reads(directory, monkeypatch):
    paths, load = [], KeyFile.load
    monkeypatch.setattr(KeyFile, "load", lambda path: paths.append(path.name) or load(path))
    return paths


def test_the_index_lists_what_reading_every_file_does(directory, monkeypatch):
    indexed = load_keys(directory)
    monkeypatch.setattr("p2pledger.client.access.key_folders.MAX_UNINDEXED", 100)
    plain = load_keys(directory)
    assert not isinstance(plain, IndexedKeys)
    assert listed(indexed) == listed(plain) == dict(public_keys_by_name(indexed))
    assert listed(pickle.loads(pickle.dumps(indexed))) == listed(plain)
    assert indexed["Ann"].public_key == key(0).public_key
    assert indexed["Ann-before-0123456789abcdef.json"].public_key == key(5).public_key
    assert by_public_key(indexed.values()).keys() == by_public_key(plain.values()).keys()
    for keys in indexed, plain, public_keys_by_name(indexed):
        assert [match_known_name(x, keys) for x in (" Zoe\u0301", "\uff22o", "\udc80", "")] == [
            "Zoé",
            "Bo",
            "\udc80",
            "",
        ]


def test_only_the_needed_files_are_read(directory, reads):
    keys = load_keys(directory)
    assert (len(keys), "Nobody" in keys, reads) == (6, False, [])
    assert keys["Di"] is by_public_key(keys.values())[key(4).public_key]
    assert key(99).public_key not in by_public_key(keys.values())
    assert reads == ["any name.json"]


def test_a_new_file_is_the_only_one_read_and_a_deleted_one_is_gone(directory, reads):
    write(directory, "new.json", "Ed", 6)
    (directory / "keys" / "Ann.json").unlink()
    os.utime(directory / "keys", ns=(1, 1))  # The change may fall into the same tick of the clock.
    keys = load_keys(directory)
    assert reads == ["new.json"]
    assert (keys["Ed"].public_key, keys["Ann"].public_key) == (key(6).public_key, key(5).public_key)


@pytest.mark.parametrize(
    "is_right",
    [
        lambda keys: "Bo" not in keys,
        lambda keys: key(1).public_key not in by_public_key(keys.values()),
        lambda keys: key(7).public_key in by_public_key(keys.values()),
        lambda keys: "Another" in list(keys),
    ],
    ids=["old name", "old key", "new key", "list"],
)
def test_a_file_that_was_overwritten_in_place_overrules_the_index(directory, is_right):
    write(directory, "Bo.json", "Another", 7)
    assert is_right(load_keys(directory))


def test_an_invalid_file_is_reported(directory):
    (directory / "keys" / "Bo.json").write_text("{}")
    with pytest.raises(BadConfiguration, match="not a key file"):
        load_keys(directory)["Bo"]


def test_the_index_is_private_has_no_secret_and_may_be_damaged_or_unwritable(directory):
    index, expected = directory / INDEX_FILE, listed(load_keys(directory))
    assert index.stat().st_mode & 0o777 == 0o600
    assert key(0).seed not in index.read_bytes()
    index.write_bytes(b"damaged" * 1_000)
    assert listed(load_keys(directory)) == listed(load_keys(directory)) == expected
    index.unlink()
    index.mkdir()
    assert listed(load_keys(directory)) == expected


def test_public_keys_are_listed_although_a_file_was_deleted_since(directory):
    """The library lists them when it opens an account, which may be long after it has connected."""
    public_keys = public_keys_by_name(load_keys(directory))
    assert "Cy" in list(public_keys)
    (directory / "keys" / "Cy.json").unlink()
    assert dict(public_keys.items())["Bo"] == key(1).public_key
    assert key(1).public_key in public_keys.values()
