"""The external signer for PKCS#11 tokens. ``hardware.py`` runs this file as a script; it imports nothing from
p2pledger.

A vendor's library may hang or crash, and often recovers from a removed token only when it is loaded again. So it gets a
process of its own, which ends at the first failure. The first request also names the token and the key, and carries
the PIN. A refusal has a ``code``. Keys and mechanisms are those of PKCS #11 3.0 for Edwards curves.
"""

from __future__ import annotations

import json
import os
import signal
import sys
from contextlib import suppress
from typing import Any, Final

import pkcs11
from pkcs11 import Attribute, KeyType, Mechanism, MechanismFlag, ObjectClass, TokenFlag

_CURVE_NAMES: Final = (bytes.fromhex("06032b6570"), b"\x13\x0cedwards25519")
"""``CKA_EC_PARAMS`` in DER: the identifier 1.3.101.112, or the curve's name. A module may know only one of them."""
_POINT_HEADERS: Final = (b"", b"\x04\x20", b"\x03\x21\x00")
"""Modules give the 32 bytes of a public key bare, as a DER OCTET STRING, or as a DER BIT STRING."""


class Refusal(Exception):
    """A refused request. Its arguments are a code and a reason."""


def find_token(module: str, label: str) -> Any:
    try:
        library = pkcs11.lib(module)
    except (pkcs11.PKCS11Error, RuntimeError) as error:
        raise Refusal("no_module", _error_text(error)) from None
    tokens = []
    for slot in library.get_slots(token_present=True):
        with suppress(pkcs11.TokenNotPresent, pkcs11.TokenNotRecognised):
            tokens.append(slot.get_token())
    found = [token for token in tokens if token.label == label]
    if len(found) > 1:
        raise Refusal("ambiguous_token", f"{len(found)} tokens have this label")
    if not found:
        labels = ", ".join(sorted(repr(token.label) for token in tokens if token.label)[:8])
        raise Refusal("no_token", f"the module's tokens are {labels}" if labels else "the module has no token")
    return found[0]


def log_in(token: Any, request: dict[str, Any]) -> Any:
    """Log in and return a session.

    It never uses the token's last PIN attempt, or with ``first_try_only`` any after a failure.
    """
    if token.flags & TokenFlag.USER_PIN_LOCKED:
        raise Refusal("pin_locked", "the PIN is locked")
    if token.flags & TokenFlag.USER_PIN_FINAL_TRY:
        raise Refusal("pin_locked", "one more wrong PIN would lock the token")
    if request["first_try_only"] and token.flags & TokenFlag.USER_PIN_COUNT_LOW:
        raise Refusal(
            "pin_not_tried",
            "the token reports a failed login, and the file that records wrong PINs cannot be written",
        )
    try:
        return token.open(rw=request["generate"], user_pin=request["pin"])
    except pkcs11.PinIncorrect, pkcs11.PinInvalid, pkcs11.PinLenRange:
        raise Refusal("wrong_pin", "") from None
    except (pkcs11.PinLocked, pkcs11.PinExpired, pkcs11.UserPinNotInitialized) as error:
        raise Refusal("pin_locked", _error_text(error)) from None


def generate(session: Any, label: str) -> None:
    """Generate a key pair whose private half can only sign, and never leaves the token."""
    if _find_objects(session, ObjectClass.PRIVATE_KEY, label) or _find_objects(session, ObjectClass.PUBLIC_KEY, label):
        raise Refusal("key_exists", "")
    for curve in _CURVE_NAMES:
        try:
            session.generate_keypair(
                KeyType.EC_EDWARDS,
                id=os.urandom(16),
                label=label,
                store=True,
                capabilities=MechanismFlag.SIGN | MechanismFlag.VERIFY,
                mechanism=Mechanism.EC_EDWARDS_KEY_PAIR_GEN,
                public_template={Attribute.EC_PARAMS: curve},
                private_template={Attribute.SENSITIVE: True, Attribute.EXTRACTABLE: False},
            )
            return
        except pkcs11.PKCS11Error:  # Modules disagree on the error for an unknown curve.
            if curve == _CURVE_NAMES[-1]:
                raise


def open_key(request: dict[str, Any]) -> tuple[Any, bytes]:
    """Return the private key's handle and the public key."""
    token, label = find_token(request["module"], request["token"]), request["label"]
    needed = [Mechanism.EDDSA, Mechanism.EC_EDWARDS_KEY_PAIR_GEN] if request["generate"] else [Mechanism.EDDSA]
    if missing := [mechanism for mechanism in needed if mechanism not in token.slot.get_mechanisms()]:
        raise Refusal("no_ed25519", f"the token lacks CKM_{missing[0].name}")
    session = log_in(token, request)
    if request["generate"]:
        generate(session, label)
    private, public = (
        _find_single_object(session, kind, label) for kind in (ObjectClass.PRIVATE_KEY, ObjectClass.PUBLIC_KEY)
    )
    point = public[Attribute.EC_POINT] if public.key_type == private.key_type == KeyType.EC_EDWARDS else b""
    if len(point) < 32 or point[:-32] not in _POINT_HEADERS:
        raise Refusal("no_ed25519", f"the key {label!r} is not an Ed25519 key")
    return private, point[-32:]


def _find_objects(session: Any, kind: ObjectClass, label: str) -> list[Any]:
    return list(session.get_objects({Attribute.CLASS: kind, Attribute.LABEL: label}))


def _find_single_object(session: Any, kind: ObjectClass, label: str) -> Any:
    found, name = _find_objects(session, kind, label), kind.name.lower().replace("_", " ")
    if len(found) > 1:
        raise Refusal("ambiguous_key", f"{len(found)} {name}s have this label")
    if not found:
        raise Refusal("no_token_key", f"no {name} has this label")
    return found[0]


def _error_text(error: Exception) -> str:
    return str(error)[:400] or type(error).__name__


def main() -> None:
    """Answer until the input ends, or something fails."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C is for the caller, who then closes our input.
    answers = os.dup(1)
    os.dup2(2, 1)  # Some libraries print.

    def write_response(**fields: str) -> None:
        with suppress(BrokenPipeError):
            os.write(answers, json.dumps(fields).encode() + b"\n")

    try:
        for request in map(json.loads, sys.stdin):
            if request["request"] == "public_key":
                key, public_key = open_key(request)
                write_response(public_key=public_key.hex())
            else:
                write_response(signature=key.sign(bytes.fromhex(request["message"]), mechanism=Mechanism.EDDSA).hex())
    except Refusal as refusal:
        write_response(code=refusal.args[0], refused=refusal.args[1])
    except pkcs11.PKCS11Error as error:
        write_response(code="token_failed", refused=_error_text(error))


if __name__ == "__main__":
    main()
