"""Idempotency keys: a call takes effect once, however often it is signed."""
