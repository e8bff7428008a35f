"""Connects to a network from the directory of a cluster or an institution, with the keys found there."""
