"""Presents a node's index as readable tables (docs/integrating/export-and-sql.md). All of it runs beside the node, not
in it.

columns.py      every column: its name, type and meaning
source.py       which part of the ledger is read, and for whom
tables.py       the tables, and how their rows follow from the index
movements.py    the movements of a block in one list
business.py     the tables postings and trades
formats.py      Parquet, CSV and JSON Lines; arrow.py has what needs pyarrow
cache.py        derived rows as Parquet beside the index, for SQL and Parquet exports
export.py       tables as files of 1,000 blocks
follow.py       a data set that is kept current: rounds.py cuts its files, data_set.py commits them to destination.py
checking.py     files against the exported blocks; register_proofs.py proves a register without them
sql.py          queries under limits; sql_worker.py is the process that runs them
rules.py        audit rules: named queries, of which rules.toml has the built-in ones
exceptions.py   what the rules found, and who acknowledged it
"""
