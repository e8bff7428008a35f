"""Bearer tokens, signed by the reader's own key.

A token names its network, key, session name, node and expiry, at most a day ahead. So a stolen token is useless
elsewhere, and short-lived here. It cannot move assets: transactions carry their own signatures.
"""

from __future__ import annotations

from base64 import urlsafe_b64decode, urlsafe_b64encode
from dataclasses import dataclass
from functools import lru_cache
from typing import Annotated, Final

from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.hashing import WEB_TOKEN_TAG
from p2pledger.primitives.keys import Keypair, verify
from p2pledger.primitives.schema.field_types import PublicKey
from p2pledger.primitives.schema.schemas import reader_of, schema_of, values_of, within
from p2pledger.primitives.text.dates import time_text
from p2pledger.services.web.access_log import note

LONGEST_MS: Final = 86_400_000
_MAX_LETTERS: Final = 1_024
_SIGNATURE_BYTES: Final = 64
_HINT: Final = "Create one on the machine with the key: p2pledger node web token --as NAME"


@dataclass(frozen=True, slots=True)
class Token:
    """A bearer token.

    ``name`` is the session name, under which regulators and auditors read everything. ``node`` names the only node that
    accepts the token.
    """

    network_id: Annotated[bytes, within(8, 8)]
    key: PublicKey
    name: Annotated[str, within(0, 64)]
    node: Annotated[str, within(1, 64)]
    until_ms: int

    def signed(self, keypair: Keypair) -> str:
        """Sign the token, and return the text to send as ``Authorization: Bearer TEXT``."""
        content = encode((1, *values_of(schema_of(Token), self)))
        return urlsafe_b64encode(keypair.sign(WEB_TOKEN_TAG + content) + content).decode().rstrip("=")


@lru_cache(1_024)
def _verified(text: str) -> Token:
    try:
        if len(text) > _MAX_LETTERS or not text.isascii():
            raise PeerFault("it is too long, or is not ASCII")
        data = urlsafe_b64decode(text + "=" * (-len(text) % 4))
        signature, content = data[:_SIGNATURE_BYTES], data[_SIGNATURE_BYTES:]
        values = decode(content, limit_bytes=_MAX_LETTERS, what="token")
        token: Token = reader_of(Token)(Fields(values[1:], what="token", count=len(schema_of(Token))))
        if values[0] != 1 or not verify(token.key, signature, WEB_TOKEN_TAG + content):
            raise PeerFault("its signature is wrong")
    except (PeerFault, ValueError, TypeError, IndexError) as error:
        raise InvalidInput("the token is damaged", why=str(error)[:200], hint=_HINT, code="bad_token") from None
    return token


def read_token(text: str, *, network_id: bytes, node: str, now_ms: int) -> Token:
    """Parse and verify a token.

    Raises InvalidInput ``bad_token`` (malformed or forged), ``foreign_token`` (another network or node) or
    ``late_token``.
    """
    token = _verified(text)
    note(key=token.key)
    if token.network_id != network_id:
        why = f"it is for network {token.network_id.hex()}, but this network is {network_id.hex()}"
        raise InvalidInput("the token belongs to another network", why=why, hint=_HINT, code="foreign_token")
    if token.node != node:
        why = f"it is for {token.node}, but this node is {node}"
        raise InvalidInput("the token is for another node", why=why, hint=_HINT, code="foreign_token")
    if not now_ms < token.until_ms <= now_ms + LONGEST_MS:
        why = f"it is valid until {time_text(token.until_ms)}, and the time is now {time_text(now_ms)}"
        is_late = token.until_ms <= now_ms
        what = "the token has expired" if is_late else "the token is valid for more than a day"
        raise InvalidInput(what, why=why, hint=_HINT, code="late_token" if is_late else "bad_token")
    return token
