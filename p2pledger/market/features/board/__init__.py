"""The over-the-counter board: indications, requests for quotes, and bilateral negotiation by firm quotes."""
