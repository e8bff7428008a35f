"""How a record gains fields in later rules versions without changing the bytes that it had.

Added fields stand at the end, in the order of their versions, and default to zero or empty. A record is written in its
*earliest* schema that holds its values: it ends with the last version's group of fields that are not all defaults.

    fields  a  b  | c since(4)  | d since(5)  e since(5)
    (1, 2, 0, 0, 0)  is written  [1, 2]
    (1, 2, 7, 0, 0)              [1, 2, 7]
    (1, 2, 0, 0, 9)              [1, 2, 0, 0, 9]

Every other length, and a last group of defaults, is malformed, so each value has one encoding.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from typing import Any

from p2pledger.primitives.codec import Value
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.schema.fields import Field


@dataclass(frozen=True, slots=True)
class SchemaHistory:
    """The successive schemas of a record type that may have gained fields in later rules versions.

    ``counts``: the number of fields in each schema of a record, ascending. ``defaults``: the encoded defaults of all
    fields after the first schema, so it is empty for a record that has not grown.
    """

    counts: tuple[int, ...]
    defaults: tuple[Value, ...]

    @classmethod
    def of(cls, kind: type[Any], schema: Sequence[Field], first_version: int) -> SchemaHistory:
        """Return the successive schemas of a dataclass.

        Raises TypeError unless its added fields come last, in the order of their versions, and default to zero or
        empty.
        """
        versions = [max(field.since, first_version) for field in schema]
        if versions != sorted(versions):
            raise TypeError(f"{kind.__name__}: added fields must come at the end, in the order of their versions")
        counts = tuple([sum(one <= version for one in versions) for version in sorted({first_version, *versions})])
        added = schema[counts[0] :]
        given = {one.name: one.default for one in dataclasses.fields(kind)} if added else {}
        for field in added:
            if given[field.name] is dataclasses.MISSING or field.encode(given[field.name]):
                raise TypeError(f"{kind.__name__}.{field.name} was added, so its default must be zero or empty")
        return cls(counts, tuple([field.encode(given[field.name]) for field in added]))

    def strip_defaults(self, values: tuple[Value, ...]) -> tuple[Value, ...]:
        """Drop the trailing defaults from a full array, down to the earliest schema that holds its values."""
        for count in self.counts[:-1]:
            omitted = self.counts[-1] - count
            if values[-omitted:] == self.defaults[-omitted:]:
                return values[:-omitted]
        return values

    def fill_defaults(self, values: tuple[Value, ...], what: str, skip: int = 0) -> tuple[Value, ...]:
        """Append the omitted defaults to an array whose fields follow ``skip`` other items.

        Raises PeerFault ``malformed`` if a shorter schema could hold the same values. An array whose length fits no
        schema is returned unchanged, for the reader to refuse.
        """
        count = len(values) - skip
        if count not in self.counts:
            return values
        whole = values + self.defaults[count - self.counts[0] :]
        if len(self.strip_defaults(whole)) != len(values):
            raise PeerFault(f"{what} is not encoded in the earliest schema that can hold it", code="malformed")
        return whole
