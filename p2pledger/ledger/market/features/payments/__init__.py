"""Money and interbank payments."""
