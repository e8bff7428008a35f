"""Retention: the rows of the sweep that retires finished records (``market/sweep.py``)."""
