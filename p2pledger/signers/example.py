"""An external signer to copy from (docs/integrating/keys.md). It needs nothing of p2pledger.

    python -m p2pledger.signers.example KEY_FILE [--refuse CODE]...

It takes its key from a plain key file. For a hardware module, replace the two uses of ``key`` in ``answer``.
"""

from __future__ import annotations

import argparse
import json
import signal
import sys
from hashlib import sha256
from pathlib import Path
from typing import Any

import msgpack
from nacl.signing import SigningKey

SIGN_DRAFT = 46
"""It agrees to operations by their hash, so it could stand for any that is refused."""


def answer(request: dict[str, Any], key: SigningKey, refused: list[int]) -> dict[str, str]:
    """The answer to one request."""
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
        for code, *_ in msgpack.unpackb(body)[6]:
            if code in refused or (refused and code == SIGN_DRAFT):
                return {"refused": f"operation {code} is not allowed"}
    return {"signature": key.sign(message).signature.hex()}


def main() -> None:
    """Answers until its input ends."""
    parser = argparse.ArgumentParser(description="An external signer for p2pledger.")
    parser.add_argument("key_file", type=Path)
    parser.add_argument("--refuse", type=int, action="append", default=[], metavar="CODE", help="an operation's code")
    options = parser.parse_args()
    try:
        fields = json.loads(options.key_file.read_bytes())
        key = SigningKey(bytes.fromhex(fields.get("secret_seed") or fields["seed"]))
    except (OSError, ValueError, KeyError, TypeError, AttributeError) as error:
        sys.exit(f"{options.key_file} is not a plain key file: {error}")
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C is for the caller, who then closes our input.
    for line in sys.stdin:
        print(json.dumps(answer(json.loads(line), key, options.refuse)), flush=True)


if __name__ == "__main__":
    main()
