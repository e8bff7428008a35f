"""The high-level client, which takes names and decimal amounts and returns outcomes.

    async with p2pledger.connect("p2pledger-cluster", member="broker-1") as ledger:
        outcome = await ledger.trade("broker-1", "broker-2", "CND100000017@CSDC", 50, price="5012.50 CNY@ICBC")
        print(outcome.check().height, await ledger.holdings("broker-1"))

Every operation of docs/reference/operations.md is available by name,
``ledger.do("issue", asset="CNY@ICBC", target="broker-1", amount="12.50")``, and as a method,
``ledger.market.issue(...)``. Values are written as on the command line, and an instruction can be named by its
reference. An amount is a string, an int or a Decimal in units of its asset, never a float.

The required keys sign automatically. If one is missing, InvalidInput ``no_key`` names the account, and ``ledger.draft``
returns a draft for its owner to sign. ``ledger.client`` is the low-level client, which takes bytes.
"""

from p2pledger.client.api.generated.calls import FeatureCalls
from p2pledger.client.api.ledger_base import (
    LedgerBase,
)


class Ledger(FeatureCalls, LedgerBase):
    """A connection to a market, which any number of tasks of one Trio run may share.

    ``keypairs`` are the signing keys. ``key_files`` returns further keys by name, and is called again when a name or
    key is missing. ``ahead_ms`` returns how far a development cluster's clocks were advanced. ``open_wallet``
    enables confidential holdings; ``connect`` and ``Cluster.ledger`` supply it.
    """
