"""RSCoin off the ledger: mintettes, the central bank's audit, and wallets (docs/market/rscoin.md).

protocol.py    periods, payments, signed batches, receipts and messages    no I/O
mintette.py    votes, commits and the hash-chained log of one period       no I/O
audit.py       from sealed logs to the next notes, and to evidence         no I/O
purse.py       a wallet's notes and unfinished payments                    no I/O
journal.py     a mintette's files
server.py      a mintette on a socket
committee.py   sessions with a period's mintettes, and the two phases of a payment
party.py       a party's session with the ledger
bank.py        closing a period
wallet.py      paying, receiving and redeeming
local.py       mintettes as child processes
"""
