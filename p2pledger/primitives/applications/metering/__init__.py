"""Counts the steps of an application's own code, and removes the usual sources of divergence from it.

    rewriting.py    puts calls of guards into a module's syntax tree
    guards.py       the guards of statements and operators
    calls.py        the guard of a call of code that is not the application's
    prices.py       the steps of operations whose result can be far larger than their operands
    patterns.py     the steps of a regular expression
    sizes.py        the steps for reading or copying a value
    sets.py         sets that have one order in every process
    addresses.py    refuses a text that shows an address in memory
    floats.py       powers and logarithms that are equal on every machine
    precision.py    limits the precision of decimal contexts
    time_formats.py refuses the directives of ``strftime`` that depend on the machine
    models.py       finds the pydantic models that have a set, or a pattern of unlimited time
    sealing.py      finds the objects that outlive a call, which no call may change

Steps follow from the source and the values alone. No instruction, frame or allocation is counted, so they are the same
in every version of Python. They are part of the rules: a change of any number here needs a gate.

This contains mistakes. It is no defence against hostile code, which has the rights of the node.
"""
