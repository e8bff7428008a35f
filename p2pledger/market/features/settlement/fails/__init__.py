"""Late trades: partial settlement, allocation of block trades, penalties and their collection."""
