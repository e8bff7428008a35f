"""Transactions that wait for signatures: draft files, posted drafts and approval requests."""
