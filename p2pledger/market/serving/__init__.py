"""What a node asks the market about its clients: who may connect, what each may read, and the answers."""
