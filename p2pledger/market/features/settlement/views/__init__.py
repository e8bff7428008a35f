"""What readers learn about instructions. Nothing here changes the state.

instruction_views.py  details, lists, forecasts and a venue's report
firm_trade.py         one firm's view of its trade, which every interface shows
firm_sides.py         a firm's side of a trade, and its own reference
firm_legs.py          a firm's deliveries and price among a trade's legs
fulfilment.py         how much of a trade has settled, over all its pieces
successors.py         finds a trade's parts, allocations and novated sides, and their original
reasons.py            the reason for a status, from each reader's perspective
sides.py              the state of a side, and its tasks
waits.py              why a side or a report waits for a venue, an answer or a limit
answers.py            predicts what becomes of sides, by running the entry rule
places.py             the place of trade, and the venues that a side can name
own_references.py     finds a firm's bookings
breaks.py             shows how two firms' unmatched instructions differ
break_pairing.py      pairs those instructions
reports.py            entries in tasks, statements, exposure and the cash ladder
penalties.py          fail rules and penalties
shortfalls.py         the units that each deliverer lacks
causes.py             the business causes of movements
"""
