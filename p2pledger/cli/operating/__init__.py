"""Commands that start and operate clusters and nodes."""
