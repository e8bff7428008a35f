"""How an instruction enters the ledger, and how its participants change it before its lock.

rules.py       the operations
legs.py        checks and stores the legs, and accepts the instruction with its last one
dates.py       when an instruction may enter late
repeats.py     recognises a side that comes again under another salt
holds.py       sets, releases and passes holds
rejections.py  sides that the other firm has rejected
unmatched.py   limits the wait for agreement
"""
