"""The light client: trusts the genesis, and checks everything that a node tells (docs/operating/storage.md)."""
