"""Holders' votes at a record date: resolutions and cumulative elections, with classes and proxies."""
