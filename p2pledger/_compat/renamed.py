"""The table of released names that were renamed. ``aliases.py`` serves them.

It maps a present module to {released name: present name}. A member is written ``Class.member``, with the present name
of its class, and its entry covers the subclasses too.
"""

from typing import Final

RENAMED: Final[dict[str, dict[str, str]]] = {}
