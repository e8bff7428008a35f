"""Which instructions state the same trade (docs/reference/protocol/sides.md).

decision.py          the table: new, repeat, counterpart or conflict
comparing.py         whether an instruction has a trade's terms, and which charges it adds
placing.py           acts on the answer for a side
venue_reports.py     acts on the answer for a venue's report or an allocation
held_reports.py      keeps a trade while a report may repeat it
linking.py           makes a side follow an existing trade
pairing.py           joins the two halves of a pair
terms.py             the fields that two instructions compare
firms.py             firms match, and each chooses its accounts
match_index.py       finds a waiting counterpart
searches.py          matches two that wait, as after a long search
trade_keys.py        finds a trade by its common reference or its terms
rekeying.py          indexes instructions again, after an upgrade or a registration
late_sides.py        sides that match after a reorganisation
bare_affirmation.py  an affirmation that names no booking
near_matches.py      the instructions that such an affirmation may repeat
"""
