"""Compares one workload on a single registrar, on a consortium, and between two registers at T+1."""
