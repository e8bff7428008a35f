"""Trades between two linked clusters: their speed (``speed.py``), and their atomicity under faults (``faults.py``)."""
