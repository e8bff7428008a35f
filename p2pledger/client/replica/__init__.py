"""Replicas of an application's own state machine over a channel. ``p2pledger/replication.py`` has the public names."""
