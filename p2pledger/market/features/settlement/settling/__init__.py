"""Settlement: a matched trade becomes irrevocable, and then final.

validation.py    checks its status, its date and the permissions of its sides
locking.py       reserves the units of all its legs, which makes it irrevocable
finality.py      delivers the reserved units, which makes it final

An unlocked trade takes all three steps at once, and nothing is written if one of them fails. Each leg settles gross
(delivery versus payment, model 1). The feature ``netting`` settles the trades of markets that net.

The ledger takes these steps by itself, in the scheduled task that each matched trade has:

in_turn.py       makes the attempt, unless older trades wait for the same units
attempts.py      the attempt, and a part of the trade if the whole is not covered
failing.py       records a failed attempt, and puts the trade in the queue
waking.py        ends the waits that a block's changes may have ended
gridlock.py      settles failing trades that are covered only together

A participant can also ask for them:

rules.py         *lock_instruction* and *settle*
part_rules.py    *allow_partial* and *settle_part*
early_locks.py   keeps a lock from taking the units of earlier trades

``movements.py`` moves the units, ``forecast.py`` predicts a result, and ``invariants.py`` checks the queue.

The core settles unlocked trades that pass validation, on the same rows (``native/market/settlement.c``): keep both in
sync.
"""
