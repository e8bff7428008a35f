"""The files that configure a node: its settings, key, contacts and signed proposals."""
