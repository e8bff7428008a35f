"""Settlement instructions, from entry to finality.

An *instruction* lists legs, in each of which one account delivers an amount of an asset to another. A *side* is one
firm's instruction for a trade with another firm, and a *report* is a venue's. The instructions for one trade settle
once: one of them is the *principal*, and the others follow it.

A side has its firm's *own reference*, and a firm has *booked* a trade once its side belongs to it. A side may also give
the *common reference* that both firms and their venue know. That, the trade date, the firms and the security form its
*trade key*.

**The path of a side.** Read these functions in order:

    1. It is checked and stored.                       entry/instructing.py        InstructRule
    2. With its last leg, it is accepted.              entry/legs.py               take_legs
    3. It is placed:                                   matching/placing.py         place_instruction
       it may state a trade that exists,               matching/decision.py        decide_side
       and is then linked to that trade;               matching/linking.py         link_side
       or it is paired with the other firm's side,     matching/pairing.py         pair
       or it waits for that side,                      lifecycle/waiting.py        wait_for_counterpart
       or for its venue's report.                      matching/venue_reports.py   place_report
    4. A pair or report is matched, and gets a task.   lifecycle/agreement.py      match_instruction
    5. The task runs on the settlement date,           settling/in_turn.py         settle_in_turn
       and makes an attempt.                           settling/attempts.py        settle_due
    6. The attempt reserves the units,                 settling/locking.py         lock_instruction
       and delivers them;                              settling/finality.py        settle_instruction
       or the trade fails, and waits in the queue.     settling/failing.py         mark_failing

Real-time settlement takes the same path, and only its task is due earlier (``timing/real_time.py``). The feature
``netting`` declares the task. In a market that does not net, it passes the trade straight to ``settle_due``.

**Conventions.** A function ``require_*`` or ``validate_*`` raises ``Refused``, which undoes the whole transaction. One
named ``with_*`` returns the instruction's row, and its caller writes that. ``block.has(Gate.X)`` is always true under
the current rules. The calls into ``unusual.py`` and ``block.effort`` only set the transaction's price, so skip them.
A scheduled task gets its instruction's identifier as ``reference``, and returns its cost to the block's budget.

**The layers,** lowest first. Each imports only from the lines above it, and each folder lists its own files.

    rows.py                 an instruction, its legs and its participants
    legs/, timing/          charges and fees; attempts' times, closed days and outages
    credit/                 limits and committed positions
    trade/                  a trade's record, keys, parts and obstacle
    queue/                  the order of failing trades
    fails/, unusual.py      penalties; the cases that bear a surcharge
    actions/, indexes.py    market claims and transformations; the indexes for views
    search/                 finds an equal instruction
    upgrades/               rows that earlier rules versions have left
    lifecycle/              participants, the match, holds, expiry and cancellation
    matching/               which instructions state the same trade
    entry/, settling/       the operations before the lock; the lock, settlement and fails
    legacy/                 code of earlier rules versions
    versions.py             selects between the current code and ``legacy/``
    views/                  answers to queries, tasks and statements
    feature.py              the declaration
"""
