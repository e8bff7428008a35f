"""The view ``open_actions``, against which clients check announcements, drafts and bids.

Its cost does not grow with the asset's history, unlike that of ``actions``.
"""

from __future__ import annotations

from p2pledger.market.conditions.corporate_actions import ActionRow, open_actions_of, require_action
from p2pledger.market.features.corporate_actions.reorganisation_rows import Reorganisation
from p2pledger.market.features.corporate_actions.reorganisation_rules import involved_in
from p2pledger.market.features.drafts.stamps import find_last_reorganisation
from p2pledger.market.reading.access import Reading, optional
from p2pledger.primitives.codec import Fields, encode
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.responses.amendments import OpenActionLine, OpenActions


def open_actions(read: Reading, fields: Fields) -> OpenActions:
    """The unfinished corporate actions of an asset, and its last reorganisation. An unknown asset has none.

    Without an asset, it is that of the named action.
    """
    books, asset, named = read.books, optional(fields, "asset", 16), fields.binary("action", most=32)
    action = books.row(ActionRow, ActionRow.key(named)) if named else None
    asset = asset or (action.terms.asset if action else bytes(16))
    lines = []
    for identifier in dict.fromkeys([*open_actions_of(books, asset), *involved_in(books, asset)]):
        if (row := require_action(books, identifier)).terms.asset == asset:
            change = books.row(Reorganisation, Reorganisation.key(identifier))
            terms = replace(change.terms if change else replace(row.terms, by=bytes(32)), salt=bytes(16))
            lines.append(OpenActionLine(identifier, row.status.name.lower(), row.record_ms, encode(terms.values())))
    status = action.status.name.lower() if action is not None and action.terms.asset == asset else ""
    return OpenActions(tuple(lines), status, *find_last_reorganisation(books, asset))
