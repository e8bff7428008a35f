"""The commands of the group ``program``."""
