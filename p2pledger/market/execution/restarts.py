"""Executes a restart block: checks the members' signatures and seats the new validators.

``primitives/chain/restarts.py`` has the design. Such a block exists only if the members have agreed on it, so it needs
no version gate.
"""

from __future__ import annotations

from collections.abc import Mapping

from p2pledger import core
from p2pledger.engine.ledger.books import Books, Readable, validators_in_force
from p2pledger.engine.ledger.tables import Account, Table, ValidatorsRow, validators_key
from p2pledger.market.conditions.membership import MemberRow, is_expelled
from p2pledger.market.conditions.parties import party_named
from p2pledger.market.features.governance.progress import fail_seat_changes
from p2pledger.market.features.validators.replaced_keys import replacement_of
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.restarts import Restart
from p2pledger.primitives.chain.validators import Validators, quorum_of
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.market.lookalikes import is_valid_name
from p2pledger.primitives.names import account_of_key, genesis_account_id
from p2pledger.primitives.policies import Policy


def members_of(state: Readable, genesis: Genesis, seated: Validators) -> dict[str, Policy]:
    """Return the signing policy of each founder and admitted member that is not expelled, by its original name.

    An admitted member that has been renamed and has no validator seat is listed by its account identifier instead. Its
    current name is not used, because that could be another member's former name.
    """
    books = Books(state)
    names = {genesis_account_id(each.name): each.name for each in seated.members}
    accounts = {member.account: member.name for member in genesis.members}
    for key, _ in books.rows(MemberRow):
        account = key[1:33]
        if (party := party_named(books, account)) is not None:
            names[genesis_account_id(party.name)] = party.name
        accounts[account] = names.get(account, f"account {account.hex()}")
    rows = {name: books.account(account) for account, name in accounts.items() if not is_expelled(books, account)}
    return {name: row.policy for name, row in sorted(rows.items()) if row is not None}


def require_approved(restart: Restart, genesis: Genesis, members: Mapping[str, Policy], seated: Validators) -> None:
    """Raise PeerFault ``too_few_approvals`` unless more than two thirds of the members have signed.

    A decree can admit any number of members, and two regulators can replace their keys. Neither changes a validator
    seat, so more than a third of the members with a seat must have signed too. If no member has a seat, the founders
    stand in.
    """
    signed = set(restart.approving_members(members))
    anchors, who = members.keys() & {seat.name for seat in seated.members}, "members with a seat"
    if not anchors:
        anchors, who = members.keys() & {member.name for member in genesis.members}, "founders"
    for count, of, needed in (
        (len(signed), f"{len(members)} members", quorum_of(len(members))),
        (len(signed & anchors), f"the {len(anchors)} {who}", len(anchors) // 3 + 1 if anchors else 0),
    ):
        if count < needed:
            raise PeerFault(f"{count} of {of} have signed the restart, and it needs {needed}", code="too_few_approvals")


def require_seatable(state: Readable, validators: Validators) -> None:
    """Raise PeerFault ``bad_seats`` for a validator seat that a governance vote could not create either."""
    books, names = Books(state), [seat.name for seat in validators.members]
    serving = books.validators_in_force(validators.epoch)
    for seat in validators.members:
        is_replaced = serving.signer_index(seat.key) is None and replacement_of(books, seat.key) is not None
        faults = (
            (not is_valid_name(seat.name) or names.count(seat.name) > 1, "needs a unique, printable name"),
            (books.has_evidence_against(seat.key), "has a key that was convicted of signing twice"),
            (is_expelled(books, genesis_account_id(seat.name)), "is expelled"),
            (is_replaced, "has replaced this key, so use its present card"),
        )
        for applies, sentence in faults:
            if applies:
                raise PeerFault(f"validator {seat.name!r} {sentence}", code="bad_seats")


def execute_restart(parent: core.Version, branch: core.Branch, restart: Restart, genesis: Genesis) -> None:
    """Seat the validators from the restart block's epoch on, and drop the changes that were scheduled or proposed."""
    books, epoch = Books(branch), restart.header.epoch
    seated = validators_in_force(parent, epoch)
    require_approved(restart, genesis, members_of(parent, genesis, seated), seated)
    require_seatable(parent, restart.validators)
    fail_seat_changes(books, restart.header.height)
    for key, _ in parent.scan(Table.VALIDATORS, after=validators_key(epoch), limit=16):
        branch.delete(Table.VALIDATORS, key)
    books.put_seats(epoch, ValidatorsRow(restart.validators.members))
    for seat in restart.validators.members:
        if books.account(account_of_key(seat.key)) is None:
            books.put_account(account_of_key(seat.key), Account(Policy.of(seat.key)))
    books.post(branch)
