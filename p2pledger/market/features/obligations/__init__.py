"""Obligations: debts that stay on the ledger until they are paid, set off or written off."""
