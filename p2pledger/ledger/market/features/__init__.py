"""One folder for each feature of the ledger. Its ``feature.py`` declares it, and ``market/catalogue.py`` lists it."""
