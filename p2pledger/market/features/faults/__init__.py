"""Parked tasks: scheduled tasks that were undone after a fault in their rule (``market/containment.py``)."""
