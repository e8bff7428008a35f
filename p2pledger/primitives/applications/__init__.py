"""A user's application: its values, its interface and its loaded code (docs/reference/protocol/applications.md)."""
