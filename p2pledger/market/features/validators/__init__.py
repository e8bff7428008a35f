"""Validators: seats, stakes, native money, evidence, block capacity and rules upgrades."""
