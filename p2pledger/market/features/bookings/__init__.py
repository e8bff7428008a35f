"""Bookings: a deal that both of its firms book for both sides is entered once, and so is an affirmation."""
