"""Calls and queries of users' code: programs, and the network's application."""
