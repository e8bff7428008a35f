"""A client can ask whether the ledger enforces idempotency keys."""

import pytest

from p2pledger.primitives.responses.idempotency import KeyUses
from tests.market.features.corporate_actions.servicing import told
from tests.market.market_world import account, founded


@pytest.mark.parametrize(("version", "is_enforced"), [(6, False), (7, True)])
def test_keys_are_reported_as_enforced_from_version_7(version, is_enforced):
    uses = told(founded(rules_version=version), KeyUses, "key_uses", account("alice"), b"key", b"", b"", b"")
    assert uses == KeyUses(is_enforced, ())
