"""Regulatory orders: freezes, clawbacks and forced transfers."""
