"""Governance: how the members change the network by vote (docs/operating/governance.md). Nothing here moves a unit.

count.py     from ballots to an outcome; it knows no state
rows.py      proposals, ballots, voting rules and the operator in the state
seats.py     who votes, and changes of the validators
members.py   changes of members and readers
changes.py   makes the changes of an option, for real or on trial
progress.py  decides and enacts proposals when their time has come
rules.py     the operations
"""
