"""Parties: registration, omnibus accounts, permissions and credentials."""
