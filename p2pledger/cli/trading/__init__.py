"""Commands that trade and settle."""
