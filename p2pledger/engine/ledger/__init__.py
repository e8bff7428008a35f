"""The state as the engine knows it: tables, validators, parameters, receipts, proofs and snapshots."""
