"""Channels: named logs whose entries the ledger orders for state machines outside it."""
