"""Executes a restart block: checks the members' signatures and seats the new validators.

``primitives/chain/restarts.py`` has the design. No rules version has such a block unless its members agree on one, so
this needs no gate.
"""

from __future__ import annotations

from collections.abc import Mapping

from p2pledger import core
from p2pledger.ledger.books import Books, Readable
from p2pledger.ledger.market.conditions.membership import MemberRow, is_expelled
from p2pledger.ledger.market.conditions.parties import party_named
from p2pledger.ledger.tables import Account, Table, ValidatorsRow, validators_key
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.restarts import Restart
from p2pledger.primitives.chain.validators import Validators, quorum_of
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.keys import verify
from p2pledger.primitives.market.lookalikes import name_is_clean
from p2pledger.primitives.names import account_named, account_of_key
from p2pledger.primitives.policies import Policy


def members_of(state: Readable, genesis: Genesis) -> dict[str, Policy]:
    """Return the policy of each founder and admitted member that is not expelled, by name."""
    books = Books(state)
    accounts = {member.account: member.name for member in genesis.members}
    for key, _ in books.rows(MemberRow):
        party = party_named(books, key[1:33])
        accounts[key[1:33]] = key[1:33].hex() if party is None else party.name
    rows = {name: books.account(account) for account, name in accounts.items() if not is_expelled(books, account)}
    return {name: row.policy for name, row in sorted(rows.items()) if row is not None}


def approving_members(restart: Restart, members: Mapping[str, Policy]) -> list[str]:
    """Return the names of the members whose policies the valid signatures satisfy."""
    message = restart.message
    keys = {key for key, signature in restart.approvals if verify(key, signature, message)}
    return [
        name for name, policy in members.items() if policy.satisfied_by(key for key, _ in policy.keys if key in keys)
    ]


def require_approved(restart: Restart, members: Mapping[str, Policy]) -> None:
    """Raise PeerFault ``too_few_approvals`` unless more than two thirds of the members have signed."""
    count, needed = len(approving_members(restart, members)), quorum_of(len(members))
    if count < needed:
        what = f"{count} of {len(members)} members have signed the restart, and it needs {needed}"
        raise PeerFault(what, code="too_few_approvals")


def require_seatable(state: Readable, validators: Validators) -> None:
    """Raise PeerFault ``bad_seats`` for a seat that a vote could not give either."""
    books, names = Books(state), [seat.name for seat in validators.members]
    for seat in validators.members:
        faults = (
            (not name_is_clean(seat.name) or names.count(seat.name) > 1, "needs a printable name of its own"),
            (books.is_reported(seat.key), "has a key that was convicted of signing twice"),
            (is_expelled(books, account_named(seat.name)), "is expelled"),
        )
        for applies, sentence in faults:
            if applies:
                raise PeerFault(f"validator {seat.name!r} {sentence}", code="bad_seats")


def execute_restart(parent: core.Version, branch: core.Branch, restart: Restart, genesis: Genesis) -> None:
    """Seat the validators from the restart block's epoch on, and drop the changes that were scheduled."""
    require_approved(restart, members_of(parent, genesis))
    require_seatable(parent, restart.validators)
    books, epoch = Books(branch), restart.header.epoch
    for key, _ in parent.scan(Table.VALIDATORS, after=validators_key(epoch), limit=16):
        branch.delete(Table.VALIDATORS, key)
    books.put_seats(epoch, ValidatorsRow(restart.validators.members))
    for seat in restart.validators.members:
        if books.account(account_of_key(seat.key)) is None:
            books.put_account(account_of_key(seat.key), Account(Policy.of(seat.key)))
    books.post(branch)
