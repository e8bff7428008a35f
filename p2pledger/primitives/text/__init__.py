"""Parsing and formatting of amounts, dates, rates and the text files that people save."""
