"""Checks before signing, for mistakes that the ledger cannot recognise."""
