"""The program of an external signer."""

SIGNER = """
import json, sys
from nacl.signing import SigningKey
key = SigningKey(bytes.fromhex(sys.argv[1]))
for line in sys.stdin:
    signature = key.sign(bytes.fromhex(json.loads(line).get("message", ""))).signature
    print(json.dumps({"public_key": bytes(key.verify_key).hex(), "signature": signature.hex()}), flush=True)
"""
