"""Bilateral ACTUS contracts that the ledger executes, with collateral and variation margin."""
