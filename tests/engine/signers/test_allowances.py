"""The example signer limits what programs may take."""

import pytest
from nacl.signing import SigningKey

from p2pledger.engine.signers.example import handle_request
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.market.programs import Allowance, CallProgram, DeployProgram
from p2pledger.primitives.names import asset_id


@pytest.mark.parametrize(
    ("asset", "units", "refusal"),
    [
        ("CNY@ICBC", 50, None),
        ("CNY@ICBC", 51, "a program could take 102 units of CNY@ICBC"),
        ("CNY@CMBC", 1, "a program could take 2 units of CNY@CMBC"),
    ],
)
def test_the_allowances_of_a_transaction_count_together(asset, units, refusal):
    by, allowances = bytes(32), (Allowance(asset_id(asset), units),)
    operations = DeployProgram(by, bytes(16), "a", b"\0", 1, allowances), CallProgram(by, by, b"", 1, allowances)
    body = Transaction(bytes(8), 1, bytes(16), by, operations, 0)
    request = {"version": 1, "request": "sign", "message": body.message.hex(), "transaction": body.encode().hex()}
    assert handle_request(request, SigningKey(bytes(32)), [], {"CNY@ICBC": 100}).get("refused") == refusal
