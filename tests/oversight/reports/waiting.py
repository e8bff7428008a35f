"""Waits for the node from which a report is made."""

from p2pledger.sync import Cluster
from tests.oversight.reports.conftest import CASH


def catch_up(cluster: Cluster) -> None:
    """Wait until the scheduled tasks have run and are indexed."""
    ledger = cluster.ledger("CSDC")
    height = max(ledger.transfer("broker-8", "broker-7", CASH, 1).height for _ in range(2))
    list(ledger.events("CSDC", after=height, until=height + 1))
