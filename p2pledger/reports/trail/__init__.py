"""Audit trails: who did what to an instrument, party or instruction, by which authority, before and after.

``evidence.py`` picks what concerns a subject (``subject.py``) from the blocks that the index names (``indexed.py``) or
that are executed again (``replay.py``). ``steps.py`` turns that evidence into words.
``proof.py`` writes the evidence with its proofs, and gives the same function the same evidence
when the file is checked. So a file holds no sentence that a forger could edit.
"""
