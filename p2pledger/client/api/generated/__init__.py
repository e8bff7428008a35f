"""The tables of methods that ``make generate`` writes (scripts/generate/client.py)."""
