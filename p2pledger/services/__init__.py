"""Services that run beside the nodes, and the readers of other systems' files and messages."""
