"""The benchmarks of ``p2pledger bench``."""
