"""How a node determines the rules version: when it builds or checks a block, and when a client submits transactions.

``ledger/rules_in_force.py`` defines how a version comes into force. This module holds the activation from the node's
rules file, and caches results, since every step needs them.

**The file may arrive late.** Nodes read it at different times, and a restarted node reads it shortly after its start.
So an epoch's first block may always keep rules version 1. Otherwise nodes with and without the file could refuse each
other's blocks, and none would become final. A node without the file does not vote for a block with a later version. In
the chain family a refusal is permanent, so the verdict waits until the file arrives, or until a quorum of validators
has built on the block, which they do only with the file. So a node that joins later needs no file.

If this release cannot execute an activated version, the node logs that at once, and stops with ``unknown_rules`` before
the first block of that version.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.approvals import EPOCHS_AHEAD
from p2pledger.engine.ledger.books import validators_in_force
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.rules_in_force import (
    has_valid_rules_version,
    is_approved,
    next_activation,
    require_known_version,
    rules_version_after,
)
from p2pledger.engine.node.chain import Entry
from p2pledger.engine.node.effects import Halt
from p2pledger.engine.node.outbox import Outbox
from p2pledger.primitives.chain.activation import ActivateRules
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.versions import NEWEST_RULES, RULES_VERSIONS, Gate
from p2pledger.primitives.errors import NodeStopped

_MAX_BUILDERS: Final = 1_024
"""The maximum number of builders examined when deciding whether a quorum backs the first block after rules version 1.
"""


class RulesVersions:
    """Determines the rules versions of one network's blocks."""

    def __init__(self, spec: Chainspec, out: Outbox) -> None:
        self._spec = spec
        self._out = out
        self.file_activation: ActivateRules | None = None
        """The activation in this node's rules file."""
        self._version_cache: tuple[bytes, int] | None = None
        """A cached version by block identifier. Caching the entry instead would keep a whole state in memory."""
        self._activation_cache: tuple[int, tuple[int, int] | None] | None = None
        """The cached next activation of a rules version, as (version, epoch), with the state that it was read from."""
        self._approval_cache: tuple[int, bool] | None = None
        """The epoch against whose validators the file was checked, and the result."""
        self._warned_version = 0
        self._missing_file_version = 0
        """The last rules version for which the node has warned that its rules file is missing; 0 if none."""

    def on_rules_file(self, signed: ActivateRules) -> None:
        """Apply the node's rules file, which activates the successor of rules version 1."""
        self.file_activation = signed
        self._version_cache = self._activation_cache = self._approval_cache = None
        self._out.log("info", "rules_file", ("version", signed.version), ("epoch", signed.epoch))

    def version_after(self, parent: Entry, epoch: int | None = None) -> int:
        """Return the version of an executed block's child. Pass ``epoch`` if the child's height does not determine
        it.
        """
        if epoch is None and self._version_cache is not None and self._version_cache[0] == parent.id:
            return self._version_cache[1]
        assert parent.outcome is not None
        header, state = parent.block.header, parent.outcome.version
        version = rules_version_after(header, state, self._spec, epoch=epoch, signed=self.file_activation)
        if epoch is None:
            self._version_cache = parent.id, version
        return version

    def has_valid_version(
        self, header: Header, parent: Entry, builders: Iterable[bytes], epoch: int | None = None
    ) -> bool | None:
        """Return whether an executed block's child has the right version; None while that depends on a missing file.

        ``builders`` are the keys that produced the child or its descendants.
        """
        version = header.protocol_version
        if version == self.version_after(parent, epoch):
            return True
        assert parent.outcome is not None
        if not has_valid_rules_version(header, parent.block.header, parent.outcome.version, self._spec):
            return False
        if not Gate.ACTIVATION_BY_OPERATION.applies(version):
            return True
        if self._spec.engine == "simplex":
            return False
        if self._is_backed_by_quorum(parent, builders):
            return True
        if version != self._missing_file_version:
            self._missing_file_version = version
            hint = "copy rules.json from the other validators to this node"
            fields = (("height", header.height), ("version", version), ("hint", hint))
            self._out.log("warning", "rules_file_missing", *fields)
        return None

    def _is_backed_by_quorum(self, parent: Entry, builders: Iterable[bytes]) -> bool:
        """Return whether the builders include a quorum of the validators."""
        assert parent.outcome is not None
        validators = validators_in_force(parent.outcome.version, self._spec.epoch_of(parent.block.height))
        signers: set[int] = set()
        for key in islice(builders, _MAX_BUILDERS):
            signer = validators.signer_index(key)
            if signer is not None and signer not in signers:
                signers.add(signer)
                if validators.weight_of(signers) >= validators.quorum:
                    return True
        return False

    def has_pending_change(self, tip: Entry) -> bool:
        """Return whether a new rules version is imminent. Blocks are then produced until its epoch begins.

        This begins as late as for a validator change, so a version that is activated for next year causes no blocks
        now.
        """
        ahead = self._next_activation(tip)
        return ahead is not None and ahead[1] <= self._spec.epoch_of(tip.block.height + 1) + EPOCHS_AHEAD

    def halt_if_next_unsupported(self, parent: Entry) -> bool:
        """Return whether this release cannot execute the next block. If so, it logs that and the node must halt."""
        self._next_activation(parent)
        return self.halt_if_unsupported(self.version_after(parent), parent.block.height + 1)

    def halt_if_unsupported(self, version: int, height: int) -> bool:
        """Return whether this release cannot execute the rules version of a block. If so, emit ``Halt``."""
        try:
            require_known_version(version, height)
        except NodeStopped as unknown:
            self._out.put(Halt(unknown.code, str(unknown)))
            return True
        return False

    def _next_activation(self, entry: Entry) -> tuple[int, int] | None:
        """Return (version, epoch) of the next activation that is not yet in force in this block."""
        if entry.outcome is None:
            # as it was, until this is executed too
            return self._activation_cache[1] if self._activation_cache is not None else None
        state, header = entry.outcome.version, entry.block.header
        if self._activation_cache is None or self._activation_cache[0] != state.generation:
            signed = self.file_activation if self._is_approved(entry) else None
            self._activation_cache = state.generation, next_activation(state, header.protocol_version, signed)
            if self._activation_cache[1] is not None:
                self._warn_unsupported(*self._activation_cache[1])
        return self._activation_cache[1]

    def _warn_unsupported(self, version: int, epoch: int) -> None:
        """Warn in advance of an activated version that this release cannot execute."""
        if version not in RULES_VERSIONS and version != self._warned_version:
            self._warned_version, height = version, epoch * self._spec.parameters.epoch_blocks + 1
            hint = "install a newer release of p2pledger before that height"
            fields = (("version", version), ("known", NEWEST_RULES), ("from_height", height), ("hint", hint))
            self._out.log("error", "unknown_rules_ahead", *fields)

    def _is_approved(self, entry: Entry) -> bool:
        """Return whether a quorum of this block's validators has approved the rules file."""
        if self.file_activation is None or entry.outcome is None:
            return False
        epoch = self._spec.epoch_of(entry.block.height)
        if self._approval_cache is None or self._approval_cache[0] != epoch:
            self._approval_cache = epoch, is_approved(self.file_activation, entry.outcome.version, epoch, self._spec)
        return self._approval_cache[1]
