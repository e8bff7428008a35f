"""Writing an opening tells the node who has traded, so the user must have chosen that node."""

from types import SimpleNamespace

import pytest

from p2pledger.client.confidential.disclosing import write_opening
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair


async def test_a_node_that_the_client_chose_is_asked_nothing():
    client = SimpleNamespace(_trusts_node=False)  # Any query would raise AttributeError.
    with pytest.raises(InvalidInput) as refusal:
        await write_opening(client, bytes(32), [Keypair.generate()])
    assert refusal.value.code == "untrusted_node"
