"""Executes blocks and transactions by the rules of the market."""
