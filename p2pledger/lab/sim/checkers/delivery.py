"""Delivery: each submission gets one outcome, and a client's status updates come in a possible order.

A session gets *settled* once for each submission of a transaction in it. The validity checker tests that the outcome is
true. A client that follows its orders gets these updates in a session:

    pending (1)  ->  reverted (2)  ->  pending ...  ->  confirmed (3)  ->  settled

Any initial updates may be missing, and *pending* repeats if the transaction moves to another block. Unless an asset has
its own finality policy, *confirmed* means final and is never retracted. Nothing follows *settled*.
"""

from __future__ import annotations

from collections import Counter

from p2pledger.lab.sim.evidence import Evidence

PENDING, REVERTED, CONFIRMED, SETTLED = 1, 2, 3, 4
WORDS = {0: "nothing", PENDING: "pending", REVERTED: "reverted", CONFIRMED: "confirmed", SETTLED: "settled"}
FOLLOWS = {
    0: (PENDING, REVERTED, CONFIRMED, SETTLED),
    PENDING: (PENDING, REVERTED, CONFIRMED, SETTLED),
    REVERTED: (PENDING, CONFIRMED, SETTLED),
    CONFIRMED: (SETTLED,),
    SETTLED: (SETTLED,),
}


def check_delivery(evidence: Evidence) -> list[str]:
    faults: list[str] = []
    reported = Counter((notice.client, notice.session, notice.transaction) for notice in evidence.notices)
    for (client, session, transaction), times in reported.items():
        requested = evidence.asked[client, session, transaction]
        if times > requested:
            faults.append(
                f"{client} submitted {transaction.hex()[:16]} {requested} times in a session and was told {times} "
                f"times that it is settled"
            )

    heard = [
        (notice.time_us, notice.client, notice.session, notice.transaction, notice.status)
        for notice in evidence.progress
    ]
    heard += [
        (notice.time_us, notice.client, notice.session, notice.transaction, SETTLED) for notice in evidence.notices
    ]
    last: dict[tuple[str, int, bytes], int] = {}
    # In the order in which they were heard; what came at the same moment as a settlement came before it.
    for _, client, session, transaction, status in sorted(heard, key=lambda entry: (entry[0], entry[4] == SETTLED)):
        before = last.get((client, session, transaction), 0)
        last[client, session, transaction] = status
        if status not in FOLLOWS[before] and evidence.asked[client, session, transaction] < 2:
            faults.append(f"{client} was told that {transaction.hex()[:16]} is {WORDS[status]} after {WORDS[before]}")
    return faults
