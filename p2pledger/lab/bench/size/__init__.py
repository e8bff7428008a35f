"""How fast, how big, which settings: ``p2pledger bench size``. The method is in docs/operating/sizing.md."""
