"""Conservation: no units are created or lost, either by the blocks or in any honest node's rows.

In the final blocks, issues less redemptions must equal the reference ledger's holdings. In each node's newest state,
three sums must match. The holdings equal the units in circulation, plus arrivals from other registers, less departures.
An instrument's departures from one register arrive in another. The locked part of each holding is the sum of its locks
and encumbrances.
"""

from __future__ import annotations

from collections import Counter

from p2pledger.lab.sim.checkers.books import History, identifier_of, unpack
from p2pledger.lab.sim.evidence import Evidence

ASSETS, HOLDINGS, LOCKS, ENCUMBRANCES, FLOWS = 2, 3, 4, 15, 36


def check_conservation(evidence: Evidence, history: History) -> list[str]:
    faults: list[str] = []
    issued: Counter[bytes] = Counter()
    for page in history.pages.values():
        done = {(name, code) for name, code, _ in page.receipts}
        digests = unpack(evidence.blocks[page.block])[1]
        counted: set[bytes] = set()
        for batch in digests:
            for body, *_ in unpack(evidence.batches[batch])[0][5]:
                name = identifier_of(body)
                if (name, 0) not in done or name in counted or name in evidence.business:
                    continue
                counted.add(name)
                for operation in body[6]:
                    if operation[0] == 4:
                        issued[operation[1]] += operation[3]
                    elif operation[0] == 5:
                        issued[operation[1]] -= operation[3]
    for asset in sorted(set(issued) | {asset for asset, _ in history.books.holdings}):
        held = sum(sum(row) for (name, _), row in history.books.holdings.items() if name == asset)
        if held != issued[asset]:
            faults.append(f"the final blocks issued {issued[asset]} of {asset!r}, but its holdings total {held}")

    for state in evidence.states:
        held_rows: Counter[bytes] = Counter()
        locked: Counter[bytes] = Counter()
        for key, value in state.tables[HOLDINGS]:
            _, free, bound = unpack(value)
            held_rows[key[:16]] += free + bound
            locked[key] += bound
        for key, value in state.tables[LOCKS]:
            locked[key[:48]] -= unpack(value)[1]
        for key, value in state.tables[ENCUMBRANCES]:
            locked[key[:48]] -= unpack(value)[2]
        moved: Counter[bytes] = Counter()
        between: Counter[bytes] = Counter()
        for key, value in state.tables[FLOWS]:
            _, arrived, departed = unpack(value)
            moved[key] = arrived - departed
            between[key[:12]] += arrived - departed
        if any(between.values()):
            faults.append(f"{state.node} at height {state.height}: transfers into and out of registers do not balance")
        for key, value in state.tables[ASSETS]:
            supply = unpack(value)[5] - unpack(value)[6] + moved[key]
            if held_rows.pop(key, 0) != supply:
                faults.append(
                    f"{state.node} at height {state.height}: the holdings of {key!r} do not total its supply {supply}"
                )
        if any(held_rows.values()):
            faults.append(f"{state.node} at height {state.height}: holdings of an asset that does not exist")
        if any(locked.values()):
            what = "a locked amount differs from the sum of its locks and encumbrances"
            faults.append(f"{state.node} at height {state.height}: {what}")
    return faults
