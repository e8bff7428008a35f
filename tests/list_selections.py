"""A pytest plugin that collects once, and writes which tests each selection runs to the JSON file ``SELECTIONS``."""

import json
import os
from pathlib import Path

from tests.shares import SHARES

collected = []


def pytest_itemcollected(item):
    collected.append(item)


def pytest_collection_finish(session):
    config = session.config

    def select(share=None, markexpr=""):
        config.option.share = share
        config.option.markexpr = markexpr
        items = list(collected)
        config.hook.pytest_collection_modifyitems(session=session, config=config, items=items)
        return [item.nodeid for item in items]

    named_quick = {
        f"{item.nodeid.partition('[')[0]}[{case}]"
        for item in collected
        for mark in item.iter_markers("quick_cases")
        for case in mark.args
    }
    selections = {
        "collected": [item.nodeid for item in collected],
        "quick": select(markexpr="not slow"),
        "named_quick": sorted(named_quick),
        "shares": [select(str(share)) for share in SHARES],
        "all_shares": select("all"),
    }
    Path(os.environ["SELECTIONS"]).write_text(json.dumps(selections))
