"""The light client: trusts the genesis, and checks everything that a node sends (docs/operating/storage.md)."""
