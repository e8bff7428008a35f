"""Which instructions state the same trade (docs/reference/protocol/sides.md).

placing.py           links a side to its trade, pairs it, or lets it wait
venue_reports.py     does the same for a venue's report or an allocation
decision.py          the table that both consult: new, repeat, counterpart or conflict
comparing.py         whether an instruction has a trade's terms, and which charges it adds
linking.py           makes a side follow an existing trade
pairing.py           joins the two halves of a pair
block_bookings.py    a firm that has booked a block has booked its allocations
repeated_reports.py  recognises a report that its venue has sent before
long_search.py       reads many listings, as far as the transaction has room
held_reports.py      keeps a trade while a report may repeat it
searches.py          matches two instructions that both wait, as after a long search
rekeying.py          places instructions again, after an upgrade or a registration
former_firms.py      moves the listings that a registration has left under former keys
bare_affirmation.py  an affirmation that names no booking
near_matches.py      the instructions that such an affirmation may repeat
"""
