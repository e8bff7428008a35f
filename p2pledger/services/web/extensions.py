"""The parts of the explorer that features declare (``Feature.explorer``), and their list for the browser."""

from __future__ import annotations

import json
from typing import Final

from p2pledger.market.catalogue import FEATURES

EXPLORERS: Final = tuple(feature.explorer for feature in reversed([*FEATURES]) if feature.explorer)
"""The features' explorer declarations, in the order of their sections on an instrument's page."""


def declared_script() -> str:
    """Return the module ``declared.js``, which ``static/extensions.js`` imports."""
    declared = [
        {"script": each.script, "pages": each.pages, "tasks": [task for kind in each.decisions for task in kind.tasks]}
        for each in EXPLORERS
    ]
    return f"export default {json.dumps(declared)};\n"
