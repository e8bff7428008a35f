"""The response to the query ``release``: the software release that a node runs, and its machine's time."""

from __future__ import annotations

import re
from typing import Final

from p2pledger import __version__
from p2pledger.primitives.chain.genesis import PYTHON_VERSION
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.codec import Fields, Value
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault

RELEASE_QUERY: Final = "release"
_VERSION_PATTERN: Final = re.compile(r"[0-9A-Za-z.+!_-]{1,64}")
MAX_REPORTED_APPLICATIONS: Final = 16
_MAX_TIME_MS: Final = 2**62


@dataclass(frozen=True, slots=True)
class NodeRelease:
    """A node's release. ``rules``: the newest rules version that it can run. ``time_ms``: Unix time, or None.

    If the network has an application, ``python`` is the node's minor version, and ``applications`` has the hashes of
    the versions that it has installed last.
    """

    version: str
    rules: int
    time_ms: int | None = None
    python: str = ""
    applications: tuple[bytes, ...] = ()

    @classmethod
    def of_this_node(cls, time_ms: int, applications: tuple[bytes, ...] = ()) -> NodeRelease:
        return cls(__version__, NEWEST_RULES, max(0, time_ms), PYTHON_VERSION if applications else "", applications)

    def values(self) -> tuple[Value, ...]:
        return self.version, self.rules, self.time_ms, *((self.python, self.applications) if self.python else ())

    @classmethod
    def decode(cls, values: tuple[Value, ...]) -> NodeRelease:
        """Decode the response, or raise PeerFault. Later releases may append fields."""
        fields = Fields(values[:5] if len(values) >= 5 else (*values[:3], "", ()), what=RELEASE_QUERY, count=5)
        if not _VERSION_PATTERN.fullmatch(version := fields.text("version", most=64)):
            raise PeerFault("field version of release is not a version number", code="malformed")
        rules, time_ms = fields.integer("rules", most=2**32), fields.integer("time_ms", most=_MAX_TIME_MS)
        python, hashes = fields.text("python", most=8), fields.array("applications", most=MAX_REPORTED_APPLICATIONS)
        applications = tuple(each for each in hashes if type(each) is bytes and len(each) == 32)
        if len(applications) < len(hashes) or (python and not _VERSION_PATTERN.fullmatch(python)):
            raise PeerFault("release has a malformed version of Python or of the application", code="malformed")
        return cls(version, rules, time_ms, python, applications)
