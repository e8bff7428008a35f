"""A node's log, health, metrics and timings."""
