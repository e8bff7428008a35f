"""The event loop around a peer: its clock, its threads and their share of the processors."""
