"""Trades across linked ledgers: their terms, the parties' calls, and the relayer (docs/market/two-ledgers.md)."""
