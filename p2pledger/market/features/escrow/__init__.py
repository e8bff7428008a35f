"""Escrow: units held for a beneficiary until conditions are met."""
