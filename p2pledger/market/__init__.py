"""The securities market. Each part imports only from those above it in this list.

holdings/      buckets, movements as values, flags, and the queue of scheduled tasks
conditions/    the rows that guards and several features read; nothing here moves a unit
move.py        the only function that moves units, and the order of its guards
reading/       the context of a view, and the reader's entitlements
feature.py     the declaration of a feature
features/      one folder for each feature
catalogue.py   the list of all features
agenda.py      runs the scheduled tasks of a block
overview/      views that span all features
"""

from typing import TYPE_CHECKING

from p2pledger._moved import moved_names

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
