"""The operations that enter an instruction, and that change it before its lock.

instructing.py  *instruct* and *add_legs*
legs.py         checks and stores the legs, and accepts the instruction with its last one
answering.py    the checks of a side that names the instruction that it affirms
dates.py        the day on which an instruction settles, and when it may enter late
affirming.py    *affirm* and *authorise_venue*
correcting.py   *correct_instruction*
holding.py      *set_hold*
keeping.py      *keep_instruction*
cancelling.py   *cancel*
allocating.py   *allocate_block*
"""
