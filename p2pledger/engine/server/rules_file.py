"""The rules file, with which a quorum activates the successor of rules version 1. Each node reads its own copy.

{"schema": "p2pledger.rules.proposal/1", "network": hex, "version": number, "epoch": number,
 "approvals": [[key hex, signature hex], ...]}

``p2pledger network rules`` writes it. A node looks for it at startup and then every few seconds, so no
restart is needed. Later versions are activated on the ledger, by the same proposal as a transaction.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.engine.directory.signed_files import (
    SignedProposal,
    parse_approvals,
    parse_hex,
    read_proposal,
    require_number_within,
)
from p2pledger.primitives.chain.activation import ActivateRules, rules_message
from p2pledger.primitives.errors import BadConfiguration, InvalidInput

RULES_FILE: Final = "rules.json"
RULES_FILE_QUERY: Final = "rules_file"
"""The query for a node's own signature in its file and for the keys of all signers, which validators collect."""
_SCHEMA: Final = "p2pledger.rules.proposal/1"
_POLL_INTERVAL_S: Final = 2.0


@dataclass(frozen=True, slots=True)
class RulesProposal(SignedProposal):
    """A rules version, the epoch with which it is to begin, and who has approved it: (key, signature)."""

    network_id: bytes
    version: int
    epoch: int
    approvals: tuple[tuple[bytes, bytes], ...] = ()

    _schema = _SCHEMA

    def _message(self) -> bytes:
        return rules_message(self.network_id, self.version, self.epoch)

    def _terms(self) -> dict[str, Any]:
        return {"version": self.version, "epoch": self.epoch}

    def operation(self) -> ActivateRules:
        """Return the activating operation. Raises InvalidInput if the proposal has no approvals."""
        self._require_approvals(hint="p2pledger network rules approve")
        return ActivateRules(self.version, self.epoch, self.approvals)

    @staticmethod
    def load(path: Path) -> RulesProposal:
        """Read a proposal. Raises BadConfiguration if the file is not one."""

        def parse_proposal(values: Any) -> RulesProposal:
            version = require_number_within(values["version"], "the rules version", 1, 2**32 - 1)
            epoch = require_number_within(values["epoch"], "the epoch", 0, 2**64 - 1)
            return RulesProposal(parse_hex(values["network"], 8), version, epoch, parse_approvals(values["approvals"]))

        return read_proposal(path, _SCHEMA, parse_proposal)


async def watch_rules_file(
    directory: Path,
    network_id: bytes,
    found: Callable[[ActivateRules], Awaitable[None]],
    log: Callable[[str, str, tuple[tuple[str, str | int], ...]], None],
) -> None:
    """Deliver the node's rules file now and after each change. An invalid file is logged."""
    path, seen = directory / RULES_FILE, 0
    while True:
        try:
            changed = path.stat().st_mtime_ns
        except OSError:
            changed = 0
        if changed and changed != seen:
            try:
                proposal = RulesProposal.load(path)
                if proposal.network_id != network_id:
                    raise BadConfiguration("the proposal is for another network", where=str(path), code="wrong_network")
                await found(proposal.operation())
            except (BadConfiguration, InvalidInput) as error:
                log("error", error.code, (("sentence", str(error)),))
        seen = changed
        await trio.sleep(_POLL_INTERVAL_S)
