"""The real-storage part of a run: the nodes' directories and settings, their faults, and the final audit.

Damage stays recoverable: some honest archive keeps a good copy of each block.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import fields
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from types import ModuleType, SimpleNamespace
from typing import Final

import msgpack

from p2pledger.engine.directory.config import PeerAddress, ServerConfig, write_node_directory
from p2pledger.engine.network.peer import Peer
from p2pledger.engine.rpc.queries import NodeQueries
from p2pledger.engine.server.integrity import scrubbing, startup_repair
from p2pledger.engine.server.state_store import CHECKPOINT_FILE
from p2pledger.engine.server.store import checkpoints
from p2pledger.engine.storage import batch_files, database, pruning, record_log, writer
from p2pledger.engine.storage.store import verify_directory
from p2pledger.lab.sim import runtime
from p2pledger.lab.sim.evidence import StoreAudit
from p2pledger.lab.sim.machine import Machine
from p2pledger.lab.sim.node_client import Connector
from p2pledger.lab.sim.random_streams import stream
from p2pledger.lab.sim.scenario import Fault, Scenario
from p2pledger.lab.sim.storage_faults import CUT_PATHS, LOSES_CHAIN
from p2pledger.lab.sim.stored_machine import StoredMachine
from p2pledger.lab.sim.stored_rows import damage_pages, damage_row, read_store
from p2pledger.lab.sim.system_calls import intercepted
from p2pledger.lab.sim.volume import Volume
from p2pledger.lab.sim.world import World

_SETTINGS: Final = (
    (record_log, "LOG_BYTES", (32_768, 131_072)),
    (record_log, "MAX_GROUP_BYTES", (2_048, 131_072, 131_072)),
    (database, "CHECKPOINT_PAGES", (8, 64)),
    (pruning, "_SLICE_BLOCKS", (2, 64)),
    (scrubbing, "FIRST_PASS_DELAY_S", (0.2, 1.0, 30.0)),
    (checkpoints, "state_cache_bytes", (lambda _: 0, lambda _: 20_000, lambda _: 200_000)),
)
"""The storage constants to vary, as (module, name, possible values). Each run draws one value for each.

Small values make the record log wrap around and fill up, and the database checkpoint, within seconds.
"""
_FILE_SETTINGS: Final[tuple[tuple[ModuleType, str, tuple[int, ...]], ...]] = (
    (writer, "MIN_TRANSFER_FILE_BYTES", (1, 1, 2_048, 65_536)),
    (writer, "MIN_APPEND_FILE_BYTES", (1, 1_024, 262_144)),
    (batch_files, "FILE_BYTES", (8_192, 65_536)),
)
"""The same for the batch files, which a simulated load would otherwise never need."""
_SCRUB_US: Final = 150_000_000
"""Time for the last scrub pass to begin, and for a failed repair to be tried again."""
_POLL_S: Final = 30.0
"""The seconds between a scrubber's checks for damage reports from other processes.

It is long, because the simulation has no such reports and idle hours must be cheap.
"""
_START_US: Final = 5_000_000


class RealStorage:
    """Replaces a simulation's honest machines, before it starts, with machines that use real files.

    They can run only inside ``mounted``.
    """

    def __init__(self, world: World, scenario: Scenario) -> None:
        self._world, self._chance = world, stream(scenario.seed, "real storage")
        self._file_chance = stream(scenario.seed, "batch files")
        self._healed_us, self._faulty = scenario.healed_us, scenario.faulty
        self._folder = TemporaryDirectory(prefix="p2pledger-sim-")
        honest = [machine for machine in world.machines.values() if machine.is_honest]
        at_risk = {*scenario.faulty, *(fault.places[0] for fault in scenario.faults if fault.kind in LOSES_CHAIN)}
        safe = [machine.name for machine in honest if machine.name not in at_risk]
        self._archives = self._chance.sample(safe, min(len(safe), self._chance.choice((1, 2, 2, 3))))
        self._damaged: defaultdict[int, set[str]] = defaultdict(set)
        """For each block height, the names of the nodes whose stored data for it has been damaged."""
        self._machines = {machine.name: self._stored(machine, scenario) for machine in honest}
        world.machines.update(self._machines)

    def _stored(self, machine: Machine, scenario: Scenario) -> StoredMachine:
        chance, name, is_archive = self._chance, machine.name, machine.name in self._archives
        others = (other for other in self._world.machines.values() if other.name == other.alias != name)
        config = ServerConfig(
            Path(self._folder.name).resolve() / name,
            name,
            peers=tuple(PeerAddress(other.keypair.public_key.hex(), other.name, 1) for other in others),
            snapshot_every=chance.choice((3, 7, 20)) * (8 if scenario.business else 1),
            from_snapshot=not is_archive and scenario.validators > 1 and chance.randrange(4) > 0,
            keep_blocks=0 if is_archive and scenario.validators > 1 else chance.choice((0, 2, 8, 8)),
        )
        values = {each.name: getattr(machine, each.name) for each in fields(machine) if each.init}
        del values["disk"]
        volume = Volume(config.directory, stream(scenario.seed, "volume", name))
        return StoredMachine(**values, config=config, volume=volume, healed_us=scenario.healed_us)

    @contextmanager
    def mounted(self) -> Iterator[None]:
        """Run the server's code on simulated time and disks during the ``with`` block, then delete the nodes' files."""
        import_module("p2pledger.engine.server.store.state_sync")  # The server loads it on demand.
        machines = self._machines.values()
        with ExitStack() as stack:
            stack.enter_context(self._folder)
            stack.enter_context(intercepted([machine.volume for machine in machines]))
            connector = Connector(self._world)
            stack.enter_context(runtime.installed(self._world, runtime.StandIn(NodeQueries, connector)))
            stack.enter_context(runtime.replaced(startup_repair, "serve_from_store", connector.serve_stored))
            seeded = SimpleNamespace(**vars(os) | {"urandom": self._chance.randbytes})  # The id of a record log.
            stack.enter_context(runtime.replaced(record_log, "os", seeded))
            for module, name, values in _SETTINGS:
                stack.enter_context(runtime.replaced(module, name, self._chance.choice(values)))
            tokens = SimpleNamespace(**vars(os) | {"urandom": self._file_chance.randbytes})
            stack.enter_context(runtime.replaced(batch_files, "os", tokens))
            for module, name, sizes in _FILE_SETTINGS:
                stack.enter_context(runtime.replaced(module, name, self._file_chance.choice(sizes)))
            # A scrub pass that ends before the faults do is followed by one after them.
            early_passes = stack.enter_context(ExitStack())
            early_passes.enter_context(runtime.replaced(scrubbing, "_BETWEEN_PASSES_S", self._healed_us / 1e6))
            self._world.at(self._healed_us + _START_US, early_passes.close)
            stack.enter_context(runtime.replaced(scrubbing, "_POLL_INTERVAL_S", _POLL_S))
            for machine in machines:
                stack.callback(machine.volume.close)
                stack.callback(machine.stop)
                write_node_directory(machine.config, self._world.genesis, machine.keypair, never_voted=True)
            yield

    # Faults

    def plan(self, fault: Fault) -> None:
        machine = self._machines[fault.places[0]]
        self._world.at(fault.begin_us, lambda: self._begin(fault, machine))
        self._world.at(fault.end_us, lambda: self._end(fault, machine))

    def _begin(self, fault: Fault, machine: StoredMachine) -> None:
        world, volume, has_struck = self._world, machine.volume, machine.is_up
        world.trace.record(world.now_us, "world", fault.kind, fault.amount, machine.name.encode())
        if fault.kind in (*LOSES_CHAIN, "clock jump") and self._is_decisive(machine):
            return
        if fault.kind in LOSES_CHAIN:
            if not all(self._has_other_copy(height + 1, machine.name) for height in range(machine.disk.final_height)):
                return
        match fault.kind:
            case "clock jump":
                machine.set_clock_error(fault.amount)
            case "power cut":
                volume.cut_at_sync(CUT_PATHS[fault.amount], self._chance.randrange(4))
                return  # The machine counts it.
            case "restart":
                machine.stop()
            case "new chain":
                machine.stop()
                machine.remove_chain()
            case "full disk":
                volume.is_full, volume.has_no_room_for_snapshots = not fault.amount, True
            case "lying disk":
                volume.lies, machine.is_honest, world.evidence.has_byzantine_nodes = True, False, True
                world.evidence.honest.pop(machine.keypair.public_key, None)  # The same disk may lie twice.
            case "damaged row" | "damaged snapshot" | "damaged state" | "damaged page" | "damaged vote":
                what = fault.kind.removeprefix("damaged ")
                has_struck = has_struck and "page" not in machine.damaged and self._damage(machine, what)
                if has_struck:
                    machine.damaged.add(what)
                    if fault.amount or what == "vote":
                        machine.crash()
                        if what == "snapshot" and self._damage(machine, CHECKPOINT_FILE):  # Forces a rebuild.
                            machine.damaged.add("state")
        if has_struck:
            world.evidence.reached[f"fault: {fault.kind}"] += 1

    def _end(self, fault: Fault, machine: StoredMachine) -> None:
        if fault.kind == "clock jump":
            machine.set_clock_error(0)
            return
        if fault.kind == "full disk":
            machine.volume.is_full = machine.volume.has_no_room_for_snapshots = False
        elif fault.kind == "lying disk":
            machine.crash()
            machine.volume.lies = False
        elif fault.kind == "power cut":
            machine.volume.disarm()
        (machine.start if self._chance.randrange(3) else machine.start_into_power_cut)()

    def _damage(self, machine: StoredMachine, what: str) -> bool:
        chance, volume = self._chance, machine.volume
        if what == "page":
            damage_pages(volume, chance)
            return True
        if pattern := {"state": "state/*", CHECKPOINT_FILE: f"state/{CHECKPOINT_FILE}"}.get(what):
            paths = [path for path in sorted(volume.directory.glob(pattern)) if path.stat().st_size]
            for path in chance.choices(paths, k=chance.choice((1, 8))) if paths else ():
                volume.flip(path, chance.randrange(path.stat().st_size), chance.randrange(8))
            return bool(paths)
        stored = read_store(volume)
        if what == "vote":
            return bool(stored.votes) and damage_row(
                volume, "votes.db", "votes", "data", chance.choice(stored.votes[-8:]), chance
            )
        if what == "snapshot":
            if not stored.snapshots or len(self._machines) == 1:
                return False
            path = volume.directory / "snapshots" / f"{chance.choice(list(stored.snapshots)):020d}.snapshot"
            volume.flip(path, chance.randrange(path.stat().st_size), chance.randrange(8))
            return True
        heights = [height for height in stored.finals if self._has_other_copy(height, machine.name)]
        heights = [height for height in heights if machine.name not in self._damaged[height]]
        results = []
        for height in chance.sample(heights, min(len(heights), 1 + chance.randrange(3))):
            self._damaged[height].add(machine.name)
            block = stored.finals[height]
            rows = [("blocks", "id", block), ("receipts", "height", height), ("certificates", "block", block)]
            rows += [("batches", "digest", one) for one in msgpack.unpackb(self._world.evidence.blocks[block])[1]]
            results.append(damage_row(volume, "chain.db", *chance.choice(rows), chance))
        return any(results)

    def _is_decisive(self, machine: StoredMachine) -> bool:
        """Return whether this machine and the faulty validators together may form a quorum.

        If so, a block can become final without any other honest node checking or storing it.
        """
        if not isinstance(machine.peer, Peer):
            return True
        seats = machine.peer.node.validators
        keys = [self._world.machines[name].keypair.public_key for name in (machine.name, *self._faulty)]
        return sum(seat.weight for seat in seats.members if seat.key in keys) >= seats.quorum

    def _has_other_copy(self, height: int, name: str) -> bool:
        damaged = self._damaged[height]
        others = (self._machines[other] for other in self._archives if other != name and other not in damaged)
        return any(other.disk.final_height >= height for other in others)

    # The end

    def audit(self, advance_to: Callable[[int], object]) -> None:
        """After the last scrub pass, stop every node and read its files. Then each must start from them once more."""
        world = self._world
        machines = [machine for machine in self._machines.values() if machine.is_honest and not machine.has_halted]
        for machine in machines:
            machine.volume.disarm()
            if "page" in machine.damaged:  # Only a start checks the pages that no read meets.
                machine.stop()
                machine.start()
        advance_to(world.now_us + _SCRUB_US)
        for machine in machines:
            machine.stop()
            findings = tuple(map(str, verify_directory(machine.config.directory, name="simulator")))
            audit = StoreAudit(machine.name, read_store(machine.volume), machine.config.keep_blocks, findings)
            world.evidence.audits.append(audit)
            for data in () if findings else audit.found.certificates:  # Repairs may have fetched other ones.
                world.evidence.certificates.setdefault(data, machine.name)
        for machine in machines:
            machine.start()
        advance_to(world.now_us + _START_US)
        stuck = (machine for machine in machines if machine.is_running and not machine.is_up)
        world.evidence.breaches += [("storage", machine.name, "it does not start from its files") for machine in stuck]
        for machine in machines:  # Stopping may make another block final, which the checkers must know.
            machine.stop()
