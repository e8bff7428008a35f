"""Settlement instructions, from entry through matching to delivery versus payment."""
