"""Durable storage: the record log, block log, vote log and snapshots."""
