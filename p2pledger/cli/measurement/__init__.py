"""Commands that run benchmarks and simulations."""
