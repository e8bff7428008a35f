"""One trade, and the rows that belong to it.

record.py         the objects that a rule loads
trade_keys.py     lists a trade under its common reference and its terms
parts.py          splits a trade into parts or allocations
added_charges.py  charges that are paid or owed, and cannot stop their trade
obstacles.py      why its last attempt failed, and whose obstacle that is
"""
