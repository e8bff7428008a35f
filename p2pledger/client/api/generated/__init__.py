"""The tables of methods that ``make forms`` writes (tests/client/generate.py)."""
