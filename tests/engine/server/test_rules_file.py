"""The file by which a quorum leaves the first rules version, written by hand as well."""

import json
from pathlib import Path

import pytest

from p2pledger.engine.server.rules_file import RulesProposal
from p2pledger.primitives.errors import BadConfiguration
from p2pledger.primitives.keys import Keypair

KEYS = [Keypair.from_seed(bytes([number]) * 32) for number in (1, 2)]


def test_a_rules_file_round_trips(tmp_path: Path) -> None:
    proposal = RulesProposal(bytes(8), 3, 2).approved_by(KEYS[1]).approved_by(KEYS[0]).approved_by(KEYS[1])
    proposal.save(tmp_path / "rules.json")
    assert RulesProposal.load(tmp_path / "rules.json") == proposal
    assert len(proposal.operation().approvals) == 2


@pytest.mark.parametrize(
    ("field", "value"), [("version", 3.5), ("version", "3"), ("epoch", 1e999), ("epoch", -1), ("approvals", "twice")]
)
def test_a_malformed_rules_file_is_refused_before_validation(tmp_path: Path, field: str, value: object) -> None:
    path = tmp_path / "rules.json"
    RulesProposal(bytes(8), 3, 2).approved_by(KEYS[0]).save(path)
    values = json.loads(path.read_text())
    path.write_text(json.dumps(values | {field: 2 * values["approvals"] if value == "twice" else value}))
    with pytest.raises(BadConfiguration) as refused:
        RulesProposal.load(path)
    assert refused.value.code == "bad_proposal"
