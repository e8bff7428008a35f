"""Confidential settlement as its parties see it: keys, notes, proofs, wallets and openings."""
