"""The settlement queue (rules version 8): a failing trade waits on what it lacks, and is tried when that changes.

rows.py       the trades, their entries, and each holding's queue
turns.py      when a holding's queue is served
listing.py    how a trade joins and leaves, and what it waits on
waking.py     which changes of a block end a wait
serving.py    which trade is next
attempts.py   first attempts and retries
stopped.py    trades that a rule stops, and which keep their rank
pauses.py     trades with many parts, which keep their rank too
floods.py     first attempts that give way in a flood of fails
gridlock.py   trades that are covered only together
"""
