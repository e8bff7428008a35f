"""Code that only earlier rules versions run. Their results are frozen, so it never changes.

unordered_index.py   the index of unmatched instructions before version 5
account_matching.py  matching by account, before version 8
earlier_trades.py    finds the trades that have no trade key yet
"""
