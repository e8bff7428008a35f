"""Reports and audit trails, read from the index and the block log of a node (docs/market/reports.md).

A report takes a ``Reading``: one height, and what its reader may see. A report about a period also takes the node's
``Past`` and ``after``, the last height before the period. Lines are dataclasses. They name parties by name (accounts of
nobody in hexadecimal) and give amounts as decimals in units of their asset. Different assets are never added up.

    trades.trades                         the consolidated feed
    venues.venue_times                    how long each venue waits for outcomes
    fails.fails, fails.grouped            settlement fails
    exposure.exposures                    what parties owe each other
    transaction_report.transaction_report the fields of MiFIR RTS 22
"""
