"""The effects of corporate actions on a trade.

market_claims.py   passes income from the holder of record to the party that a trade entitles
transformation.py  makes an unsettled trade deliver what has replaced its units
late_sides.py      transforms a trade that matches after a reorganisation
"""
