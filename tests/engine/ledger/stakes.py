"""Reads an account's stakes from a state."""

from p2pledger.engine.ledger.queries import rows
from p2pledger.engine.ledger.tables import Stake, Table


def stakes_owned_by(version, account):
    """Return (identifier, stake) of an account's stakes, by identifier."""
    stakes = [(identifier, Stake.decode(row)) for identifier, row in rows(version, Table.STAKES)]
    return [(identifier, stake) for identifier, stake in stakes if stake.account == account]
