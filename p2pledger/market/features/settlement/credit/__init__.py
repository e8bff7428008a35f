"""Credit limits and positions committed to a venue."""
