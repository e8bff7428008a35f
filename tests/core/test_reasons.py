"""The reference core's copies of the reason codes equal p2pledger.primitives.reasons."""

from p2pledger import _reference
from p2pledger.primitives.reasons import REASONS, WHOLE_TRANSACTION


def test_the_reference_has_the_same_codes() -> None:
    codes = {name: code for code, name, _ in REASONS}
    copies = {name[7:].lower(): code for name, code in vars(_reference).items() if name.startswith("REASON_")}
    assert len(copies) == 14
    assert copies.items() <= codes.items()
    assert _reference.WHOLE_TRANSACTION == WHOLE_TRANSACTION
