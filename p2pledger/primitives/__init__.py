"""Shared by all layers: errors, the canonical codec, keys, types, messages, parameters and genesis."""
