"""Assets that are held for others. From rules version 6 on, they never pay the holder's own debts.

Debts are collected from the debtor's free units, and a seizure takes the units of the party that it names. Assets that
are held for others are therefore never free units of an account that the holder uses:

    held by                 where
    a confidential pool     its keyless account; the keeper distributes income from there, and not through its own
    a program               its keyless account, which a seizure over the deployer's party skips
    a central bank          the reserve of its notes is paid in (``powers.py``)
    any of these            a payment that a guard refuses is paid in for an obligation to its beneficiary
                            (``features/obligations/segregated.py``)

A freeze over a party still reaches its programs. It only delays payments, and the ledger cannot tell whether a program
serves others or hides its deployer's own assets. A regulator that finds the latter names the program's account.
A party whose later credits are being seized deploys no further program, so the accounts to name cannot multiply.

The customers of an omnibus account have shares of its free units instead (``omnibus.py``).
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.programs import ProgramRow
from p2pledger.market.holdings.flags import AccountFlag
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate

_KEYLESS: Final = int(AccountFlag.POOL | AccountFlag.PROGRAM)


def is_segregated(books: Books, block: BlockContext, account: bytes) -> bool:
    """Return whether an account holds its units for others. None does before rules version 6.

    A finished program holds them for its heir, so they are the deployer's own if the heir is an account of that party.
    """
    row = books.account(account) if block.has(Gate.SEGREGATED_ASSETS) else None
    if row is None or not row.flags & _KEYLESS:
        return False
    program = books.row(ProgramRow, ProgramRow.key(account))
    return program is None or not program.heir or holder_of(books, program.heir) != program.party
