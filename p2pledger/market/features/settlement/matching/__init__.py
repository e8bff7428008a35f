"""Which instructions state the same trade (docs/reference/protocol/sides.md).

placing.py           links or matches a side, or lets it wait
linking.py           a side that names an existing trade
terms.py             the fields that two instructions compare
firms.py             firms match, and each chooses its accounts
match_index.py       finds a waiting counterpart
searches.py          continues long searches as scheduled tasks
trade_keys.py        finds a trade by its common reference
rekeying.py          indexes instructions again, after an upgrade or a registration
late_sides.py        sides that match after a reorganisation
bare_affirmation.py  an affirmation that names no booking
near_matches.py      the instructions that such an affirmation may repeat
"""

from typing import TYPE_CHECKING

from p2pledger._compat.imports import moved_names

__all__: list[str] = []

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
