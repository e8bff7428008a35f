"""Every kind of file that people save goes through one reader: saved again by any editor, it says the same.

What is told of a file that cannot be read for certain: tests/primitives/test_saved_text.py.
"""

from __future__ import annotations

import ast
import codecs
import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from p2pledger.bench.workloads import workload
from p2pledger.cli.measurement.bench_options import read_network
from p2pledger.cluster.keyfiles import KeyFile, development_keypair
from p2pledger.cluster.proposal import Proposal
from p2pledger.demo.play import operation_fields
from p2pledger.demo.scenario import read_scenario
from p2pledger.load.arrivals import Arrivals
from p2pledger.load.tape import read_bars
from p2pledger.network.topology import Topology
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.errors import InvalidInput
from p2pledger.server.config import load_config, load_keypair, load_manifest
from p2pledger.server.rules_file import RulesProposal
from tests.load.test_tape import HEADER, ROW
from tests.test_layers import PACKAGE, modules, parsed

KEY = development_keypair(1, "member", "alice")


def seats(path: Path) -> None:
    Proposal(bytes(8), 2, (Validator(KEY.public_key, 1, "Zürich"),)).approved_by(KEY).save(path)


def manifest(path: Path) -> None:
    path.write_text('[network]\nlatency_ms = 1\n[regions."zürich"]\nnodes = ["北京"]\n', encoding="utf-8")


def scenario(path: Path) -> None:
    path.write_text('scenario = "s"\ntitle = "Ωmega"\n[[step]]\ntitle = "evening"\nadvance = "8h"\n', encoding="utf-8")


def settings(path: Path) -> None:
    path.write_text(json.dumps({"schema": "p2pledger.node/1", "name": "北京"}, ensure_ascii=False), encoding="utf-8")


def node_key(path: Path) -> None:
    path.touch(0o600)
    path.write_text(json.dumps({"public_key": KEY.public_key.hex(), "seed": KEY.seed.hex()}, indent=2))


def trades(path: Path) -> None:
    path.write_text(
        "seller,buyer,asset,quantity,money,price\nbroker-1,broker-2,DE0005140008@CSDC,100,EUR@ICBC,117750\n"
    )


KINDS: dict[str, tuple[str, Callable[[Path], Any], Callable[[Path], Any]]] = {
    "scenario": ("s.toml", scenario, lambda path: read_scenario(path, operation_fields())),
    "manifest": ("network.toml", manifest, load_manifest),
    "manifest of a measurement": ("network.toml", manifest, lambda path: Topology.parse(read_network(path))),
    "workload": ("t.csv", trades, lambda path: list(workload(f"file:{path}", 9, 1, money_register="ICBC").trades)),
    "tape": ("t.csv", lambda path: path.write_text(HEADER + ROW), lambda path: list(read_bars(path.parent))),
    "arrivals": ("t.txt", lambda path: path.write_text("0\n0.25\n1.5\n"), lambda path: Arrivals.parse(f"trace:{path}")),
    "key file": ("alice.json", lambda path: KeyFile("愛麗絲", KEY).save(path), KeyFile.load),
    "node key": ("node.key", node_key, lambda path: load_keypair(path.parent)),
    "settings of a node": ("config.json", settings, lambda path: load_config(path.parent)),
    "proposal of validators": ("p.json", seats, Proposal.load),
    "proposal of rules": (
        "rules.json", lambda path: RulesProposal(bytes(8), 3, 2).approved_by(KEY).save(path), RulesProposal.load,
    ),
}  # fmt: skip
"""What the file is called, what writes a sample, and what the program reads from it."""


@pytest.mark.parametrize("kind", KINDS)
def test_a_file_says_the_same_whoever_saved_it(tmp_path: Path, kind: str) -> None:
    name, write, read = KINDS[kind]
    path = tmp_path / name
    write(path)
    meant, text = read(path), path.read_text(encoding="utf-8")
    windows = text.replace("\n", "\r\n")
    for data in (
        codecs.BOM_UTF8 + text.encode(),
        windows.encode(),
        text.replace("\n", "\r").encode(),
        codecs.BOM_UTF16_LE + windows.encode("utf-16-le"),
        windows.encode("utf-16-le"),
        codecs.BOM_UTF16_BE + text.encode("utf-16-be"),
        ("\n" + text + "\n\n").encode(),
    ):
        path.write_bytes(data)
        assert read(path) == meant
    path.write_bytes(text.encode() + "\n# München".encode("cp1252"))
    with pytest.raises(InvalidInput, match=r"line \d+\): byte FC is no UTF-8.* Save it again as a text in UTF-8"):
        read(path)


READ_THEMSELVES = {
    "bench/core.py": "/proc",
    "bench/machine.py": "/proc",
    "cluster/directory.py": "/proc",
    "server/resources.py": "/proc and /sys",
    "web/launcher.py": "the address of the explorer, which only a cluster writes",
}
"""Who reads texts in another way, and which."""


def test_nobody_reads_the_text_of_a_file_in_another_way() -> None:
    found = {
        path.relative_to(PACKAGE).as_posix()
        for path in modules(PACKAGE)
        for node in ast.walk(parsed(path))
        if isinstance(node, ast.Attribute) and node.attr == "read_text"
    }
    assert found == set(READ_THEMSELVES)
