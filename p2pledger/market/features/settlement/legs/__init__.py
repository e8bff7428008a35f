"""Functions of an instruction's legs alone.

charges.py      tells charges from principal legs, and orders them for settlement
fees.py         the legs that a closed network hides from other parties
former_legs.py  the legs as they were before a reorganisation
description.py  the legs as a ``TradeDescription``, for permissions and limits
"""
