"""The keeper's service: it co-signs the legs of its pools, and applies the rules that validators cannot see.

service.py     sessions, quotas and the periodic work
meetings.py    pairs the two sides of a trade
signing.py     checks a leg, signs it and submits it
compliance.py  orders, permissions and holder rules, from rows that name no party to another's node
register.py    who owns which note, from the blocks
tickets.py     the tickets that receivers have lodged
income.py      distributes coupons and redemptions
"""
