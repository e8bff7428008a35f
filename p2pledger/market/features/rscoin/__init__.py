"""RSCoin: the reserve behind a central bank's notes, their periods, and evidence against mintettes."""
