"""The public description of a network, from which another network votes a link to it.

A description is a proof of finality (``ledger/finality.py``) of a recent block. It leads from the genesis to the
present validators, so a voter needs to confirm only the genesis hash through another channel.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from p2pledger.client.api.client import Client
from p2pledger.client.light.client import LightClient
from p2pledger.engine.ledger.finality import (
    MAX_FINALITY_BYTES,
    Finality,
    FinalityProof,
    ValidatorSetProof,
    check_finality,
    restarted_epochs,
)
from p2pledger.engine.ledger.validator_chain import ValidatorChain
from p2pledger.engine.rpc.fetch import fetch_certified_headers, fetch_validator_proofs
from p2pledger.engine.storage.files import read_input
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.market.changes import LinkLedger
from p2pledger.primitives.market.cross_ledger import RefuseTrade
from p2pledger.primitives.text.dates import time_text
from p2pledger.primitives.text.display import escape_invisible


@dataclass(frozen=True, slots=True)
class Description:
    """A checked description. ``data`` is the content of its file."""

    data: bytes = field(repr=False)
    genesis: Genesis
    finality: Finality
    validators: ValidatorChain

    @classmethod
    async def fetch(cls, client: Client) -> Description:
        """Describe the client's network. Raises InvalidInput ``wrong_engine`` unless it runs simplex."""
        genesis, turns = client.genesis, list[ValidatorSetProof]()
        if not (height := (await LightClient(genesis).sync(client)).height):
            raise InvalidInput("the network has no block yet", hint="Send any transaction first", code="not_ready")
        headers, certificate, epoch = await fetch_certified_headers(client, height)
        await fetch_validator_proofs(client, ValidatorChain(genesis), epoch, turns.append)
        return cls.decode(FinalityProof(genesis.encode(), tuple(turns), headers, certificate).encode())

    @classmethod
    def decode(cls, data: bytes, genesis_hash: str | None = None) -> Description:
        """Decode and verify a description.

        Raises PeerFault as ``check_finality`` does, and InvalidInput ``not_in_force`` before rules version 5.
        """
        finality, proof = check_finality(data, genesis_hash), FinalityProof.decode(data)
        chain = ValidatorChain(Genesis.decode(proof.genesis))
        for turn in proof.turns:
            chain.add_proof(turn)
        if not RefuseTrade.exists_in(finality.certified.protocol_version):
            why = "it could not even refuse a trade, so earmarked units would never be released"
            raise InvalidInput(
                "the network's rules version does not support trades across ledgers", why=why, code="not_in_force"
            )
        return cls(data, chain.genesis, finality, chain)

    @classmethod
    def load(cls, path: str | Path, genesis_hash: str | None = None) -> Description:
        """Read a file, which must be of the network with ``genesis_hash`` if that is given. Raises InvalidInput."""
        try:
            return cls.decode(read_input(Path(path), MAX_FINALITY_BYTES), genesis_hash)
        except PeerFault as fault:
            hint = "A member of that network writes one with: p2pledger link describe"
            what = "this file does not describe the network"
            raise InvalidInput(what, where=str(path), why=str(fault), hint=hint, code=fault.code) from None

    def link_fields(self, epoch: int | None = None) -> dict[str, object]:
        """Return the fields of ``LinkLedger`` that describe this network, by default in its newest epoch."""
        genesis, epoch = self.genesis, self.finality.certified.epoch if epoch is None else epoch
        validators = self.validators[epoch]
        for restart in genesis.restarts:
            if restart.header.epoch == epoch:  # The epoch may have begun with the validators that were lost.
                validators = restart.validators
        return {
            "ledger": genesis.founding.hash,
            "epoch_blocks": genesis.parameters.epoch_blocks,
            "epoch": epoch,
            "validators": validators.members,
            "restarts": len(genesis.restarts),
            "next_epoch_too": any(epoch + 1 in restarted_epochs(each, genesis) for each in genesis.restarts),
        }

    def check(self, changes: Sequence[object]) -> None:
        """Raise InvalidInput ``other_link`` unless the changes only link this network, with its present validators."""
        match changes:
            case [LinkLedger() as link]:
                if link.ledger == self.genesis.founding.hash and link.epoch > self.validators.epoch:
                    why = f"it ends before epoch {link.epoch}"
                    raise InvalidInput("the description is too old", why=why, hint="Get a new one", code="other_link")
                facts = self.link_fields(min(link.epoch, self.validators.epoch))
                why = ", ".join(name for name, value in facts.items() if getattr(link, name) != value)
                if not why and link.validators != self.finality.validators.members:
                    why = "its validators; if they are former validators, they could forge a chain"
                if not why:
                    return
                why = f"it differs in {why}"
            case _:
                why = "it makes other changes"
        raise InvalidInput("the proposal is not a link to the described network", why=why, code="other_link")

    def text(self) -> str:
        header = self.finality.header
        seats = ", ".join(f"{seat.name} ({seat.weight})" for seat in self.finality.validators.members)
        facts = {
            "network": self.genesis.name,
            "genesis hash": self.genesis.hash.hex(),
            "block": f"{header.height:,} of {time_text(header.time_ms)}",
            "validators": seats,
        }
        return "\n".join(f"{name:<14}{escape_invisible(text)}" for name, text in facts.items())
