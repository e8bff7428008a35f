"""Accounts and assets: transfers, locks, issuance and signing policies."""
