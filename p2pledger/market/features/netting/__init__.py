"""Netting (docs/market/netting.md).

cycles.py      a cycle's rows: its instructions, and each account's net per asset
admission.py   selects the instructions of a cycle
caps.py        trades that wait for room under a net debit cap
removal.py     removes instructions on a shortfall, and restores them
novation.py    novation to a central counterparty
guarantees.py  the central counterparty's exposure to each member, within its cap
debts.py       unpaid claims as obligations
cover.py       values cover and shares it among creditors
defaults.py    the close-out of a member
closing.py     scheduled tasks that close a cycle in bounded steps
rules.py       the operations
views.py       markets, nets, legs, losses and tasks
"""
