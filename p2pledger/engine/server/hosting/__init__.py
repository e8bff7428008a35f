"""A node or a service as a process: its start, its signals, its limits and its parent."""
