"""Repos and pledges under a master agreement (docs/market/repos.md). Each file imports only from files above it.

rows.py        agreements, repos and debts in the table REPOS
deadlines.py   retry times and default deadlines
delivery.py    moves the net difference when repos change
cover.py       prices, each side's obligations, and its pledges
income.py      income passed between the sides, and debt collection
legs.py        scheduled tasks: the start and end legs
legacy_margin.py  the margin call up to rules version 8
margin.py      scheduled task: daily valuation and margin calls
checks.py      shared preconditions
opening.py     the rules for agreements, new repos and margin
events.py      life-cycle events
close_out.py   close-out netting
reorganisation.py  follows splits and mergers of the collateral
views.py       open repos and tasks
"""
