"""The values of the chain: transactions, blocks, votes, the genesis and the messages that carry them."""
