"""Standard contracts (ACTUS, https://www.actusfrf.org): payments computed from terms, state and observed values.

This package uses no ledger, clock or file. ``running`` implements the logic common to all contract types. Each family
of types has one file, with its schedule, its initial state, and one function for each event.

The ledger stores the message (``what``) of this package's errors in receipts and rows, so rewording one changes the
consensus rules.
"""
