"""Commands for regulators and auditors."""
