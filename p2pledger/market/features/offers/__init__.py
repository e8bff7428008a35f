"""Standing offers that settle when they are taken."""
