"""When a market tries its trades.

real_time.py  brings an attempt forward, or puts it off for a hold
closures.py   moves instructions from a day that is closed at short notice
outages.py    extends deadlines after days on which the network made no blocks
settings.py   a market's retries, penalty rates and buy-in day
"""
