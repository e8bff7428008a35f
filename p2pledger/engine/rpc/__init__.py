"""Requests to a node, as clients and joining nodes make them: sessions, failover and proved headers."""
