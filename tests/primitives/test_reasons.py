"""One table of reasons: Python, the reference core and the documentation say the same."""

from p2pledger import _reference
from p2pledger.primitives.reasons import REASONS, WHOLE_TRANSACTION, Reason, reason_message, refusing_rule_name


def test_the_table_and_the_enumeration_agree() -> None:
    assert [(code, name) for code, name, _ in REASONS] == [(int(reason), reason.title) for reason in Reason]
    assert len({code for code, _, _ in REASONS}) == len(REASONS)


def test_every_reason_is_one_whole_sentence() -> None:
    for code, _, sentence in REASONS:
        assert reason_message(code) == sentence
        assert sentence[0].isupper()
        assert sentence.endswith(".")
    assert reason_message(199) == "Unknown reason code 199."


def test_the_core_uses_the_same_codes() -> None:
    codes = {name[7:].lower(): value for name, value in vars(_reference).items() if name.startswith("REASON_")}
    assert codes == {title: code for code, title, _ in REASONS if title in codes}
    assert len(codes) >= 13
    assert _reference.WHOLE_TRANSACTION == WHOLE_TRANSACTION


def test_every_refusal_has_a_rule_with_a_name() -> None:
    assert refusing_rule_name(0, "", "transfer") == ""
    assert refusing_rule_name(Reason.NOT_PERMITTED, "no transfers", "transfer") == "no transfers"
    assert refusing_rule_name(Reason.INSUFFICIENT_FREE, "", "transfer") == "transfer"
    assert refusing_rule_name(Reason.UNAUTHORISED, "", "transfer") == "who signs transfer"
    assert refusing_rule_name(Reason.DUPLICATE, "", "transfer") == "replay of transactions"
    for reason in Reason:
        assert reason == Reason.OK or refusing_rule_name(reason, "")
