"""Netting (docs/market/netting.md).

cycles.py      the rows of a cycle: its instructions, and the net of each account in each asset
admission.py   which instructions enter a cycle
removal.py     which of them leave it when somebody is short, and which come back
novation.py    how a central counterparty takes the sides of a trade
cover.py       what cover is worth, and how creditors share it
defaults.py    the close-out of a member
closing.py     the due work: a cycle closes phase by phase, a bounded piece at a time
rules.py       the operations
"""
