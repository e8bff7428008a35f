"""Tools for the authors and callers of programs: the compiler, ABI coding by names and amounts, and templates.

Nodes run bytecode only, and import nothing from here.
"""
