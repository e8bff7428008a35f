"""The base classes that ``make generate`` writes (scripts/generate/client.py)."""
