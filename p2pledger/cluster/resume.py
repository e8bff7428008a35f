"""Checks for resuming an existing cluster.

They find whether it matches the requested settings, the time of its ledger, and which nodes a node must wait for.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping, Sequence
from itertools import product
from pathlib import Path
from typing import Final

from p2pledger.client.access.consortium import BANK, Consortium, MemberPlan, validator_names
from p2pledger.engine.server.observability.readiness import QUORUM_ENGINES
from p2pledger.engine.storage.store import newest_block_of
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.errors import BadConfiguration, P2PLedgerError
from p2pledger.primitives.text.dates import time_text

_MIN_AHEAD_MS: Final = 1_000
"""How far a block's time may be ahead of the machine's clock before the cluster's clocks are moved forward."""


def refuse_conflict(
    directory: Path,
    there: Consortium,
    *,
    validators: int | Sequence[str] | None,
    members: Sequence[MemberPlan],
    profile: str,
    engine: str,
    rules: int | None,
    seed: int | None,
    overrides: Mapping[str, int] | None = None,
    start_ms: int | None = None,
) -> None:
    """Raise BadConfiguration if the requested settings differ from those of the existing cluster."""
    genesis = there.genesis

    def conflict(what: str, *, why: str = "") -> BadConfiguration:
        hint = "Leave the option out, or choose a new directory"
        return BadConfiguration(what, where=str(directory), why=why, hint=hint, code="conflicting_options")

    if validators is not None:
        has_market = genesis.application is None or BANK in {member.name for member in genesis.members}
        names = validator_names(validators, has_market=has_market) if isinstance(validators, int) else tuple(validators)
        if set(names) != set(there.validators):
            raise conflict(f"the cluster has the validators {', '.join(there.validators)}, not {', '.join(names)}")
    known = {member.name for member in genesis.members}
    if missing := [plan.name for plan in members if plan.name not in known]:
        raise conflict(
            f"the cluster has no member {missing[0]}", why="members are listed in the genesis, which never changes"
        )
    roles = {member.name: set(member.roles) for member in genesis.members}
    kept = {(register.code, register.depository) for register in genesis.registers}
    for plan in members:
        if lacking := sorted(set(plan.roles) - roles[plan.name]):
            raise conflict(f"the cluster's {plan.name} was not founded with the role {lacking[0]}")
        if plan.register and (plan.register, plan.name) not in kept:
            raise conflict(f"the cluster's {plan.name} was not founded with the register {plan.register}")
    for what, wanted, has in (
        ("profile", profile, genesis.profile),
        ("engine", engine, genesis.engine),
        ("first rules version", rules, genesis.rules),
    ):
        if wanted not in ("", None, has):
            raise conflict(f"the cluster has {what} {has}, not {wanted}")
    if seed is not None and seed != there.seed:
        raise conflict(f"the cluster was not made from seed {seed}")
    if start_ms is not None and start_ms != genesis.time_ms:
        why = "to move its clocks forward: p2pledger cluster advance"
        raise conflict(f"the cluster was not founded with the start time {time_text(start_ms)}", why=why)
    overrides = overrides or {}
    genesis.parameters.with_overrides(overrides)
    for name, value in overrides.items():
        if (founded := getattr(genesis.parameters, name)) != value:
            why = f"only a vote changes a parameter: p2pledger network proposal make --set {name}={value}"
            raise conflict(f"the cluster was founded with {name} {founded}, not {value}", why=why)


def ledger_ahead_ms(stores: Iterable[Path], at_least_ms: int = 0) -> int:
    """Return how many ms the newest stored block is ahead of the machine's clock, but at least ``at_least_ms``.

    Blocks are ahead if a scenario or a command has advanced the clocks. The stores must be closed. An unreadable one is
    ignored here, and its node reports the error when it starts.
    """
    newest_ms = 0
    # A block that was only notarised at the stop counts too: every later block must come after its time.
    for store, is_final in product(stores, (True, False)):
        try:
            data = newest_block_of(store, name="a cluster that starts", is_final=is_final)
        except P2PLedgerError:
            continue
        if data is not None:
            newest_ms = max(newest_ms, Block.decode(data).header.time_ms)
    ahead_ms = newest_ms - time.time_ns() // 1_000_000
    return ahead_ms if ahead_ms > at_least_ms + _MIN_AHEAD_MS else at_least_ms


def waits_for(name: str, genesis: Genesis, absent: Mapping[str, str], validators: Validators | None = None) -> str:
    """Return why a running node cannot become ready, or "" if it can.

    ``absent`` maps each unreachable validator to its state: killed, paused or cut off. ``validators`` is the set in
    force, by default the founders.
    """
    validators = validators or genesis.validator_set
    present = [seat for seat in validators.members if seat.name not in absent]
    # As a node judges it for itself: where work or stake decides, one other will do (readiness.py).
    needed = validators.quorum if genesis.engine in QUORUM_ENGINES else 1
    weight = sum(seat.weight for seat in present)
    if weight >= needed and (any(seat.name != name for seat in present) or not absent):
        return ""
    missing = ", ".join(f"{other} ({state})" for other, state in sorted(absent.items()))
    enough = f"{weight} of {needed} votes are there" if weight < needed else "it is alone"
    return f"{name} runs and waits for others, {enough}; missing: {missing}"
