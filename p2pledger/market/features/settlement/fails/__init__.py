"""Penalties for trades that settle or match late.

penalty_rows.py   penalties, mandates and debts
penalties.py      notes a penalty at each fail, and assesses it after the cut-off
blame.py          who pays if several sides are short
barred_sides.py   who pays for a missing permission or eligibility
late_matching.py  who pays for a late match
pricing.py        the reference price and the amount
corrections.py    restates penalties after a corrected price
collection.py     collects them by direct debit
totals.py         the sums of the unpaid ones, by debtor and creditor
rules.py          the operations that set rates and mandates
"""
