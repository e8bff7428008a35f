"""The market's interface for a node's clients: who may connect, what each may read, and the answers to queries."""
