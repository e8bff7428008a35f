"""Checks of stores, forks, exports and the machine. They return results and print nothing."""
