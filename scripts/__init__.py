"""Tools for maintainers. The Makefile runs them, and they are not installed."""
