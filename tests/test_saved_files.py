"""Every kind of file that people save goes through one reader: saved again by any editor, it says the same.

What is told of a file that cannot be read for certain: tests/primitives/test_text_decoding.py.
"""

from __future__ import annotations

import ast
import codecs
import json
import os
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from p2pledger.cli.measurement.bench_options import read_network
from p2pledger.client.access.keyfiles import KeyFile, development_keypair
from p2pledger.cluster.proposal import Proposal
from p2pledger.engine.directory.config import load_config, load_keypair, load_manifest
from p2pledger.engine.network.topology import Topology
from p2pledger.engine.server.rules_file import RulesProposal
from p2pledger.lab.bench.workloads import workload
from p2pledger.lab.demo.play import operation_fields
from p2pledger.lab.demo.scenario import read_scenario
from p2pledger.lab.load.arrivals import Arrivals
from p2pledger.lab.load.tape import read_bars
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.errors import InvalidInput
from tests.lab.load.tapes import HEADER, ROW
from tests.source.modules import PACKAGE, modules, parsed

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
    with pytest.raises(InvalidInput, match=r"line \d+\): byte FC is not valid UTF-8.* Save it again as UTF-8 text"):
        read(path)


READ_THEMSELVES = {
    "cli/operating/manual.py": "the pages of its own manual",
    "cli/trading/messages.py": "its own copy of the rulebook's definitions",
    "lab/bench/through/calls.py": "the log of its own child process",
    "lab/bench/through/fix.py": "the password of the gateway that it has just set up",
    "engine/system.py": "/proc",
    "engine/server/loop/resources.py": "the files of control groups",
    "services/web/launcher.py": "the address of the explorer, which only a cluster writes",
}
"""Who reads texts in another way, and which."""


@pytest.mark.slow
def test_nobody_reads_the_text_of_a_file_in_another_way() -> None:
    found = {
        path.relative_to(PACKAGE).as_posix()
        for path in modules(PACKAGE)
        for node in ast.walk(parsed(path))
        if isinstance(node, ast.Attribute) and node.attr == "read_text"
    }
    assert found == set(READ_THEMSELVES)


PARSERS = {
    "json": {"load", "loads", "JSONDecoder", "decoder"},
    "tomllib": {"load", "loads"},
    "csv": {"reader", "DictReader", "Sniffer"},
}
CALL_A_PARSER = {
    "primitives/text/parsers.py": "the limits of JSON, TOML and CSV",
    "services/iso20022/schemas.py": "the limits of XML",
    "services/iso20022/bulk.py": "the same limits, and those of a bulk file",
    "services/fix/quickfix.py": "the limits of a FIX dictionary",
    "services/importing/gleif.py": "files of gigabytes, as a stream with limits on each record",
    "engine/signers/example.py": "a program to copy, which imports nothing of the package",
    "engine/signers/pkcs11_driver.py": "the requests of its parent process",
    "engine/server/hosting/fork_server.py": "the requests of its parent process",
    "oversight/data/sql.py": "the output of its own worker, which has a memory limit",
    "oversight/data/exceptions.py": "rows that it wrote itself",
    "lab/bench/links.py": "the output of its own child process",
    "lab/bench/runner.py": "the output of its own worker",
    "lab/bench/through/web.py": "the answers of its own web process",
    "lab/bench/worker.py": "the orders of its runner",
}
"""Who parses without ``parse_json``, ``parse_toml`` or ``CsvRows``, and what."""


def mentioning(pattern: str) -> list[Path]:
    return [path for path in modules(PACKAGE) if re.search(pattern, path.read_text(encoding="utf-8"))]


def is_parser(node: ast.AST) -> bool:
    match node:
        case ast.Attribute(value=ast.Name(id=module), attr=name):
            return name in PARSERS.get(module, ())
        case ast.ImportFrom(module=str(module), names=names):
            is_unusual = module != "xml.etree.ElementTree" or any(
                name.name not in ("Element", "SubElement", "indent", "tostring") for name in names
            )
            is_xml = module.partition(".")[0] in ("xml", "lxml", "pyexpat", "xsdata")
            return (is_xml and is_unusual) or any(name.name in PARSERS.get(module, ()) for name in names)
        case ast.alias(name=name, asname=alias):
            return name.partition(".")[0] in ("xml", "lxml", "pyexpat", "xsdata") or (name in PARSERS and bool(alias))
    return False


@pytest.mark.slow
def test_no_reader_bypasses_the_limits_of_the_parsers() -> None:
    found = {
        path.relative_to(PACKAGE).as_posix()
        for path in mentioning(r"(import|from) .*\b(json|tomllib|csv|l?xml|pyexpat|xsdata)\b")
        if any(map(is_parser, ast.walk(parsed(path))))
    }
    assert found == set(CALL_A_PARSER), "use primitives/text/parsers.py"


@pytest.mark.slow
def test_no_file_is_read_whole_before_its_size_is_checked() -> None:
    readers = {"decode_text", "parse_json_file", "parse_toml_file", "parse_json", "parse_toml", "contracts_in"}
    for path in mentioning("read_bytes"):
        for function in ast.walk(parsed(path)):
            if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
                calls = [node.func for node in ast.walk(function) if isinstance(node, ast.Call)]
                called = {getattr(call, "id", "") or getattr(call, "attr", "") for call in calls}
                assert not ("read_bytes" in called and called & readers), f"{path}: {function.name} needs read_bounded"


@pytest.mark.parametrize("kind", KINDS)
def test_a_giant_file_is_refused_with_a_short_message(tmp_path: Path, kind: str) -> None:
    name, write, read = KINDS[kind]
    write(path := tmp_path / name)
    os.truncate(path, 2**36)  # Sparse, and more than the memory holds.
    with pytest.raises(InvalidInput, match=r"larger than|not a text") as refused:
        read(path)
    assert len(str(refused.value)) < 500
