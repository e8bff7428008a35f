"""An external signer to copy from (docs/integrating/keys.md). It needs nothing of p2pledger.

    python -m p2pledger.engine.signers.example KEY_FILE [--refuse CODE]... [--may-take ASSET=UNITS]...

It takes its key from a plain key file. For a hardware module, replace the two uses of ``key`` in ``handle_request``.
"""

from __future__ import annotations

import argparse
import json
import signal
import sys
from collections import Counter
from collections.abc import Mapping
from hashlib import sha256
from pathlib import Path
from typing import Any

import msgpack
from nacl.signing import SigningKey

SIGN_DRAFT_CODE = 46
"""The code of ``sign_draft``. It approves operations by their hash, so it could hide any refused operation."""
APPROVAL_CODES = (231, 233)
"""The codes of ``request_approval`` and ``decide_approval``, which do the same."""
ALLOWANCE_FIELD_INDEXES = {217: 6, 218: 5}
"""By operation code (deploy_program and call_program), the index of the allowances among the operation's fields."""


def total_allowances(operations: list[list[Any]]) -> Counter[str]:
    """Return the most that programs may take in a transaction, in smallest units by asset."""
    total = Counter[str]()
    for operation in operations:
        for asset, units in (
            operation[ALLOWANCE_FIELD_INDEXES[operation[0]]] if operation[0] in ALLOWANCE_FIELD_INDEXES else ()
        ):
            total[(asset[:12] + b"@" + asset[12:]).replace(b"\0", b"").decode("ascii", "replace")] += units
    return total


def handle_request(
    request: dict[str, Any], key: SigningKey, refused: list[int], limits: Mapping[str, int] | None = None
) -> dict[str, str]:
    """Return the answer to one request.

    With ``limits``, ledger programs may take only those assets, up to those amounts.
    """
    if request.get("version") != 1 or request.get("request") not in ("public_key", "sign"):
        return {"refused": "this signer does not know the request"}
    if request["request"] == "public_key":
        return {"public_key": bytes(key.verify_key).hex()}
    message = bytes.fromhex(request["message"])
    if message.startswith(b"p2pl.ts1"):
        # Only the message is signed, so the body counts only if it has this hash.
        body = bytes.fromhex(request.get("transaction", ""))
        if message[8:] != sha256(b"p2pl.tx1" + body).digest():
            return {"refused": "the transaction does not match the message"}
        operations = msgpack.unpackb(body)[6]
        for code, *_ in operations:
            if code in refused or ((refused or limits) and code in (SIGN_DRAFT_CODE, *APPROVAL_CODES)):
                return {"refused": f"operation {code} is not allowed"}
        for asset, units in total_allowances(operations).items():
            if limits and units > limits.get(asset, 0):
                return {"refused": f"a program could take {units} units of {asset}"}
    return {"signature": key.sign(message).signature.hex()}


def parse_limit(text: str) -> tuple[str, int]:
    asset, _, units = text.partition("=")
    return asset, int(units)


def main() -> None:
    """Answer signing requests from standard input until it closes."""
    parser = argparse.ArgumentParser(description="An external signer for p2pledger.")
    parser.add_argument("key_file", type=Path)
    parser.add_argument("--refuse", type=int, action="append", default=[], metavar="CODE", help="an operation's code")
    parser.add_argument(
        "--may-take", type=parse_limit, action="append", default=[], metavar="ASSET=UNITS", help="a limit on programs"
    )
    options = parser.parse_args()
    try:
        fields = json.loads(options.key_file.read_bytes())
        key = SigningKey(bytes.fromhex(fields.get("secret_seed") or fields["seed"]))
    except (OSError, ValueError, KeyError, TypeError, AttributeError) as error:
        sys.exit(f"{options.key_file} is not a plain key file: {error}")
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C is for the caller, who then closes our input.
    for line in sys.stdin:
        print(json.dumps(handle_request(json.loads(line), key, options.refuse, dict(options.may_take))), flush=True)


if __name__ == "__main__":
    main()
