"""Schemas: the annotated fields of a record define its encoding and its limits."""
