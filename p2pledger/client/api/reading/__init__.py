"""Queries to a node or an index, their pages, and lookups of the past."""
