"""Commands that show holdings, income and their history."""
