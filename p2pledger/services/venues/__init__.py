"""Venues by configuration (docs/operating/venues.md).

``file.py`` reads a venue file, ``plan.py`` compares it with the ledger, and ``apply.py`` sends the steps for which the
keys are here. ``gateway.py`` makes the venues tenants of a FIX gateway. ``conformance.py`` tests a venue's connection.
"""
