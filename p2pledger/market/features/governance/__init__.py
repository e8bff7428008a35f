"""Governance by member vote (docs/operating/governance.md). Nothing here moves a unit.

count.py           tallies ballots; stateless
rows.py            proposals, ballots, voting rules, the operator
seats.py           voters and validator changes
members.py         member and reader changes
changes.py         applies or dry-runs an option
progress.py        decides and enacts proposals
rules.py           the operations
node_keys.py       changes that validators sign with their node keys
views.py           proposals and pending votes
rulebook_view.py   all rules in force
"""
