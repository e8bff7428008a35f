"""Links that move an instrument between registers."""
