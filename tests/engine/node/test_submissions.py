"""What a node tells the clients of its batches."""

from dataclasses import replace

import pytest

from p2pledger import core
from p2pledger.engine.node.batches import ClientSegment, HeldBatch
from p2pledger.engine.node.effects import ReportFinal, StreamBatch
from p2pledger.engine.node.submissions import SubmissionTracker
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.reasons import Reason
from tests.engine.node.node_harness import ALONE, CLIENT, NodeHarness


@pytest.mark.parametrize("reason", [Reason.DUPLICATE, Reason.BLOCK_FULL])
def test_the_client_of_a_copy_is_told_the_outcome_of_the_original(reason):
    """A spent budget answers ``block_full`` before it looks for a replay."""
    untouched, harness = NodeHarness(), NodeHarness()
    harness.submit()
    harness.wait()
    [batch], [original] = harness.of(StreamBatch), harness.of(ReportFinal)
    columns = core.scan_batch(batch.data, ALONE.network_id, limits_of(ALONE.parameters))
    copy, codes = HeldBatch(batch.data, columns, 0, 0, (ClientSegment(CLIENT, 0, 1),)), bytes([0, reason, 255, 255])
    assert SubmissionTracker(ALONE.parameters, harness.disk, lambda: (0, 1)).report_final(
        copy, codes, harness.node.chain.root
    ) == [original]
    [told] = SubmissionTracker(ALONE.parameters, untouched.disk, lambda: (0, 1)).report_final(
        copy, codes, untouched.node.chain.root
    )
    assert replace(told, height=original.height, time_ms=original.time_ms) == replace(original, codes=codes)
