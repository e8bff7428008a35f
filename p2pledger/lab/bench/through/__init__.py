"""Sends a run's load as users do: by calls of the library, by FIX or by HTTP (``bench finality --through``)."""
