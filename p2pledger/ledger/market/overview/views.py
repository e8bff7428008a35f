"""Views of the market: pure functions over one version of the state, so each answer is one consistent read.

A view gets its arguments as values from the wire and gives a *statement* (``responses/views.py``). Nothing here
changes anything, and nothing here is part of the protocol's rules: two nodes with the same state answer alike. Who may
read what of it says ``readers.py``.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from types import MappingProxyType
from typing import Final

from p2pledger.ledger.books import Readable
from p2pledger.ledger.market.features.contracts import views as contracts
from p2pledger.ledger.market.features.corporate_actions import views as income
from p2pledger.ledger.market.features.drafts import views as drafts
from p2pledger.ledger.market.features.governance import rulebook_view as rulebook
from p2pledger.ledger.market.features.governance import views as proposals
from p2pledger.ledger.market.features.instruments import views as breaks
from p2pledger.ledger.market.features.netting import views as netting
from p2pledger.ledger.market.features.orders import views as authority
from p2pledger.ledger.market.features.payments import views as money_supply
from p2pledger.ledger.market.features.recovery import views as recovery
from p2pledger.ledger.market.features.repo import views as repos
from p2pledger.ledger.market.features.settlement import views as instructions
from p2pledger.ledger.market.features.settlement.credit import views as credit
from p2pledger.ledger.market.features.settlement.fails import views as fails
from p2pledger.ledger.market.features.validators import capacity_view as capacity
from p2pledger.ledger.market.features.validators import evidence_view as evidence
from p2pledger.ledger.market.overview import directory, holdings, settled, shortages, tasks
from p2pledger.ledger.market.reading.access import PAGE, NoView, Reading
from p2pledger.ledger.market.reading.readers import NotEntitled, Reader
from p2pledger.ledger.parameters_in_force import spec_in_force
from p2pledger.ledger.rule import BlockContext
from p2pledger.ledger.tables import PART_KEY_WIDTH
from p2pledger.primitives.codec import Fields, Value
from p2pledger.primitives.responses.views import Record, pack
from p2pledger.primitives.schema.fields import (
    Account,
    Amount,
    AssetName,
    Blob,
    Number,
    OperationCode,
    Reference,
    Switch,
    Text,
)
from p2pledger.primitives.schema.forms import Form, ListOf

__all__ = ["ARGUMENTS", "VIEWS", "NoView", "view"]

VIEWS: Final = MappingProxyType[str, tuple[int, Callable[[Reading, Fields], Record]]](
    {
        "positions": (1, holdings.positions),
        "investor": (2, holdings.investor),
        "look_through": (3, holdings.look_through_account),
        "instruction": (1, instructions.instruction),
        "instructions": (3, instructions.instructions),
        "forecast": (1, instructions.forecast),
        "tasks": (1, tasks.tasks),
        "posted_draft": (1, drafts.posted_draft),
        "posted_drafts": (2, drafts.posted_drafts),
        "recovery": (1, recovery.recovery),
        "money_supply": (0, money_supply.money_supply),
        "venue_report": (3, instructions.venue_report),
        "orders": (1, authority.orders),
        "explain": (4, authority.explain),
        "directory": (1, directory.directory),
        "signers": (1, directory.signers),
        "instruction_reasons": (1, instructions.instruction_reasons),
        "instruction_list": (5, instructions.instruction_list),
        "shortages": (1, shortages.shortages),
        "order_records": (1, authority.order_records),
        "proposals": (1, proposals.proposals),
        "proposal": (2, proposals.proposal),
        "rulebook": (0, rulebook.rulebook),
        "limits": (2, credit.limits),
        "breaks": (2, breaks.breaks),
        "evidence": (1, evidence.evidence),
        "fail_rules": (1, fails.fail_rules),
        "penalties": (2, fails.penalties),
        "settled": (2, settled.settled),
        "readers": (0, directory.readers),
        "netting": (1, netting.netting),
        "cycle_nets": (4, netting.cycle_nets),
        "cycle_legs": (4, netting.cycle_legs),
        "losses": (2, netting.losses),
        "capacity": (0, capacity.capacity),
        "actions": (1, income.actions),
        "income": (1, income.income),
        "repos": (2, repos.repos),
        "repo": (1, repos.repo),
        "contracts": (1, contracts.contracts),
        "contract": (1, contracts.contract),
    }
)
"""name -> (number of arguments, the function). A statement never changes: whoever tells more has a view of his own."""

_OPERATIONS: Final = ListOf("operations", Blob("operation", 1, 65_536), 1, 256)
_CYCLE: Final = (Text("market", 1, 16), Number("cycle", 0, 2**32 - 1))
_PAGE: Final = (Reference("after", optional=True), Number("limit", 0, PAGE))
ARGUMENTS: Final = MappingProxyType[str, Form](
    {
        "positions": (Account("subject"),),
        "investor": (Account("reader"), Account("party")),
        "look_through": (Account("reader"), Account("account"), AssetName("asset")),
        "instruction": (Reference("instruction"),),
        "instructions": (Account("party", optional=True), *_PAGE),
        "forecast": (Reference("instruction"),),
        "tasks": (Account("party"),),
        "posted_draft": (Reference("draft"),),
        "posted_drafts": (Account("party"), Reference("after", optional=True)),
        "recovery": (Account("account"),),
        "money_supply": (),
        "venue_report": (Account("venue"), *_PAGE),
        "orders": (Reference("after", optional=True),),
        "explain": (
            Account("who"),
            OperationCode("operation", 0, 255),
            AssetName("asset", optional=True),
            Amount("amount"),
        ),
        "directory": (Account("after", optional=True),),
        "signers": (_OPERATIONS,),
        "instruction_reasons": (Reference("instruction"),),
        "instruction_list": (
            Account("party", optional=True),
            Account("by", optional=True),
            Text("reference", 0, 35),
            *_PAGE,
        ),
        "shortages": (_OPERATIONS,),
        "order_records": (Reference("after", optional=True),),
        "proposals": (Number("after"),),
        "proposal": (Number("number"), Reference("id", optional=True)),
        "rulebook": (),
        "limits": (Account("party", optional=True), Blob("after", 0, 81)),
        "breaks": (AssetName("asset", optional=True), Switch("all")),
        "evidence": (Blob("after", 0, 40),),
        "fail_rules": (Text("calendar", 1, 16),),
        "penalties": (Account("party"), Blob("after", 0, PART_KEY_WIDTH)),
        "settled": (Number("height"), Number("skip")),
        "readers": (),
        "netting": (Text("market", 1, 16),),
        "cycle_nets": (*_CYCLE, Account("party", optional=True), Blob("after", 0, 48)),
        "cycle_legs": (*_CYCLE, Switch("removed"), Blob("after", 0, 40)),
        "losses": (Text("market", 1, 16), Account("member")),
        "capacity": (),
        "actions": (AssetName("asset"),),
        "income": (Account("party"),),
        "repos": (Account("party"), Reference("after", optional=True)),
        "repo": (Reference("repo"),),
        "contracts": (Account("party"),),
        "contract": (Reference("contract"),),
    }
)
"""name -> what the arguments are, for those who let people write them."""


def view(
    version: Readable,
    place: BlockContext,
    reader: bytes,
    name: str,
    arguments: tuple[Value, ...],
    scope: Reader | None = None,
) -> bytes:
    """The bytes of a statement. NoView where there is no answer; PeerFault for arguments of another form.

    ``place`` says the height and the block time of the version, ``reader`` is the public key of who asks, ``scope``
    what he may read, where more is known of him than his key.
    """
    if name not in VIEWS:
        raise NoView("unknown_view", f"there is no view {name!r}; known are: {', '.join(VIEWS)}")
    count, respond = VIEWS[name]
    fields = Fields(arguments, what=f"view {name}", count=count)
    place = replace(place, spec=spec_in_force(place.spec, version, place.rules_version))
    try:
        return pack(respond(Reading(version, place, reader, scope), fields))
    except NotEntitled as refusal:
        raise NoView("not_entitled", str(refusal)) from None
