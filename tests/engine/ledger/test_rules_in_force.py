"""A version of the rules comes into force with an epoch, by a quorum; older versions stay executable."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.rules_in_force import activations, next_activation, rules_version_after
from p2pledger.market.execution.transition import simulate
from p2pledger.market.securities import securities_root
from p2pledger.primitives.chain.activation import ActivateRules
from p2pledger.primitives.chain.versions import FIRST_RULES
from tests.engine.ledger.engines import PRODUCERS, Chain, network
from tests.market.small_market import key


def chain_of(engine: str = "simplex", rules: int = 3) -> Chain:
    """Epochs of four heights, and a first block that says by which rules it is executed."""
    chain = Chain(network(engine, epoch_blocks=4, delegates=4, epoch_rounds=2))
    chain.rules_version = rules
    return chain


def approved(chain: Chain, version: int, epoch: int, *names: str) -> ActivateRules:
    return ActivateRules.with_approvals(chain.spec.network_id, version, epoch, [key(name) for name in names])


def test_a_signed_file_upgrades_the_first_version_at_the_start_of_the_epoch() -> None:
    chain = chain_of(rules=FIRST_RULES)
    signed = approved(chain, 3, 1, *PRODUCERS[:3])

    def after() -> int:
        return rules_version_after(chain.last, chain.version, chain.spec, signed=signed)

    for _ in range(4):
        assert after() == 1
        chain.run(1)
    assert chain.height == 4
    assert after() == 3
    # Who has no file, or one that too few have signed, stays; and so does a block that closes the old epoch.
    assert rules_version_after(chain.last, chain.version, chain.spec) == 1
    assert rules_version_after(chain.last, chain.version, chain.spec, epoch=0, signed=signed) == 1
    too_few = approved(chain, 3, 1, *PRODUCERS[:2])
    assert rules_version_after(chain.last, chain.version, chain.spec, signed=too_few) == 1
    # The version stays with the chain, whether the file is still there or not.
    chain.rules_version = 3
    chain.run(1)
    assert rules_version_after(chain.last, chain.version, chain.spec) == 3


def test_a_file_that_came_too_late_counts_from_the_next_epoch_on() -> None:
    chain = chain_of(rules=FIRST_RULES)
    chain.run(5)
    signed = approved(chain, 3, 1, *PRODUCERS)
    assert rules_version_after(chain.last, chain.version, chain.spec, signed=signed) == 1
    chain.run(3)
    assert rules_version_after(chain.last, chain.version, chain.spec, signed=signed) == 3


@pytest.mark.parametrize("engine", ["simplex", "poa", "pow"])
def test_later_versions_are_activated_on_the_ledger(engine: str) -> None:
    chain = chain_of(engine)
    operation = approved(chain, 4, 2, *PRODUCERS[:3])
    assert chain.titles(chain.signed(operation, "alice")) == ["ok"]
    assert activations(chain.version) == {4: 2}
    assert next_activation(chain.version, 3) == (4, 2)
    assert next_activation(chain.version, 4) is None
    for _ in range(7):
        assert rules_version_after(chain.last, chain.version, chain.spec) == 3
        chain.run(1)
    assert chain.height == 8
    assert rules_version_after(chain.last, chain.version, chain.spec) == 4


def test_versions_only_increase_and_never_activate_immediately() -> None:
    chain = chain_of()
    for version, epoch in ((3, 2), (2, 2), (1, 2), (4, 0), (4, 1)):
        operation = approved(chain, version, epoch, *PRODUCERS)
        assert chain.titles(chain.signed(operation, "alice")) == ["bad_activation"], (version, epoch)
    assert chain.titles(chain.signed(approved(chain, 4, 5, *PRODUCERS), "alice")) == ["ok"]
    again, before = approved(chain, 4, 6, *PRODUCERS), approved(chain, 5, 5, *PRODUCERS)
    for operation in (again, before):
        assert chain.titles(chain.signed(operation, "alice")) == ["bad_activation"]
    assert chain.titles(chain.signed(approved(chain, 5, 6, *PRODUCERS), "alice")) == ["ok"]


def test_only_valid_approvals_of_present_validators_count() -> None:
    chain = chain_of()
    enough = approved(chain, 4, 2, *PRODUCERS[:3])
    forged = replace(enough, approvals=(*enough.approvals[:2], (enough.approvals[2][0], bytes(64))))
    later = replace(approved(chain, 4, 3, *PRODUCERS[:3]), epoch=2)
    strangers = approved(chain, 4, 2, *PRODUCERS[:2], "alice", "bob")
    for operation in (forged, later, strangers):
        assert chain.titles(chain.signed(operation, "alice")) == ["too_few_approvals"]
    assert activations(chain.version) == {}


def test_an_operation_of_later_rules_is_not_executed_by_earlier_ones() -> None:
    chain = chain_of(rules=FIRST_RULES)
    signed = chain.signed(approved(chain, 4, 2, *PRODUCERS), "alice")
    root = chain.version.root()
    at = {"height": 1, "time_ms": chain.spec.genesis_time_ms + 1, "spec": chain.spec}
    assert simulate(chain.version, signed, **at, rules_version=FIRST_RULES).receipt.reason.title == "not_in_force"
    assert simulate(chain.version, signed, **at, rules_version=3).receipt.reason.title == "ok"
    assert chain.titles(signed) == ["not_in_force"]
    assert chain.version.root() != root, "the block pays its proposer"
    assert activations(chain.version) == {}


def test_activations_do_not_change_the_securities_root() -> None:
    chain = chain_of()
    before = securities_root(chain.version)
    assert chain.titles(chain.signed(approved(chain, 4, 2, *PRODUCERS), "alice")) == ["ok"]
    assert securities_root(chain.version) == before
