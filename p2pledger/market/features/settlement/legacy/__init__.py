"""Code that only earlier rules versions run, and the tasks that finish their work after an upgrade.

It may import current code. Only ``versions.py``, ``feature.py`` and the catalogue import it.

unordered_index.py   the index of unmatched instructions before version 5
reindexing.py        moves its rows into the ordered index
unmatched_review.py  gives a timeout to instructions from before version 7
account_matching.py  matching by account, before version 8
placing.py           the matching rule of version 8
linking.py           links a side to its trade, in version 8
former_keys.py       finds the trades of a newly registered account, in version 8
affirming.py         a counterparty's affirmation, before version 9
joining.py           joins two halves, before version 9
waiting.py           the lists of failing trades in versions 5 to 7
retries.py           their retries when units arrive
reviews.py           their passes, in version 7
queueing.py          failed attempts before version 9
early_locks.py       a lock's search for earlier trades, in version 9
"""
