"""Finds the instruction that equals another one.

terms.py        the fields that two instructions compare
firms.py        firms match, and each chooses its accounts
statements.py   derives those fields from an instruction
match_index.py  finds a waiting counterpart
repeats.py      finds a side that its firm has sent before
"""
