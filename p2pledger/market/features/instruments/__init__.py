"""Instruments: listing, holder rules, and mirrors of external registers."""
