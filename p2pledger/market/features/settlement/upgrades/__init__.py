"""Rows from earlier rules versions, which the current rules still honour after an upgrade.

On a network that was founded with the current rules, these functions find nothing and change nothing.

unordered_index.py  instructions that have waited since before version 5
retry_lists.py      trades that have been failing since before version 8
earlier_trades.py   trades from before version 8, which have no trade key yet
earlier_prices.py   trades from before version 10, which are listed under another price
"""
