"""The simulator, benchmarks, load generation and demonstrations."""
