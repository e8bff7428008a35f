"""Maintains the indexes that the features declare for their views."""
