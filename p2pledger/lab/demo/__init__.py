"""The demonstration: a joint bond ledger of two depositories settles trades, and proves that it did.

``run.py`` drives it, and ``live.py`` and ``report.py`` display it. The trades, their signing, the load generator and
the independent recount are in ``lab/load``.
"""
