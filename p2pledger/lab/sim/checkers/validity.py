"""Validity: the final chain follows the rules, and clients are told only its outcomes.

The reference ledger executes the final chain. It must reproduce every receipt that an honest node stored, every row of
its newest state, every root in a header; no transaction executes twice; and whatever a client was told is final must
stand in the final chain of the end, at that height and with that outcome.
"""

from __future__ import annotations

from collections import Counter

from p2pledger.lab.sim.checkers.books import History
from p2pledger.lab.sim.evidence import Evidence

_BY_ASSET = (2, 3, 4)
_WITHOUT_MARKET = (0, 1, 5, 6, 7, 9, 10, 11, 12, 13, 14)
"""The tables that the reference ledger knows in full when market business runs.

In the tables ``_BY_ASSET``, it knows only the rows of its own assets.
"""
_OF_SEATS = (7, 13)


def check_validity(evidence: Evidence, history: History) -> list[str]:
    faults = list(history.faults)

    outcomes: dict[tuple[int, bytes], set[tuple[int, int]]] = {}
    executed: Counter[bytes] = Counter()
    for page in history.pages.values():
        for name, code, operation in page.receipts:
            outcomes.setdefault((page.height, name), set()).add((code, operation))
            executed[name] += code == 0
    faults += [
        f"transaction {name.hex()[:16]} was executed {times} times" for name, times in executed.items() if times > 1
    ]

    for notice in evidence.notices:
        reported = (notice.code, notice.operation)
        if reported not in outcomes.get((notice.height, notice.transaction), set()):
            faults.append(
                f"{notice.node} told {notice.client} that {notice.transaction.hex()[:16]} is final at height "
                f"{notice.height} with code {notice.code}, operation {notice.operation}; the final chain says otherwise"
            )

    for node, height, codes in evidence.receipts:
        known = history.pages.get(height)
        own = (
            b""
            if known is None
            else b"".join(
                code.to_bytes(2, "big") + operation.to_bytes(2, "big") for _, code, operation in known.receipts
            )
        )
        if known is not None and own != codes:
            faults.append(f"{node} stored receipts for height {height} that differ from the reference ledger's")

    for claim in evidence.roots:
        page_there = history.pages.get(claim.height)
        if page_there is not None and page_there.state_root != claim.root:
            faults.append(f"{claim.node} has another state root after height {claim.height} than the reference ledger")

    newest = max(history.pages, default=0)
    tables = history.books.tables()
    modelled = _BY_ASSET + _WITHOUT_MARKET if evidence.is_modelled else _OF_SEATS
    for state in evidence.states:
        if state.height == newest:
            for number, (theirs, ours) in enumerate(zip(state.tables, tables, strict=True)):
                rows = list(theirs)
                if evidence.business and number in _BY_ASSET:
                    rows = [row for row in rows if row[0][:16] in history.books.assets]
                if rows != ours and (not evidence.business or number in modelled):
                    faults.append(
                        f"{state.node} has other rows in table {number} after height {newest} than the reference ledger"
                    )
    return faults
