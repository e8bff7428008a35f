"""The methods of ``Ledger`` for each feature of the market, with their results."""
