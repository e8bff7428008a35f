"""A refusal's rule names a security by its code. People read it with the security's name."""

from p2pledger.primitives.names import asset_id
from p2pledger.primitives.responses.labels import assets_in, label_assets

CODE = "DE0001102580@CSD"
LABEL = f"Bond 2032 ({CODE})"


def test_a_code_gets_its_label_once_and_money_keeps_its_code():
    rule, labels = f"limit in EUR@CSD; status of {CODE}", {asset_id(CODE): LABEL}
    assert assets_in(rule) == [asset_id("EUR@CSD"), asset_id(CODE)]
    labelled = label_assets(rule, labels.get)
    assert labelled == label_assets(labelled, labels.get) == f"limit in EUR@CSD; status of {LABEL}"


def test_text_that_only_resembles_a_code_is_no_asset():
    assert assets_in("write to OPS@EXAMPLE or ABCDEFGHIJKLM@CSD") == []
