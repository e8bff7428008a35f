"""Entries that an index sends are untrusted."""

import pytest

from p2pledger.client.api.features.events import read_entry
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.responses.executions import ExecutionEntry


def test_an_entry_with_too_few_fields_is_the_fault_of_the_index():
    with pytest.raises(PeerFault, match="entry has 0 fields"):
        read_entry(ExecutionEntry, [])
