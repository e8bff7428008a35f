"""Posted drafts: transactions whose signatures are collected on the ledger."""
