"""Runs the application that the genesis names (docs/start/applications.md)."""
