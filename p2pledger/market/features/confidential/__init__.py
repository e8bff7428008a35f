"""Confidential holdings: pools of notes, whose owners and amounts only the keeper and the regulator learn."""
