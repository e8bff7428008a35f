"""Code that only earlier rules versions run, or that finishes what they have left.

unordered_index.py   the index of unmatched instructions before version 5
reindexing.py        moves its rows into the ordered index
unmatched_review.py  gives a timeout to instructions from before version 7
account_matching.py  matching by account, before version 8
placing.py           the matching rule of version 8
linking.py           links a side to its trade, in version 8
joining.py           joins two halves, before version 9
earlier_trades.py    finds the trades that have no trade key yet
"""
