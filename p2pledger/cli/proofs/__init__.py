"""Commands that create and verify proofs. The checks themselves are in ``p2pledger.oversight.verification``."""
