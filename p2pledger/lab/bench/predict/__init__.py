"""Predicts latency and capacity for networks that do not fit this machine (docs/operating/sizing.md#prediction)."""
