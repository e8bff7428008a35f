"""Settlement instructions, from entry to finality.

rows.py       an instruction, its legs and its participants
record.py     a trade as one object
charges.py    tells charges from principal legs
entry/        the operations that enter, correct, affirm, hold and cancel one
matching/     which instructions state the same trade
agreement.py  the steps that both share: participants, the match and the end
settling.py   lock and settlement
early_locks.py  keeps a lock from taking the units of earlier trades
obstacles.py  why a trade's last attempt failed, and whose obstacle that is
barred_sides.py  the side that lacks a permission or eligibility
failing.py    records a failed attempt
queue/        failing trades wait on what they lack
fails/        parts, penalties and outages
credit/       limits and committed positions
views/        answers to queries, tasks and statements
legacy/       code that only earlier rules versions run
"""
