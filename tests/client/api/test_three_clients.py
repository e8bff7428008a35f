"""The Trio, blocking and asyncio clients offer the same calls, and their outcomes name the records created."""

from inspect import signature
from pathlib import Path

import pytest

from p2pledger import Ledger, aio, sync
from p2pledger.client.api.outbox import Kept, Outbox
from p2pledger.client.api.outcomes import Outcome
from p2pledger.cluster.local import Cluster
from p2pledger.primitives.chain.transactions import Issue, Open
from p2pledger.primitives.names import account_opened
from p2pledger.primitives.policies import Policy
from tests.engine.server.small_node import BANK, BANK_KEY, CASH, genesis_of, signed


def calls(kind: type) -> dict[str, object]:
    """Public methods with their parameters, and properties."""
    found = {name: getattr(kind, name) for name in dir(kind) if not name.startswith("_")}
    return {name: list(signature(each).parameters.values()) if callable(each) else None for name, each in found.items()}


def without(found: dict[str, object], *names: str) -> dict[str, object]:
    return {name: each for name, each in found.items() if name not in names}


def test_the_ledgers_have_the_same_methods_and_parameters() -> None:
    assert calls(aio.Ledger) == calls(Ledger)
    assert without(calls(sync.Ledger), "close", "opened", "ledger") == calls(Ledger)


def test_the_clusters_have_the_same_methods_and_parameters() -> None:
    assert calls(aio.Cluster) == without(calls(sync.Cluster), "start", "close")
    # These hand out objects that only Trio can use. ``directory`` is an instance attribute of the Trio cluster.
    assert without(calls(aio.Cluster), "directory") == without(calls(Cluster), "client", "connect", "node")


@pytest.mark.parametrize("code", [0, 8])
async def test_an_outbox_remembers_what_a_successful_transaction_created(tmp_path: Path, code: int) -> None:
    opening = Open(BANK, bytes(16), Policy.of(BANK_KEY.public_key))
    identifier, data = signed(genesis_of(1), 1, Issue(CASH, BANK, 5), opening)
    box = Outbox(tmp_path / "box")
    await box.keep([Kept.of(data, "T-17")])
    await box.settle([Outcome(identifier, 7, 1, code, 0)])
    box.close()
    box = Outbox(tmp_path / "box")
    outcome = box.named("T-17").outcome
    box.close()
    account = account_opened(BANK, bytes(16), opening.policy.values()).hex()
    assert (outcome.made, outcome.objects) == (("", ()) if code else (account, ("", account)))
