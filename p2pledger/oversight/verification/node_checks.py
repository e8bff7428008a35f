"""The checks of ``node doctor`` on the nodes of a directory: stops, damage, snapshots, health, clocks and speed."""

from __future__ import annotations

import os
import socket
import time
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.client.access.directory import is_institution
from p2pledger.cluster.node_health import NO_ANSWER, healths_of, state_of
from p2pledger.engine.directory.config import (
    INDEX_FOLDER,
    KEY_FILE,
    LOG_FILE,
    SNAPSHOTS_FOLDER,
    load_config,
    load_genesis,
)
from p2pledger.engine.directory.contacts import CONTACTS_FILE, Contacts, host_and_port
from p2pledger.engine.rpc.health import HEALTHY_STATES, SIGNER_UNAVAILABLE, Health, PeerPerformance
from p2pledger.engine.server.integrity.scrubbing import REPAIR_HINT, SCRUB_FILE, Progress
from p2pledger.engine.server.observability.journal import last_message, logged_events
from p2pledger.engine.server.safety_stop import STOP_HINT, stop_in_force
from p2pledger.engine.storage.batch_files import find_lost_files
from p2pledger.engine.storage.database import CHAIN, Connection
from p2pledger.engine.storage.errors import DirectoryInUse, SnapshotFailed
from p2pledger.engine.storage.files import VOTES_FILE
from p2pledger.engine.storage.holds import Hold, holds_in
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.market.index.reader import IndexReader
from p2pledger.oversight.verification.headroom import node_folders
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.text.display import escape_invisible

_FAILING: Final = (NO_ANSWER, "connecting", "stalled")
_STORAGE_STOPS: Final = ("file_lost", "storage_failed", "damaged_store", "old_vote_log", "state_damaged")
_STORAGE_ADVICE: Final = "find the cause, and start the node again: see 'p2pledger docs storage'"
_CONTACTS_ADVICE: Final = "the node rebuilds the file at its next start"
_MAX_SHOWN: Final = 4
_KEPT: Final = ("damaged-*", f"{INDEX_FOLDER}/damaged-*")
_SNAPSHOT_ADVICE: Final = "check the disk; until a snapshot succeeds, restarts take longer and pruning cannot advance"
_REPAIRS_ADVICE: Final = f"check the disk; to reset the count, delete {SCRUB_FILE} while the node is stopped"
_KEPT_ADVICE: Final = "they may hold the last copy of something: 'p2pledger docs storage' says when they can go"
_RETIRED_ADVICE: Final = "stolen ones can forge a past for newcomers: 'p2pledger docs trust' says when to destroy them"
_STATES_ADVICE: Final = "'p2pledger docs monitoring' explains the states"
_SIGNER_ADVICE: Final = "; check the signer and its device: the node uses it again by itself"
_SEAT_ADVICE: Final = (
    "keep the node running until then, and start the node of any new key. If neither a vote nor your own "
    "'node recover' has caused this, somebody else has the member key"
)
_ADDRESS_ADVICE: Final = "forward that port to the node, or correct listen_port in config.json; peers cannot dial it"
_ADDRESS_TIMEOUT_S: Final = 2.0
_CLOCK_ADVICE: Final = "synchronise the clocks with NTP; a block with a wrong time cannot be taken back"
_SLOW_STAGES: Final = {
    "disk_sync": (50_000, "every vote waits for a sync: use a local SSD that nothing else keeps busy"),
    "signing": (50_000, "every vote waits for a signature: check the signer and the line to it"),
    "execution": (500_000, "check the processor's load; 'p2pledger docs capacity' explains the limits of a block"),
}
"""For each stage, the median in microseconds from which it is slow, and the advice."""
_MIN_SAMPLES: Final = 16
_NOTABLE_LAG_BLOCKS: Final = 64
_PEERS_ADVICE: Final = "'node doctor' there shows its disk, signer and execution; else check its line and processor"
_INDEX_ADVICE: Final = "history, reports and the explorer wait for it; if the lag does not shrink, read the node's log"
_NOTABLE_MS: Final = 500
_QUORUM_ADVICE: Final = "; if a quorum is lost for good, follow 'p2pledger docs disaster-recovery'"


def node_checks(directory: Path | None) -> list[dict[str, Any]]:
    """Return the ``node doctor`` checks of the nodes in a directory.

    The checks ``damage`` and ``health`` are included whenever their result is known, and most others only if they find
    a problem.
    """
    folders = [] if directory is None else node_folders(directory)
    if directory is None or not folders:
        return []
    checks = []
    if stops := [f"{folder.name}: {reason}" for folder in folders if (reason := stop_in_force(folder))]:
        checks.append(_check("safety stop", False, _joined(stops), STOP_HINT))
    if stops := [f"{folder.name}: {reason}" for folder in folders if (reason := _storage_stop(folder))]:
        checks.append(_check("storage stop", False, _joined(stops), _STORAGE_ADVICE))
    paths = [folder / CONTACTS_FILE for folder in folders if Contacts.load_if_intact(folder) is None]
    if unreadable := [f"{path} cannot be read" for path in paths if path.exists()]:
        checks.append(_check("contacts", True, _joined(unreadable), _CONTACTS_ADVICE, warning=True))
    progress = {folder.name: Progress.load(folder) for folder in folders}
    damage = [f"{name}: {one}" for name, scrubbed in progress.items() for one in scrubbed.findings]
    damage += [f"{folder.name}: {name} is missing or truncated" for folder in folders for name in _lost_files(folder)]
    if damage:
        checks.append(_check("damage", False, _joined(damage), REPAIR_HINT))
    elif repairs := [f"{name} has repaired {one.repaired:,}" for name, one in progress.items() if one.repaired]:
        checks.append(_check("damage", True, f"none left; {_joined(repairs)}", _REPAIRS_ADVICE, warning=True))
    elif passed_s := min(scrubbed.passed_s for scrubbed in progress.values()):
        hours = max(0.0, time.time() - passed_s) / 3_600
        checks.append(_check("damage", True, f"none; the last full check ended {hours:,.1f} hours ago"))
    if kept := [str(path) for folder in folders for pattern in _KEPT for path in sorted(folder.glob(pattern))]:
        checks.append(_check("damaged files", True, f"kept in {_joined(kept, ', ')}", _KEPT_ADVICE, warning=True))
    if keys := _retired_keys([directory / "keys", *folders]):
        checks.append(_check("retired keys", True, f"kept in {_joined(keys, ', ')}", _RETIRED_ADVICE, warning=True))
    if failures := [f"{folder.name}: {why}" for folder in folders if (why := _snapshot_failure(folder))]:
        checks.append(_check("snapshots", True, _joined(failures), _SNAPSHOT_ADVICE, warning=True))
    if idle := [hold for folder in folders for hold in _idle_holds(folder)]:
        found = [f"{hold.holder} is not running, and holds back pruning at height {hold.height:,}" for hold in idle]
        advice = f"start it again; to give it up, delete {_joined([str(hold.path) for hold in idle], ', ')}"
        checks.append(_check("exports", True, _joined(found), advice, warning=True))
    return checks + _health_check(directory, folders)


def _retired_keys(folders: list[Path]) -> list[str]:
    """Return the files of replaced node keys, without the links to them."""
    paths = {os.path.realpath(path) for folder in folders for path in folder.glob(f"retired-*/{KEY_FILE}")}
    return sorted(filter(os.path.exists, paths))


def _lost_files(folder: Path) -> list[str]:
    """Return the batch files that a node needs and lacks. Other checks report a store that cannot be read."""
    with suppress(P2PLedgerError, OSError):
        try:
            DirectoryLock(folder, "p2pledger node doctor", reading=True).release()
            is_running = False
        except DirectoryInUse:
            is_running = True
        # An ordinary reader would checkpoint a crashed node's write-ahead log, and hide its damage.
        with closing(Connection(folder, CHAIN, read_only=is_running, alone=not is_running)) as chain:
            return find_lost_files(chain)
    return []


def _storage_stop(folder: Path) -> str:
    """Return the storage error that ended the node's last run; empty if there is none."""
    stops = [stop for stop in logged_events(folder / LOG_FILE, "stopped") if stop[1].get("code") in _STORAGE_STOPS]
    if not stops:
        return ""
    stopped_s, line = stops[-1]
    for name in VOTES_FILE, f"{VOTES_FILE}-records":  # Every run writes them, but not every log level shows a start.
        with suppress(OSError):
            if (folder / name).stat().st_mtime > stopped_s + 0.001:  # The log rounds down to milliseconds.
                return ""
    return f"{line['code']}: {line.get('sentence', '')}"


def _snapshot_failure(folder: Path) -> str:
    """Return the reason why the node's last snapshot failed; empty if one was written since."""
    failures = logged_events(folder / LOG_FILE, SnapshotFailed.code)
    if not failures:
        return ""
    failed_s, line = failures[-1]
    for path in (folder / SNAPSHOTS_FOLDER).glob("*.snapshot"):
        with suppress(OSError):
            if path.stat().st_mtime > failed_s:
                return ""
    return str(line.get("sentence", SnapshotFailed.code))


def _idle_holds(folder: Path) -> list[Hold]:
    """Return the retention holds that block a node's pruning although their exports are not running."""
    idle = []
    with suppress(P2PLedgerError):
        config = load_config(folder)
        for hold in holds_in(folder) if config.keep_blocks or config.index_keep_days else ():
            with suppress(DirectoryInUse):
                DirectoryLock(hold.path.parent, "p2pledger node doctor", reading=True).release()
                idle.append(hold)
    return idle


def _health_check(directory: Path, folders: list[Path]) -> list[dict[str, Any]]:
    try:
        healths = trio.run(healths_of, directory)
    except P2PLedgerError as error:
        if error.code == "not_joined":
            return []
        return [_check("health", True, f"unknown: {error.what}", error.hint, warning=True)]
    answered = {name: health for name, health in healths.items() if health is not None}
    states = {name: state_of(health) for name, health in healths.items()}
    return (
        _state_check(directory, folders, states)
        + _seat_check(answered)
        + (_address_check(folders[0]) if answered and is_institution(directory) else [])
        + _skew_check(answered)
        + _release_check(answered)
        + _latency_checks(answered)
        + _peer_check(answered)
        + _index_check(folders, answered)
    )


def _seat_check(healths: dict[str, Health]) -> list[dict[str, Any]]:
    notices = [f"{name}: {health.seat_notice}" for name, health in healths.items() if health.seat_notice]
    return [_check("seat", True, _joined(notices), _SEAT_ADVICE, warning=True)] if notices else []


def _address_check(folder: Path) -> list[dict[str, Any]]:
    """Warn if a running node announces another port than it listens on, and nothing answers there."""
    config = load_config(folder)
    if not config.address or (announced := host_and_port(config.address))[1] == config.listen_port:
        return []
    try:
        socket.create_connection(announced, _ADDRESS_TIMEOUT_S).close()
    except OSError:
        found = f"it listens on port {config.listen_port}, and {config.address} does not answer from this machine"
        return [_check("address", True, found, _ADDRESS_ADVICE, warning=True)]
    return []


def _index_check(folders: list[Path], healths: dict[str, Health]) -> list[dict[str, Any]]:
    """Return the lag of each running node's index. It warns of an index that is unreadable or far behind."""
    found, warns = [], False
    for folder in folders:
        if folder.name not in healths or not load_config(folder).index:
            continue
        try:
            with closing(IndexReader(folder / INDEX_FOLDER, load_genesis(folder).network_id)) as index:
                lag = max(0, healths[folder.name].height - index.height)
            found.append(f"{folder.name}: {lag:,} blocks behind")
            warns |= lag >= _NOTABLE_LAG_BLOCKS
        except P2PLedgerError as error:
            found.append(f"{folder.name}: {error.what}")
            warns = True
    return [_check("index", True, _joined(found), _INDEX_ADVICE * warns, warning=warns)] if found else []


def _latency_checks(healths: dict[str, Health]) -> list[dict[str, Any]]:
    """Return one check for each stage that was timed recently, with the figures of the slowest node."""
    checks, timed = [], [(name, each) for name, health in healths.items() for each in health.latencies]
    slowest = {each.stage: (name, each) for name, each in sorted(timed, key=lambda pair: pair[1].median_us)}
    for stage, (name, each) in sorted(slowest.items()):
        limit_us, advice = _SLOW_STAGES.get(stage, (0, ""))
        is_slow = 0 < limit_us <= each.median_us and each.samples >= _MIN_SAMPLES
        found = f"median {each.median_us / 1_000:,.2f} ms, p99 {each.p99_us / 1_000:,.2f} ms at {name}"
        checks.append(_check(f"{stage.replace('_', ' ')} time", True, found, advice * is_slow, warning=is_slow))
    return checks


def _peer_check(healths: dict[str, Health]) -> list[dict[str, Any]]:
    """Return the worst report on each peer, the slowest first. It warns of a skipped or lagging validator."""

    def severity(peer: PeerPerformance) -> tuple[bool, int]:
        is_slow = bool(peer.skipped_as) or (peer.lag_blocks or 0) >= _NOTABLE_LAG_BLOCKS
        return is_slow, -1 if peer.round_trip_us is None else peer.round_trip_us

    reports = [peer for health in healths.values() if len(health.performance) > 1 for peer in health.performance]
    found: dict[str, str] = {}
    for peer in sorted(reports, key=severity, reverse=True):
        facts = (
            peer.skipped_as and f"skipped as {peer.skipped_as.replace('_', ' ')}",
            "" if peer.round_trip_us is None else f"round trip {peer.round_trip_us // 1_000:,} ms",
            f"{peer.lag_blocks:,} blocks behind" if peer.lag_blocks else "",
            f"{peer.missed_turns:,} missed turns" if peer.missed_turns else "",
        )
        if any(facts):
            found.setdefault(peer.key, f"{peer.name}: {', '.join(filter(None, facts))}")
    warns = any(severity(peer)[0] for peer in reports)
    return [_check("peers", True, _joined(list(found.values())), _PEERS_ADVICE * warns, warning=warns)] if found else []


def _skew_check(healths: dict[str, Health]) -> list[dict[str, Any]]:
    """Return the clock checks: a failure for a skewed node of this directory, and a warning for a skewed peer."""
    found = []
    for name, health in healths.items():
        if abs(skew_ms := health.clock_skew_ms or 0) >= _NOTABLE_MS:
            found.append(f"{name} is {_offset(skew_ms)} its peers")
        else:
            peers = [(peer.name, peer.clock_offset_ms or 0) for peer in health.connected if peer.name not in healths]
            found += [f"{peer} is {_offset(ms)} {name}" for peer, ms in peers if abs(ms) >= _NOTABLE_MS]
        if health.clock_problem and health.ledger_ahead_ms >= _NOTABLE_MS:
            found.append(f"the ledger is {_offset(health.ledger_ahead_ms)} {name}")
    is_ok = not any(health.clock_problem for health in healths.values())
    if found or not is_ok:
        return [_check("clock skew", is_ok, _joined(found), _CLOCK_ADVICE, warning=is_ok)]
    skews = [abs(health.clock_skew_ms) for health in healths.values() if health.clock_skew_ms is not None]
    return [_check("clock skew", True, f"{max(skews)} ms against the peers")] if skews else []


def _offset(offset_ms: int) -> str:
    return f"{abs(offset_ms) / 1_000:,.1f} s {'ahead of' if offset_ms > 0 else 'behind'}"


def _release_check(healths: dict[str, Health]) -> list[dict[str, Any]]:
    known = {peer.name: (peer.rules, peer.release) for health in healths.values() for peer in health.connected}
    known |= {name: (health.rules, health.release) for name, health in healths.items()}
    found = [
        f"{release} (rules up to {rules}): {_joined(sorted(x for x in known if known[x] == (rules, release)), ', ')}"
        for rules, release in sorted(set(known.values()))
    ]
    is_mixed = len({rules for rules, _ in known.values()}) > 1
    advice = "upgrade every node before you activate newer rules" * is_mixed
    return [_check("releases", True, _joined(found), advice, warning=is_mixed)] if known else []


def _state_check(directory: Path, folders: list[Path], states: dict[str, tuple[str, str]]) -> list[dict[str, Any]]:
    if not states and is_institution(directory) and (last := last_message(folders[0] / LOG_FILE)):
        found = f"{folders[0].name} does not listen; its last logged event is '{last}'"
        return [_check("health", True, found, "unless it is still starting: p2pledger node run", warning=True)]
    unwell = {
        name: reported
        for name, reported in states.items()
        if reported[0] not in HEALTHY_STATES or SIGNER_UNAVAILABLE in reported[1]
    }
    if not unwell:
        return [_check("health", True, f"healthy: {_joined(list(states), ', ')}")] if states else []
    found = _joined([f"{name} {state}: {sentence}" for name, (state, sentence) in unwell.items()])
    is_ok = all(state not in _FAILING for state, _ in unwell.values())
    advice = _STATES_ADVICE + _QUORUM_ADVICE * any(state == "connecting" for state, _ in unwell.values())
    advice += _SIGNER_ADVICE * any(SIGNER_UNAVAILABLE in sentence for _, sentence in unwell.values())
    return [_check("health", is_ok, found, advice, warning=is_ok)]


def _joined(parts: list[str], separator: str = " | ") -> str:
    more = [f"and {len(parts) - _MAX_SHOWN} more"] if len(parts) > _MAX_SHOWN else []
    return separator.join(parts[:_MAX_SHOWN] + more)


def _check(name: str, ok: bool, found: str, advice: str = "", *, warning: bool = False) -> dict[str, Any]:
    return {"name": name, "ok": ok, "warning": warning, "found": escape_invisible(found), "advice": advice}
