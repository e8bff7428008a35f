"""The validators' addresses: those that a node was given when it joined, and those announced since.

A validator signs its own address with its node key, so anybody can pass it on and nobody can forge it. The newest one
counts. Only addresses of validators are kept, which bounds the list. Read-only nodes dial out and are never dialled.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import field, replace
from pathlib import Path
from typing import Any, Final

from p2pledger.engine.directory.signed_files import parse_hex, require_number_within
from p2pledger.engine.storage.files import read_bounded, write_durably
from p2pledger.primitives.codec import Fields, Value, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration, PeerFault
from p2pledger.primitives.hashing import CONTACT_TAG
from p2pledger.primitives.keys import Keypair, verify
from p2pledger.primitives.text.saved_text import parse_json_file, require_text

CONTACTS_FILE: Final = "contacts.json"
_SCHEMA: Final = "p2pledger.contacts/1"
_HOST_LABEL_PATTERN: Final = r"[A-Za-z0-9_-]{1,63}"
_ADDRESS_PATTERN: Final = re.compile(
    rf"(?:\[([0-9a-fA-F:]{{2,39}})\]|({_HOST_LABEL_PATTERN}(?:\.{_HOST_LABEL_PATTERN})*\.?)):([0-9]{{1,5}})"
)
_MAX_ADDRESS_BYTES: Final = 259


def host_and_port(address: str, what: str = "the address", *, allow_any_port: bool = False) -> tuple[str, int]:
    """Split HOST:PORT. Raises BadConfiguration for any other text, and for port 0 unless ``allow_any_port``.

    An absolute name keeps its final dot, which stops the resolver from trying its search domains.
    """
    found = _ADDRESS_PATTERN.fullmatch(address) if len(address.replace(".:", ":", 1)) <= _MAX_ADDRESS_BYTES else None
    if found is None or not (0 if allow_any_port else 1) <= int(found[3]) < 65_536:
        hint = "For example ledger.bank.example:7400 or [::1]:7400; ports are 1 to 65535"
        raise BadConfiguration(f"{what} {address[:80]!r} is not HOST:PORT", hint=hint)
    return found[1] or found[2], int(found[3])


def address_text(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


@dataclass(frozen=True, slots=True)
class Contact:
    """The address of one validator. Without a signature it comes from a network file, and is not passed on."""

    key: bytes
    name: str
    host: str
    port: int
    region: str = ""
    time_ms: int = 0
    signature: bytes = b""

    @property
    def address(self) -> str:
        return address_text(self.host, self.port)

    def values(self) -> tuple[Value, ...]:
        """Return the values that are signed and sent.

        The host has no trailing dot, which earlier releases treat as a fault.
        """
        address = address_text(self.host.removesuffix("."), self.port)
        return self.key, self.name, address, self.region, self.time_ms, self.signature

    @classmethod
    def decode(cls, values: Value) -> Contact:
        """Decode a contact, without checking its signature. Raises PeerFault if it is malformed."""
        row = Fields(values, what="contact", count=6)
        key, name = row.binary("key", 32), row.text("name", most=64)
        try:
            host, port = host_and_port(row.text("address", most=_MAX_ADDRESS_BYTES))
        except BadConfiguration as error:
            raise PeerFault(error.what, code="malformed") from None
        if not name.strip() or not name.isprintable():
            raise PeerFault("the name of a contact is not printable", code="malformed")
        region, time_ms = row.text("region", most=64), row.integer("time_ms")
        if not region.isprintable():
            raise PeerFault("the region of a contact is not printable", code="malformed")
        return cls(key, name, host.removesuffix("."), port, region, time_ms, row.binary("signature", 64))

    def with_trailing_dot_of(self, earlier: Contact | None) -> Contact:
        """Return this contact, keeping the trailing dot of the earlier contact's host if the names are the same."""
        return replace(self, host=earlier.host) if earlier and earlier.host == f"{self.host}." else self

    def _signing_message(self, network_id: bytes) -> bytes:
        return CONTACT_TAG + encode((network_id, *self.values()[:-1]))

    def with_signature(self, keypair: Keypair, network_id: bytes) -> Contact:
        return replace(self, signature=keypair.sign(self._signing_message(network_id)))

    def is_signed(self, network_id: bytes) -> bool:
        return bool(self.signature) and verify(self.key, self.signature, self._signing_message(network_id))

    def to_json(self) -> dict[str, Any]:
        values = {"name": self.name, "key": self.key.hex(), "address": self.address, "region": self.region}
        return {**values, "time_ms": self.time_ms, "signature": self.signature.hex()} if self.signature else values

    @classmethod
    def from_json(cls, values: Any) -> Contact:
        """Parse the output of ``to_json``. Raises KeyError, TypeError, ValueError or BadConfiguration otherwise."""
        return cls(
            parse_hex(values["key"], 32),
            require_text(values["name"], "a name"),
            *host_and_port(require_text(values["address"], "an address")),
            str(values["region"]),
            require_number_within(values.get("time_ms", 0), "a time", 0, 2**64 - 1),
            parse_hex(values["signature"], 64) if "signature" in values else b"",
        )


@dataclass(slots=True)
class Contacts:
    """The validator addresses that one node knows, by node key.

    ``height`` is the network's height when they were saved. Until the node reaches that height, its state may lack the
    current validators, so it accepts sessions with these contacts regardless. It still checks every block.
    """

    by_key: dict[bytes, Contact] = field(default_factory=dict)
    height: int = 0

    @classmethod
    def of(cls, contacts: Iterable[Contact], height: int = 0) -> Contacts:
        return cls({contact.key: contact for contact in contacts}, height)

    def add_if_newer(self, contact: Contact, network_id: bytes) -> bool:
        """Store a contact if it is signed and newer than the known one. Return whether it was stored."""
        known = self.by_key.get(contact.key)
        if (known is not None and known.time_ms >= contact.time_ms) or not contact.is_signed(network_id):
            return False
        self.by_key[contact.key] = contact.with_trailing_dot_of(known)
        return True

    def save(self, directory: Path) -> None:
        values = {"schema": _SCHEMA, "height": self.height, "nodes": [one.to_json() for one in self.by_key.values()]}
        write_durably(directory / CONTACTS_FILE, (json.dumps(values, indent=2) + "\n").encode())

    @classmethod
    def load(cls, directory: Path) -> Contacts | None:
        """Load a node's contacts; None if it has no such file, as in a cluster.

        Raises BadConfiguration if it is damaged.
        """
        path = directory / CONTACTS_FILE
        if not path.exists():
            return None
        return cls._read(path, _SCHEMA)

    @classmethod
    def load_if_intact(cls, directory: Path) -> Contacts | None:
        """Like ``load``, but a damaged file counts as missing."""
        with suppress(BadConfiguration):
            return cls.load(directory)
        return None

    @classmethod
    def rebuild(cls, directory: Path) -> str:
        """Replace a node's unreadable or deleted contacts with those of its institution's network file.

        Return a note if it did. The node learns later addresses from any validator that it reaches. Raises OSError.
        """
        path, home = directory / CONTACTS_FILE, directory.absolute().parent.parent
        is_institution = (home / "card.toml").exists() and directory.absolute().parent.name == "nodes"
        if not (is_institution or path.exists()) or cls.load_if_intact(directory) is not None:
            return ""
        contacts = cls()
        with suppress(BadConfiguration):
            contacts = cls._read(home / "network.json", "p2pledger.network/1") if is_institution else contacts
        with suppress(FileNotFoundError):
            path.replace(path.with_suffix(".damaged"))
        contacts.save(directory)
        return f"{CONTACTS_FILE} could not be read, and begins again with {len(contacts.by_key)} known addresses"

    @classmethod
    def _read(cls, path: Path, schema: str) -> Contacts:
        try:
            values = parse_json_file(read_bounded(path), str(path), "list of contacts", error=BadConfiguration)
            if values["schema"] != schema:
                raise ValueError(f"its schema is {values['schema']!r}, not {schema!r}")
            return cls.of(
                map(Contact.from_json, values["nodes"]), require_number_within(values["height"], "height", 0, 2**63)
            )
        except (OSError, KeyError, TypeError, ValueError, BadConfiguration) as error:
            hint = "Write it again with: p2pledger node join NETWORK_FILE"
            raise BadConfiguration("the contacts cannot be read", where=str(path), why=str(error), hint=hint) from None
