"""Turns a call's names, references and tables into the fields of operations."""
