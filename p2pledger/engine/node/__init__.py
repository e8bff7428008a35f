"""Ledger, engine, mempool, batches and chain behind one entry point."""
