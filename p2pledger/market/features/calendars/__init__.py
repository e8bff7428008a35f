"""Business calendars and unplanned closures."""
