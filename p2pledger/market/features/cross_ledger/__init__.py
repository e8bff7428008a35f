"""Links to independent ledgers, and trades that settle on all of them or on none.

Each ledger casts one vote on a trade, *earmarked* or *refused*, and every ledger that has earmarked finishes by proof
of the others' votes. This is atomic because a vote never changes, no clock releases an earmark, and no market rule can
refuse the finish. The price is that an earmark waits for as long as another ledger is halted.

    light_client.py   verifies foreign headers, validators and rows
    voting.py         earmarks, refusals, and when a vote may leave the state
    relaying.py       the operations of relayers
    units.py          reserves, delivers and returns the units of a trade
"""
