"""Four-eyes approval: the keys of one account agree on the ledger to a batch of drafts."""
