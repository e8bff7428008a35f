"""Venue files and parties' directories for the tests."""

import shutil
from functools import partial
from pathlib import Path

import trio

from p2pledger import KeyFile
from p2pledger.client.access.keyfiles import development_keypair
from p2pledger.services.venues.apply import apply_venues

SHARE, BOND, CASH = "CNE100000007@CSDC", "CND100000017@CCDC", "CNY@ICBC"
DEFAULTS = f"""
[defaults]
sponsor = "CSDC"
country = "CN"
members = ["broker-1", "broker-2"]
terms = {{ money = "CNY", tick = 0.01, lot = 100, members_only = true, timetable = [] }}
books.SMPL = {{ security = "{SHARE}", reference_price = 20, price_limit = "10%" }}
"""


def key_of(name):
    return development_keypair(1, "venue", name)


def venue(name, number, more="", *, has_key=True):
    start = f"9999{number:014}"
    lei = f"{start}{98 - int(start) * 100 % 97:02}"
    key = f'public_key = "{key_of(name).public_key.hex()}"' * has_key
    return f'\n[venues."{name}"]\n{key}\nlei = "{lei}"\nmic = "X{number:03}"\n{more}\n'


def directory_of(cluster, folder: Path, *names) -> Path:
    """Return a directory that reaches the cluster, and has no party's key but these."""
    (folder / "keys").mkdir(parents=True)
    for each in cluster.directory.iterdir():
        if each.name != "keys":
            (folder / each.name).symlink_to(each)
    for name in names:
        if (path := cluster.directory / f"keys/{name}.json").exists():
            shutil.copy(path, folder / "keys")
        else:
            KeyFile(name, key_of(name)).save(folder / f"keys/{name}.json")
    return folder


def run(folder: Path, text, directory, **options):
    (folder / "venues.toml").write_text(text, encoding="utf-8")
    return trio.run(partial(apply_venues, folder / "venues.toml", directory, **options))
