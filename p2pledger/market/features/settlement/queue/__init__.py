"""The settlement queue: a failing trade waits on what it lacks, and is tried when that changes.

rows.py     the trades, their entries, and each holding's queue
turns.py    when a holding's queue is served
listing.py  how a trade joins and leaves, and what it waits on
serving.py  which trade is next
stopped.py  trades that a rule stops, and which keep their rank
pauses.py   trades with many parts, which keep their rank too
floods.py   first attempts that give way in a flood of fails
rules.py    the operation that sets a priority
views.py    the queue in tasks and explanations

This folder only keeps the order. The attempts are in ``settling/in_turn.py``.
"""
