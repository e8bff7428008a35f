"""Options, lookups and output that several commands share."""
