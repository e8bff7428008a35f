"""Replays a file of trading orders through the ledger's rules (docs/market/exchange.md#replay)."""
