"""A party's positions, tasks, income, obligations, penalties and events, and regulatory orders."""

from __future__ import annotations

from typing import Annotated, Final

from p2pledger.client.api.features.events import Changed, Event, Moved, events_of, parse_cursor
from p2pledger.engine.ledger.tables import PART_KEY_WIDTH, Party
from p2pledger.market.conditions.parties import party_of
from p2pledger.market.features.settlement.views.penalties import estimate_penalty
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.fails import PenaltyDetails, PenaltyLine
from p2pledger.primitives.responses.history import Position, without_cause_details
from p2pledger.primitives.responses.obligations import Obligations
from p2pledger.primitives.responses.views import (
    Income,
    OrderRecords,
    Positions,
    Tasks,
)
from p2pledger.primitives.schema.field_types import Account, AssetName, Reference
from p2pledger.primitives.schema.fields import Blob
from p2pledger.primitives.schema.schemas import OPTIONAL, within
from p2pledger.services.web.read_context import ReadContext
from p2pledger.services.web.resources import Limit, Resource, read

MaybeAsset = Annotated[AssetName, OPTIONAL]
AfterReference = Annotated[Reference, OPTIONAL]
_EVENTS_AT_ONCE: Final = 1_000


@dataclass(frozen=True, slots=True)
class PartyAnswer:
    """A party or an account.

    ``owner`` is the account's party; empty if it has none, or the reader may not know it. ``accounts`` lists the
    party's accounts that the reader may know.
    """

    account: bytes
    owner: bytes
    name: str
    roles: tuple[str, ...]
    lei: str
    country: str
    policy: str
    accounts: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class Happenings:
    """The events of an account, the oldest first."""

    account: bytes
    lines: tuple[Moved | Changed, ...]
    next: str


@dataclass(frozen=True, slots=True)
class EstimatedPenalty:
    """A penalty with its ``cause`` and the party's own reference.

    ``estimate`` is the amount of a pending one at the prices published so far; null if there is no price.
    """

    penalty: PenaltyLine
    cause: str
    own_reference: str
    money_decimals: int
    estimate: int | None


@dataclass(frozen=True, slots=True)
class EstimatedPenalties:
    lines: tuple[EstimatedPenalty, ...]
    next: bytes


def party(context: ReadContext, who: Account) -> PartyAnswer:
    """A party or an account, with its owner and signing policy."""
    row, owner = context.read.books.account(who), party_of(context.read.known, who)
    if row is None:
        raise InvalidInput(f"there is no account {who.hex()}", code="unknown_account")
    reported = None if owner is None else context.read.books.row(Party, owner)
    if owner is not None and reported is not None:
        reported = context.scope.party_entry(owner, reported)
    words = ("", (), "", "") if reported is None else (reported.name, reported.roles, reported.lei, reported.country)
    accounts = context.read.accounts(who)
    keys = ", ".join(f"{key.hex()}{'' if weight == 1 else f':{weight}'}" for key, weight in row.policy.keys)
    policy = f"{row.policy.threshold} of {keys}" if context.scope.may_read(who) else ""
    return PartyAnswer(who, owner or b"", *words, policy, tuple(accounts))


def positions(context: ReadContext, who: Account) -> Positions:
    """The holdings of a party or an account by bucket, with their encumbrances and regulatory orders."""
    found: Positions = context.view("positions", who)
    return found


def tasks(context: ReadContext, who: Account) -> Tasks:
    """The tasks of a party, the most urgent first."""
    found: Tasks = context.view("tasks", who)
    return found


def income(context: ReadContext, who: Account) -> Income:
    """The expected income of a party from unpaid corporate actions."""
    found: Income = context.whole(Income, "income_page", who)
    return found


def obligations(
    context: ReadContext, who: Account, after: Annotated[bytes, Blob("after", 0, PART_KEY_WIDTH)] = b""
) -> Obligations:
    """The open debts of a party, then the debts to it."""
    found: Obligations = context.view("obligations", who, after)
    return found


def penalties(
    context: ReadContext, who: Account, after: Annotated[bytes, Blob("after", 0, PART_KEY_WIDTH)] = b""
) -> EstimatedPenalties:
    """The settlement penalties that a party pays and receives, with estimates of the pending ones."""
    page: PenaltyDetails = context.view("penalty_details", who, after)
    lines = (
        EstimatedPenalty(
            x.penalty, x.cause, x.own_reference, x.penalty.money_decimals, estimate_penalty(context.read, x.penalty)
        )
        for x in page.lines
    )
    return EstimatedPenalties(tuple(lines), page.next)


def events(
    context: ReadContext,
    who: Account,
    asset: MaybeAsset = b"",
    after: Annotated[str, within(0, 64)] = "",
    limit: Limit = 100,
) -> Happenings:
    """The movements and status changes of an account, in order. With ``asset``, only the movements of that asset."""
    context.require("the events of", who, asset)
    if asset:
        context.asset(asset)
    position = parse_cursor(after) if after else Position(context.past.index.base + 1)
    lines: list[Moved | Changed] = []
    while True:
        page = happened(context, who, position, _EVENTS_AT_ONCE if asset else limit + 1)
        lines += [one for one in page if not asset or (isinstance(one, Moved) and one.asset == asset_text(asset))]
        if len(lines) > limit or not page:
            return Happenings(who, tuple(lines[:limit]), lines[limit - 1].cursor if len(lines) > limit else "")
        if context.is_late:
            return Happenings(who, tuple(lines), page[-1].cursor)
        position = parse_cursor(page[-1].cursor)


def happened(context: ReadContext, account: bytes, position: Position, limit: int) -> list[Moved | Changed]:
    """Return the events of an account after a position, up to the request's height."""
    found: list[Event] = []

    def asset_of(asset: bytes) -> tuple[str, int]:
        return asset_text(asset), context.decimals(asset)

    def called(account: bytes) -> str:
        return context.called(account) or account.hex()

    for block in context.past.index.entries(account, position.height, position.skip, limit, explained=True):
        if block.height > context.height:
            break
        if not context.scope.may_read(account):
            block = without_cause_details(block)
        found += events_of(account, block, context.height, called, asset_of)
    return [event for event in found if isinstance(event, Moved | Changed)]


def orders(context: ReadContext, after: AfterReference = b"") -> OrderRecords:
    """Regulatory orders, with their authority, scope, dates and outcome."""
    found: OrderRecords = context.view("order_records", after)
    return found


_TAG: Final = "Members"
RESOURCES: Final[tuple[Resource, ...]] = (
    read("/parties/{who}", party, _TAG),
    read("/parties/{who}/positions", positions, _TAG),
    read("/parties/{who}/tasks", tasks, _TAG),
    read("/parties/{who}/income", income, _TAG),
    read("/parties/{who}/obligations", obligations, _TAG),
    read("/parties/{who}/penalties", penalties, _TAG),
    read("/parties/{who}/events", events, _TAG),
    read("/orders", orders, _TAG),
)
