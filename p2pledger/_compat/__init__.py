"""Keeps programs working that were written against a released version.

* ``moved.py`` lists the modules and names that moved, and ``imports.py`` serves their old paths.
* ``renamed.py`` lists the names that changed, and ``aliases.py`` adds the old ones to their modules and classes.
* ``signatures.py`` adapts the functions whose parameters changed.

Nothing here warns, because a warning would break a program that runs with warnings as errors.
"""
