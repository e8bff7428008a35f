"""Proofs of holdings and of retired records, which anybody can check offline."""
