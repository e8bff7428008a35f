"""The table of all views, and the function that answers one by name.

A view is a pure function of one version of the state, so each response is one consistent read. Views are no part of
the rules: changing one needs no rules version. ``reading/readers.py`` decides who may read what.
"""

from __future__ import annotations

from dataclasses import replace
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.application import NotEntitled
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.parameters_in_force import spec_in_force
from p2pledger.market.catalogue import FEATURES
from p2pledger.market.feature import View
from p2pledger.market.features.retention.views import explained
from p2pledger.market.features.settlement.views.breaks import INSTRUCTIONS
from p2pledger.market.overview import (
    amendments,
    directory,
    expected_terms,
    holdings,
    identifiers,
    open_actions,
    open_trades,
    routes,
    settled,
    shortages,
    summaries,
    tasks,
)
from p2pledger.market.reading import budget
from p2pledger.market.reading.access import PAGE, NoView, Reading
from p2pledger.market.reading.budget import CURSOR
from p2pledger.market.reading.guests import CALLER_VIEWS, GUEST_VIEWS, INVITED_VIEWS
from p2pledger.market.reading.readers import Reader, Visibility
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.codec import Fields, Value
from p2pledger.primitives.names import MAX_PARTY_NAME_BYTES
from p2pledger.primitives.responses.amendments import MAX_QUERY_BYTES
from p2pledger.primitives.responses.identifiers import MAX_REFERENCE_BYTES
from p2pledger.primitives.responses.packing import MAX_RESPONSE_BYTES, pack
from p2pledger.primitives.schema.fields import (
    Account,
    AssetName,
    Blob,
    Number,
    Reference,
    Text,
)
from p2pledger.primitives.schema.schemas import ListOf

_OPERATIONS: Final = ListOf("operations", Blob("operation", 1, 65_536), 1, 256)
_ALL: Final = (
    View("positions", holdings.positions, (Account("subject"),), Visibility.OWN),
    View("positions_page", holdings.positions_page, (Account("subject"), CURSOR), Visibility.OWN),
    View("investor", holdings.investor, (Account("reader"), Account("party")), Visibility.OWN),
    View("investor_page", holdings.investor_page, (Account("reader"), Account("party"), CURSOR), Visibility.OWN),
    View(
        "look_through",
        holdings.look_through_account,
        (Account("reader"), Account("account"), AssetName("asset")),
        Visibility.OWN,
    ),
    View(
        "look_through_page",
        holdings.look_through_page,
        (Account("reader"), Account("account"), AssetName("asset"), CURSOR),
        Visibility.OWN,
    ),
    View("tasks", tasks.tasks, (Account("party"),), Visibility.OWN),
    View("tasks_page", tasks.tasks_page, (Account("party"), CURSOR), Visibility.OWN),
    View(
        "open_trades",
        open_trades.open_trades,
        (Account("party"), Text("only", 0, 16), Reference("after", optional=True), Number("limit", 1, PAGE)),
        Visibility.OWN,
    ),
    View("own_references", open_trades.own_references, (INSTRUCTIONS,), Visibility.OWN),
    # Parties are public. Their accounts are listed only for readers who may read everything.
    View("directory", directory.directory, (Account("after", optional=True),), Visibility.PUBLIC),
    View("nearest_party", directory.nearest_party, (Text("name", 1, MAX_PARTY_NAME_BYTES),), Visibility.PUBLIC),
    View("labels", directory.labels, (directory.IDENTIFIERS,), Visibility.OWN),
    View("signers", directory.signers, (_OPERATIONS,), Visibility.PUBLIC),
    View("readers", directory.readers, (), Visibility.PUBLIC),
    View("shortages", shortages.shortages, (_OPERATIONS,), Visibility.OWN),
    View("route", routes.route, routes.ARGUMENTS, Visibility.OWN),
    View("settled", settled.settled, (Number("height"), Number("skip")), Visibility.OWN),
    View("identifiers", identifiers.identifiers, (Text("kind", 1, 16), Text("digits", 4, 64)), Visibility.OWN),
    View("record_summaries", summaries.record_summaries, (summaries.RECORDS,), Visibility.OWN),
    View("contracts_named", identifiers.contracts_named, (Text("reference", 1, MAX_REFERENCE_BYTES),), Visibility.OWN),
    View("amended_terms", amendments.amended_terms, amendments.ARGUMENTS, Visibility.OWN),
    View("expected_terms", expected_terms.expected_terms, (Blob("operation", 1, MAX_QUERY_BYTES),), Visibility.OWN),
    View(
        "open_actions",
        open_actions.open_actions,
        (AssetName("asset", optional=True), Reference("action", optional=True)),
        Visibility.PUBLIC,
    ),
    *(each for feature in FEATURES for each in feature.views),
)

VIEWS: Final = MappingProxyType({each.name: (len(each.arguments), each.respond) for each in _ALL})
"""Maps each view's name to (number of arguments, function).

The previous release's clients refuse a response with unknown fields, so more detail needs a new view.
"""
ARGUMENTS: Final = MappingProxyType({each.name: each.arguments for each in _ALL})
"""Maps each view's name to the schema of its arguments."""
AUDIENCES: Final = MappingProxyType({each.name: each.audience for each in _ALL})
"""Maps each view's name to the readers that get an answer in a closed network."""


def view(
    version: Readable,
    block: BlockContext,
    reader: bytes,
    name: str,
    arguments: tuple[Value, ...],
    scope: Reader | None = None,
) -> bytes:
    """Return the encoded response of a view. NoView if there is none; PeerFault for malformed arguments.

    ``block`` has the height and block time of the version, and ``reader`` is the public key of the client. ``scope``
    gives the client's entitlements where more than its key is known.
    """
    if name not in VIEWS:
        raise NoView("unknown_view", f"there is no view {name!r}; the views are: {', '.join(VIEWS)}")
    block = replace(block, spec=spec_in_force(block.spec, version, block.rules_version))
    try:
        data = pack(response_of(Reading(version, block, reader, scope), name, arguments))
    except NotEntitled as refusal:
        raise NoView("not_entitled", str(refusal)) from None
    except NoView as refusal:
        raise explained(refusal, Books(version), arguments) from None
    if len(data) > MAX_RESPONSE_BYTES:
        paged = f"{name.removesuffix('_with_progress')}_page"
        step = f"Ask the view {paged}" if paged in VIEWS else "Ask for fewer lines, or through the HTTP API"
        raise NoView(
            "too_large", f"the view {name} exceeds the limit of {MAX_RESPONSE_BYTES:,} bytes for a reply. {step}"
        )
    return data


def _is_for_guest(read: Reading, name: str) -> bool:
    if name in CALLER_VIEWS and read.block.spec.anyone_may_call:
        return True
    if read.scope.is_invited:
        return name in INVITED_VIEWS
    return AUDIENCES[name] in (Visibility.OWN, Visibility.NAMED) or name in GUEST_VIEWS


def response_of(read: Reading, name: str, arguments: tuple[Value, ...]) -> Any:
    """Return the response of a view, within the row budget. Every view of a node or an HTTP server runs here."""
    if read.scope.is_guest and not _is_for_guest(read, name):
        raise read.scope.refusal(f"the view {name}")
    count, respond = VIEWS[name]
    fields = Fields(arguments, what=f"view {name}", count=count)
    state = budget.Budgeted(read.version, name, budget.MAX_ROWS)
    budgeted = Reading(state, read.block, read.reader, read.scope)
    budgeted.hindered_tasks = read.hindered_tasks
    return respond(budgeted, fields)
