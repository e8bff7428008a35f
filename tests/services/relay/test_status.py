import pytest

from p2pledger.services.relay.status import PartStatus, combined


@pytest.mark.parametrize(
    ("one", "other", "is_late", "status", "waits_for"),
    [
        ("none", "none", False, "waiting", "on a and b"),
        ("earmarked", "none", False, "waiting", "an earmark or a refusal on b"),
        ("earmarked", "unknown", True, "waiting", "anybody may now refuse"),
        ("earmarked", "unknown", False, "waiting", "no connection to b, which may have voted"),
        ("earmarked", "earmarked", False, "settling", "reach a and b"),
        ("settled", "earmarked", True, "settling", "reach b"),
        ("settled", "unknown", False, "settled", ""),
        ("earmarked", "refused", False, "returning", "reach a"),
        ("returned", "none", True, "returned", ""),
        ("none", "none", True, "expired", ""),
        ("settled", "returned", True, "split", ""),
        ("retired", "none", True, "retired", ""),
        ("retired", "settled", True, "settled", ""),
        ("retired", "earmarked", True, "waiting", "anybody may now refuse"),
        ("voted", "voted", False, "decided", ""),
    ],
)
def test_the_parts_give_one_status(one, other, is_late, status, waits_for):
    found = combined(bytes(32), 10, 11 if is_late else 10, [PartStatus("a", one), PartStatus("b", other)])
    assert (found.status, found.is_finished) == (status, not waits_for)
    assert waits_for in found.waits_for


def test_a_forced_settlement_that_the_other_ledger_never_earmarked_is_split():
    assert combined(bytes(32), 10, 11, [PartStatus("a", "settled", True), PartStatus("b", "none")]).status == "split"
