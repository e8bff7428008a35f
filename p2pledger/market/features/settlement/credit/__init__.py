"""Credit limits, and positions that are committed to a venue.

commitments.py  the committed positions
usage.py        a trade's use of both, from its match to its end
rules.py        the operations
indexes.py      their indexes
views.py        their views and tasks
"""
