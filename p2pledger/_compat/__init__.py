"""Keeps programs working that were written against a released version.

* ``moved.py`` lists the modules and names that moved, and ``imports.py`` serves their old paths.
* ``signatures.py`` adapts the functions whose parameters changed.

Nothing here warns, because a warning would break a program that runs with warnings as errors.
"""
