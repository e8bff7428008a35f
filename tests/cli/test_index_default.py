"""A new node keeps an index, at a port that a firewall can admit."""

import json

import pytest


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("--address 127.0.0.1:7400", (True, 0)),
        ("--address ledger.alpha.example:7400", (True, 7410)),
        ("--address ledger.alpha.example:443 --listen 0.0.0.0:7500", (True, 7510)),
        ("--kind regulator", (True, 0)),
        ("--address ledger.alpha.example:7400 --no-index", (False, 0)),
    ],
)
def test_a_new_node_keeps_an_index(p2pledger, tmp_path, options, expected):
    assert p2pledger("node", "init", "Alpha", *options.split(), "-d", tmp_path / "alpha").code == 0
    config = json.loads((tmp_path / "alpha/nodes/Alpha/config.json").read_text())
    assert (config.get("index", False), config.get("index_port", 0)) == expected
