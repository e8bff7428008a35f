"""The network file: all that a node needs to join. It is public.

It holds the genesis, the addresses of the validators, and the founding file with all signatures. A network that began
as a local cluster has no founding file.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import field
from pathlib import Path
from typing import Final

from p2pledger.client.access.cards import read_small_file
from p2pledger.client.access.founding import FoundingFile
from p2pledger.engine.directory.contacts import Contact
from p2pledger.engine.directory.signed_files import approvals_text, parse_approvals, require_number_within
from p2pledger.engine.directory.trusted_header import decode_trusted_header
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration, PeerFault
from p2pledger.primitives.text.saved_text import parse_json_file, require_text

_SCHEMA: Final = "p2pledger.network/1"
_PUBLIC_MESH_DEGREE: Final = 8


@dataclass(frozen=True, slots=True)
class NetworkFile:
    """The public file with which a node joins a network.

    ``nodes`` were the validators at ``height``. ``degree`` is the node setting of that name, which all nodes must
    share.
    """

    genesis: Genesis
    nodes: tuple[Contact, ...]
    height: int = 0
    degree: int = 0
    founding: FoundingFile | None = None
    signatures: Mapping[bytes, bytes] = field(default_factory=dict)
    trusted_header: Header | None = None
    """A recent final block, which the newcomer pins."""

    @classmethod
    def from_founding(cls, founding: FoundingFile, signatures: Mapping[bytes, bytes]) -> NetworkFile:
        nodes = tuple(card.contact for card in founding.validators)
        degree = _PUBLIC_MESH_DEGREE if founding.profile == "public" else 0
        return cls(founding.genesis, nodes, 0, degree, founding, signatures)

    def encode(self) -> bytes:
        values = {
            "schema": _SCHEMA,
            "height": self.height,
            "degree": self.degree,
            "nodes": [contact.to_json() for contact in self.nodes],
            "genesis": self.genesis.encode().hex(),
            "founding": self.founding and self.founding.text,
            "signatures": approvals_text(sorted(self.signatures.items())),
        }
        if self.trusted_header is not None:
            values["trusted_header"] = self.trusted_header.encode().hex()
        return (json.dumps(values, indent=2) + "\n").encode()

    @classmethod
    def load(cls, path: Path) -> NetworkFile:
        """Load a network file. Raises BadConfiguration if it is invalid or lacks a listed founder's signature."""
        where = str(path)
        values = parse_json_file(read_small_file(path, "network file"), where, "network file", error=BadConfiguration)
        try:
            if not isinstance(values, dict) or values.get("schema") != _SCHEMA:
                raise ValueError(f"its schema is not {_SCHEMA}")
            text, trusted = values["founding"], values.get("trusted_header")
            genesis = Genesis.decode(bytes.fromhex(values["genesis"]))
            return cls(
                genesis,
                tuple(map(Contact.from_json, values["nodes"])),
                require_number_within(values["height"], "height", 0, 2**63),
                require_number_within(values["degree"], "degree", 0, 64),
                None if text is None else FoundingFile.parse(require_text(text, "founding"), where),
                dict(parse_approvals(values["signatures"])),
                None if trusted is None else decode_trusted_header(bytes.fromhex(trusted), genesis),
            )._validate()
        except (KeyError, TypeError, ValueError, PeerFault, BadConfiguration) as error:
            why = f"{error} is missing" if isinstance(error, KeyError) else str(error)
            hint = "Get one from 'p2pledger network genesis assemble', or from a member's 'p2pledger node invite'"
            raise BadConfiguration("the network file cannot be used", where=where, why=why, hint=hint) from None

    def _validate(self) -> NetworkFile:
        if not self.nodes:
            raise ValueError("it names no node")
        agreed = {card.contact for card in self.founding.validators} if self.founding else set()
        for contact in self.nodes:
            is_of_cluster = self.founding is None and not contact.time_ms and not contact.signature
            is_of_restart = any(each.validators.signer_index(contact.key) is not None for each in self.genesis.restarts)
            if not (contact in agreed or is_of_cluster or is_of_restart or contact.is_signed(self.genesis.network_id)):
                raise ValueError(f"the address of {contact.name} is not the one that it signed")
        if self.founding is not None:
            if self.founding.genesis.hash != self.genesis.founding.hash:
                raise ValueError("its genesis is not the one that the founders signed")
            if missing := self.founding.missing_signers(self.signatures):
                raise ValueError(f"a valid signature is missing from {', '.join(missing)}")
        return self
