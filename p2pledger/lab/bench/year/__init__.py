"""``p2pledger bench year``: business days through one validator, its store and its index. ``run.py`` is the entry."""
