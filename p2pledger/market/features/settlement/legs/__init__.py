"""Functions of an instruction's legs alone.

labels.py           defines the price, and labels the other money legs as charges
inferred_labels.py  the labels of instructions from before rules version 10
charges.py          identifies charges, and orders them for settlement
fees.py             the legs that a closed network hides from other parties
former_legs.py      the legs as they were before a reorganisation
description.py      the legs as a ``TradeDescription``, for permissions and limits
"""
