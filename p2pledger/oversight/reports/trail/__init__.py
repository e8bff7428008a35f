"""Audit trails of instruments, parties, instructions and contracts: actions, authorities and changed values.

``evidence.py`` selects the evidence on a subject (``subject.py``) from indexed (``indexed.py``) or re-executed blocks
(``replay.py``). ``steps.py`` and ``contracts.py`` format it. ``proof.py`` writes the evidence with its proofs, and
formats it again when the file is verified. So a file contains no text that a forger could edit.
"""
