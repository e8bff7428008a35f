"""Repos and pledges under a master agreement (docs/market/repos.md). Each file imports only from those above it.

rows        agreements, repos and debts in the table REPOS
deadlines   when the ledger tries again, and when being late becomes a default
delivery    moves the difference between two states of some repos
cover       prices, what each side owes, and what it has pledged
income      income that one side passes on to the other, and the payment of debts
legs        due work: the start and the end of a repo
margin      due work: the daily valuation and its calls
checks      what several rules require
opening     the rules of agreements, new repos and margin
events      the rules of life-cycle events
close_out   the rule of close-out netting
"""
