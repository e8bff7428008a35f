"""The first state of a market: the rows of the genesis, its members' reserved names, and who may read."""

from __future__ import annotations

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.genesis_rows import genesis_branch
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.catalogue import load_market
from p2pledger.market.conditions.claims import Claim, Trusted, topic_key
from p2pledger.market.conditions.lookalikes import Lookalike, NameKind
from p2pledger.market.reading.readers import ENTITLED, READERS
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.lookalikes import name_keys, skeleton_with_marks
from p2pledger.primitives.names import genesis_account_id
lazy from p2pledger.market.features.applications.lifecycle import found_application


def genesis_state(genesis: Genesis) -> core.Version:
    """Return the state after block 0. Raise BadConfiguration if the genesis contradicts itself."""
    branch = genesis_branch(genesis)
    for member in genesis.members:
        # No later party may take a name that looks like a member's. The members have accepted each other's names.
        *spelled, key = name_keys(NameKind.PARTY, member.name)
        if spelled and Gate.VOWEL_SIGNS.applies(genesis.rules) and (first := branch.get(Table.LOOKALIKES, key)):
            key = (
                key
                if skeleton_with_marks(Lookalike.decode(first).text) == skeleton_with_marks(member.name)
                else spelled[0]
            )
        if branch.get(Table.LOOKALIKES, key) is None:
            branch.put(Table.LOOKALIKES, key, Lookalike(NameKind.PARTY, member.name, member.account).encode())
    if genesis.parameters.starts_closed:
        _close_reading(branch, genesis)
    if genesis.application:
        load_market()
        books = Books(branch)
        found_application(books, genesis)
        books.post(branch)
    return branch.commit()


def _close_reading(branch: core.Branch, genesis: Genesis) -> None:
    """Record each register keeper's vote to close the network, which it can withdraw and cast again."""
    topic = topic_key(READERS)
    for register in genesis.registers:
        keeper = genesis_account_id(register.depository)
        branch.put(Table.TRUSTED, topic + keeper, Trusted(keeper).encode())
        branch.put(Table.CLAIMS, keeper + topic + keeper, Claim(ENTITLED, genesis.time_ms, 0).encode())
