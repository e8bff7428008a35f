"""One folder for each feature of the ledger, listed in ``market/catalogue.py``.

These files have the same job in every folder that has them, so the folders' own file lists omit them:

feature.py      declares the feature
reports.py      its part of tasks, statements, exposure and the cash ladder
invariants.py   consistency checks of its rows
"""
