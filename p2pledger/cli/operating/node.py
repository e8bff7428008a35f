"""p2pledger node: set up and run the node of one institution (docs/operating/running-a-network.md)."""

from __future__ import annotations

import errno
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.operating.genesis import assemble_network, write_new
from p2pledger.cli.operating.keys import ModuleOption, TokenOption, token_of
from p2pledger.cli.options import DEFAULT_DIRECTORY, ApplicationsOption, InstitutionOption, JsonOption, MetricsOption
from p2pledger.cli.output import command, echo, emit, listing, root_cause
from p2pledger.cli.shared.risks import warn

if TYPE_CHECKING:
    from p2pledger.client.access.cards import InstitutionCard
    from p2pledger.client.access.institution import Institution
    from p2pledger.cluster.status import PeerLine
    from p2pledger.engine.rpc.health import Health


app = typer.Typer(help="Run the node of one institution.", no_args_is_help=True)

AddressOption = Annotated[
    str, typer.Option("--address", metavar="HOST:PORT", help="The address at which other nodes reach this validator.")
]
ListenOption = Annotated[
    str, typer.Option("--listen", metavar="HOST:PORT", help="The address to listen on; by default --address.")
]
EncryptOption = Annotated[bool, typer.Option("--encrypt", help="Encrypt the new keys with passphrases.")]
MemberKeyOption = Annotated[
    Path | None, typer.Option("--member-key", metavar="FILE", help="An existing key file to use as the member key.")
]


@app.command()
@command
def init(
    name: Annotated[str, typer.Argument(help="The institution's name, used for both its member and its node.")],
    address: AddressOption = "",
    listen: ListenOption = "",
    kind: Annotated[
        str, typer.Option("--kind", help="validator, regulator, reader (read-only node) or client (no node).")
    ] = "validator",
    roles: Annotated[
        list[str] | None, typer.Option("--role", help="A role of the member, such as bank; may be repeated.")
    ] = None,
    registers: Annotated[
        list[str] | None,
        typer.Option("--register", metavar="CODE", help="A register that the member keeps; may be repeated."),
    ] = None,
    region: Annotated[str, typer.Option("--region", help="The region in which the node runs.")] = "",
    metrics: MetricsOption = "",
    index: Annotated[
        bool | None,
        typer.Option(
            "--index/--no-index",
            help="Keep a history index, for statements, reports and the explorer. On unless it joins with --keep.",
        ),
    ] = None,
    member_key: MemberKeyOption = None,
    encrypt: EncryptOption = False,
    directory: InstitutionOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
    module: ModuleOption = "",
    token: TokenOption = "",
    member_token: Annotated[
        str, typer.Option("--member-token", metavar="LABEL", help="Another token of the module, for the member key.")
    ] = "",
) -> None:
    """Create an institution's keys and its public card. The card describes the institution to the other members.

    \b
    Example: p2pledger node init Alpha --role bank --address ledger.alpha.example:7400 -d alpha
    """
    from p2pledger.client.access.cards import InstitutionCard
    from p2pledger.client.access.directory import CARD_FILE
    from p2pledger.client.access.institution import Institution
    from p2pledger.primitives.errors import InvalidInput

    card = InstitutionCard(
        name, kind, tuple(roles or ()), address=address, region=region, registers=tuple(registers or ())
    )
    place = token_of(module, token, {"--encrypt": encrypt}) if token or not member_token else None
    if (encrypt or place) and member_key and not card.has_node:
        what = f"{'--token' if place else '--encrypt'} would protect no key: --member-key is copied as it is"
        raise InvalidInput(what, hint="Protect that file first, with 'p2pledger keys encrypt'", code="usage")
    excluded: dict[str, object] = {"--encrypt": encrypt, "--member-key": member_key}
    made = Institution.make(
        directory,
        card,
        listen=listen,
        member_key=member_key,
        encrypt=encrypt,
        token=place,
        member_token=token_of(module, member_token, excluded) if member_token else None,
        metrics=metrics,
        index=index,
    )
    _warn_without_node(card, {"--address": address, "--listen": listen, "--metrics": metrics, "--index": index})
    _show("init", made, as_json, card=str(directory / CARD_FILE))
    echo("next: to found a network, send the card to whoever drafts the genesis; to join one, 'p2pledger node join'")


@app.command()
@command
def join(
    file: Annotated[Path, typer.Argument(help="The network file, an invitation, or the founding file.")],
    signatures: Annotated[
        list[Path] | None, typer.Argument(help="After a founding file, the signature files of all founders.")
    ] = None,
    name: Annotated[
        str, typer.Option("--name", help="First create a client with this name and its key, such as a clerk.")
    ] = "",
    genesis_hash: Annotated[
        str,
        typer.Option("--genesis-hash", metavar="HEX", help="Refuse a network file whose genesis has a different hash."),
    ] = "",
    from_snapshot: Annotated[
        bool, typer.Option("--from-snapshot", help="Start from a certified snapshot, not from the genesis.")
    ] = False,
    keep: Annotated[
        int | None,
        typer.Option(
            "--keep", min=0, metavar="BLOCKS", help="Keep this many blocks, and prune older ones; 0 keeps all."
        ),
    ] = None,
    directory: InstitutionOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
    trusted_block: Annotated[
        str,
        typer.Option(
            "--trusted-block", metavar="HEIGHT:HASH", help="Refuse a network file that does not pin this block."
        ),
    ] = "",
) -> None:
    """Install a network's genesis and addresses. For a new member, also write the proposal that admits it.

    With an invitation, also accept the registration that it offers.

    \b
    Examples: p2pledger node join network.json -d alpha
              p2pledger node join founding.toml *.signature -d alpha
              p2pledger node join Carla.invitation -d carla
    """
    from p2pledger.cli.operating.invited import accept, load_or_make_client
    from p2pledger.cli.proofs.verify import known_hash
    from p2pledger.client.access.directory import CARD_FILE
    from p2pledger.client.access.institution import Institution
    from p2pledger.client.access.invitations import Invitation
    from p2pledger.client.access.network_file import NetworkFile
    from p2pledger.cluster.admitting import write_admission
    from p2pledger.engine.directory.config import GENESIS_FILE, load_config
    from p2pledger.engine.directory.trusted_header import format_trusted_block, parse_trusted_block
    from p2pledger.engine.storage.tables import CHAIN_FILE
    from p2pledger.primitives.errors import InvalidInput

    is_founding = bool(signatures) or file.suffix == ".toml"
    network = assemble_network(file, signatures)[1] if is_founding else NetworkFile.load(file)
    invitation = None if is_founding else Invitation.load(file)
    found = network.genesis.hash
    if genesis_hash and known_hash(genesis_hash, directory) != found:
        raise InvalidInput(f"this file has the genesis {found.hex()}", where=str(file), code="wrong_network")
    if network.genesis.restarts and not genesis_hash and not (directory / GENESIS_FILE).exists():
        raise InvalidInput(
            "this file holds a restart of the network, which the founders' signatures do not cover",
            hint="Get the genesis hash from a member over a separate channel, and pass it as --genesis-hash",
            code="usage",
        )
    header = network.trusted_header
    pinned = header and format_trusted_block(header)
    if trusted_block and parse_trusted_block(trusted_block) != (header and (header.height, header.id)):
        hint = "Ask the member for a new file from 'p2pledger node invite', and for the block that it prints"
        raise InvalidInput(f"this file pins {pinned or 'no block'}", where=str(file), hint=hint, code="untrusted_chain")
    institution = load_or_make_client(directory, name, invitation)
    settings: dict[str, Any] = {"from_snapshot": True} if from_snapshot else {}
    if keep is not None:
        settings["keep_blocks"] = keep
    before = load_config(institution.node_folder) if institution.card.has_node else None
    institution.join(network, settings)
    _warn_without_node(institution.card, {"--from-snapshot": from_snapshot, "--keep": keep is not None})
    if before is not None:
        config = load_config(institution.node_folder)
        if before.index and not config.index:
            echo("a pruned node keeps no index by default; for one, set index and index_keep_days in its config.json")
        elif keep and config.index and not config.index_keep_days:
            warn("--keep does not limit the index: set index_keep_days in the node's config.json")
        if from_snapshot and (institution.node_folder / CHAIN_FILE).exists():
            warn(f"--from-snapshot has no effect while {CHAIN_FILE} holds blocks")
        if before.degree not in (0, network.degree):
            warn(f"degree is now {network.degree}, as in the network file, and no longer {before.degree}")
        for setting in ("address", "region"):
            if getattr(institution.card, setting) != (announced := getattr(before, setting)):
                warn(f"the {setting} in card.toml is not used: the node takes {announced!r} from config.json")
    institution = Institution.load(directory)
    proposal = None if invitation or name else write_admission(institution, echo=echo)
    card = institution.card
    named = [network.genesis.validator_set, *(restart.validators for restart in network.genesis.restarts)]
    for one in institution.contacts():
        if all(validators.signer_index(one.key) is None for validators in named):
            echo(f"only this file says that {one.name!r} at {one.address} is a validator; the genesis does not name it")
    own = {bytes.fromhex(card.member_key), *institution.retired_keys()}
    for founder in network.genesis.members:
        if founder.name == card.name and own.isdisjoint(dict(founder.policy.keys)):
            echo(f"warning: a founder with another key is called {card.name}; if that is not you, choose another name")
    _show(
        "join",
        institution,
        as_json,
        genesis_hash=found.hex(),
        trusted_block=pinned,
        proposal=proposal and str(proposal),
        **({"registration": accept(invitation, institution)} if invitation else {}),
    )
    if not genesis_hash:
        echo("compare the genesis hash with a member's, over a separate channel")
    if pinned and not trusted_block:
        echo("compare the trusted block with the inviting member's, over a separate channel")
    if name and not invitation:
        echo(f"next: send {directory / CARD_FILE} to your firm, or to whoever will invite you")
    _print_next_step(institution, proposal)


@app.command()
@command
def run(
    verify: Annotated[bool, typer.Option("--verify", help="First check all stored blocks, as 'verify' does.")] = False,
    directory: InstitutionOption = DEFAULT_DIRECTORY,
    metrics: MetricsOption = "",
    session_key: Annotated[
        bool, typer.Option("--session-key", help="Keep a session key, so that services can read without the node key.")
    ] = False,
    application: ApplicationsOption = None,
) -> None:
    """Run the node until Ctrl-C or SIGTERM. It reports its progress, and anything that it is waiting for."""
    from dataclasses import replace

    from p2pledger.client.access.directory import CONFIG_COPY_FILE
    from p2pledger.client.access.institution import Institution
    from p2pledger.engine.directory.applications import allow_applications, install_applications
    from p2pledger.engine.directory.config import load_config
    from p2pledger.engine.server.hosting.foreground import run_in_foreground
    from p2pledger.engine.storage.tables import CHAIN_FILE
    from p2pledger.oversight.verification.stores import DAMAGE_HINT, audit_store
    from p2pledger.primitives.errors import NodeStopped

    institution = Institution.load(directory)
    genesis, folder, card = institution.node_genesis(), institution.node_folder, institution.card
    if application and genesis.application:
        from p2pledger.engine.directory.applications import find_installed, read_applications
        from p2pledger.oversight.verification.replacements import require_same_history

        allow_applications(genesis, application)
        for code in read_applications(application):
            if code.replaces:
                require_same_history(directory, code)
            elif find_installed(folder, genesis.application.digest) and not find_installed(folder, code.digest):
                version = f"{code.name} {code.digest.hex()[:16]}"
                warn(f"{code.path} is a new version, {version}. It runs only where a vote has accepted it")
    install_applications(folder, genesis, application)
    if verify and (folder / CHAIN_FILE).exists():
        audit = audit_store(genesis, folder, node_key=bytes.fromhex(card.node_key), name=card.name)
        if audit.findings:
            why, hint = audit.findings[0], f"Start without --verify. {DAMAGE_HINT}"
            raise NodeStopped("the store is damaged", where=str(folder), why=why, hint=hint, code="damaged_store")
        echo(f"the store is sound up to height {audit.height:,}")
    config = load_config(folder)
    for sentence in config.unused_setting_warnings():
        warn(f"config.json: {sentence}")
    try:
        institution.copy_config()
    except OSError as error:
        warn(f"{directory / CONFIG_COPY_FILE} is out of date, and cannot be written: {error.strerror}")
    try:
        run_in_foreground(replace(config, metrics=metrics or config.metrics), echo, keeps_session_key=session_key)
    except BaseException as error:
        _advise_pruning(root_cause(error), institution)
        raise


def _advise_pruning(error: BaseException, institution: Institution) -> None:
    """If a full disk has stopped the node, raise that error with the remedy."""
    import shlex

    from p2pledger.engine.storage.errors import SnapshotFailed, StorageFailed
    from p2pledger.engine.storage.reserve import is_disk_short
    from p2pledger.primitives.errors import P2PLedgerError

    if isinstance(error, OSError) and error.errno == errno.ENOSPC:
        where, why = str(error.filename or ""), error.strerror or ""
        error = P2PLedgerError("a file or directory cannot be used", where=where, why=why, code="file_system")
    elif not (isinstance(error, StorageFailed | SnapshotFailed) and is_disk_short(institution.node_folder)):
        return
    words = shlex.join([institution.card.name, "--keep", "BLOCKS", "-d", str(institution.directory)])
    error.hint = (
        f"The disk is full, or nearly. Make room, or prune: p2pledger node storage prune {words} "
        "(see 'p2pledger docs storage')"
    )
    raise error from None


@app.command()
@command
def status(
    wait: Annotated[
        float, typer.Option("--wait", min=0, metavar="SECONDS", help="Wait up to this long for the node to be healthy.")
    ] = 0,
    compare: Annotated[
        bool, typer.Option("--compare/--no-compare", help="Whether to compare state roots with the other validators.")
    ] = True,
    directory: InstitutionOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Show the node's health. Exit code 1 unless it is voting or following, and its state root matches the others'."""
    from dataclasses import asdict
    from functools import partial

    import trio

    from p2pledger.client.access.institution import Institution
    from p2pledger.cluster.status import status_of

    healthy = trio.run(partial(_wait_healthy, Institution.load(directory), wait, compare=compare)) if wait else None
    institution = Institution.load(directory)
    health, peers = healthy or trio.run(partial(status_of, institution, compare=compare))
    is_ok = health.is_healthy and all(peer.root != "differs" for peer in peers)
    if as_json:
        about = {"name": institution.card.name, "ok": is_ok, **asdict(health)}
        emit("p2pledger.node.status/1", {**about, "peers": [asdict(peer) for peer in peers]})
    else:
        print(f"{institution.card.name} is {health.state.replace('_', ' ')}: {health.sentence}")
        print(f"height {health.height:,}, epoch {health.epoch:,}, state root {health.state_root}")
        skew = "" if health.clock_skew_ms is None else f", clock skew {health.clock_skew_ms / 1_000:+,.3f} s"
        print(f"release {health.release} (rules up to {health.rules}){skew}")
        releases = {peer.name: f"{peer.release} (rules up to {peer.rules})" for peer in health.connected}
        skipped = {peer.name: peer.skipped_as.replace("_", " ") for peer in health.performance if peer.skipped_as}
        if peers:
            shown = listing(
                peers,
                ("validator", lambda peer: peer.name),
                ("address", lambda peer: peer.address),
                ("region", lambda peer: peer.region),
                ("release", lambda peer: releases.get(peer.name, "")),
                (">height", lambda peer: "" if peer.height is None else f"{peer.height:,}"),
                ("state root", lambda peer: peer.trouble or peer.root),
                ("skipped as" if skipped else "+skipped as", lambda peer: skipped.get(peer.name, "")),
            )
            print(f"\n{shown}")
    if health.rules_notice:
        warn(health.rules_notice)
    if not is_ok:
        raise SystemExit(1)


async def _wait_healthy(
    institution: Institution, wait_s: float, *, compare: bool
) -> tuple[Health, list[PeerLine]] | None:
    """Return the first healthy status; None if there is none in time. A later one may differ on a busy network."""
    import trio

    from p2pledger.client.access.consortium import load_genesis
    from p2pledger.client.access.institution import Institution
    from p2pledger.cluster.status import status_of
    from p2pledger.engine.network.transport.opening import CannotConnect
    from p2pledger.engine.rpc.connection import ConnectionLost, NodeRefused, RequestFailed
    from p2pledger.primitives.errors import BadConfiguration

    load_genesis(institution.directory)  # Without a network there is nothing to wait for.
    last = ""
    with trio.move_on_after(wait_s):
        while True:
            try:
                # 'node recover' may be replacing the card and the node's files.
                current = Institution.load(institution.directory)
                health, peers = await status_of(current, compare=False)
                if health.is_healthy and compare:
                    health, peers = await status_of(current, compare=True)
                if health.is_healthy:
                    return health, peers
                sentence = f"{health.state}: {health.sentence}"
            except (BadConfiguration, CannotConnect, ConnectionLost, NodeRefused) as error:
                sentence = ": ".join(filter(None, (error.what, error.why)))
            except RequestFailed as error:  # A node that repairs its store at its start refuses the query.
                sentence = error.what
            if sentence != last:
                echo(last := sentence)
            await trio.sleep(0.25)
    return None


@app.command()
@command
def invite(
    file: Annotated[Path, typer.Argument(help="The network file to write; it must not exist.")],
    directory: InstitutionOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Write a network file with the current validators. It grants no membership. This also works on a cluster."""
    import trio

    from p2pledger.cluster.status import invitation
    from p2pledger.engine.directory.trusted_header import format_trusted_block
    from p2pledger.primitives.errors import P2PLedgerError

    network = trio.run(invitation, directory)
    if not network.trusted_header and network.height and network.genesis.engine == "simplex":
        why = "the node cannot prove its newest block yet, and without one retired validators could forge a history"
        raise P2PLedgerError("no file was written", why=why, hint="Try again in a moment", code="node_behind")
    write_new(file, network.encode())
    names, genesis_hash = sorted(one.name for one in network.nodes), network.genesis.hash.hex()
    pinned = network.trusted_header and format_trusted_block(network.trusted_header)
    if as_json:
        values = {"file": str(file), "genesis_hash": genesis_hash, "height": network.height, "nodes": names}
        emit("p2pledger.node.invite/1", {**values, "trusted_block": pinned})
    else:
        print(f"genesis hash  {genesis_hash}\nheight        {network.height:,}\nvalidators    {', '.join(names)}")
        if pinned:
            print(f"trusted block {pinned}")


@app.command()
@command
def backup(
    file: Annotated[Path, typer.Argument(help="The file to write; it must not exist.")],
    directory: InstitutionOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Write a backup, even of a running node. It contains no key and no vote log.

    \b
    Example: p2pledger node backup alpha.backup -d alpha
    """
    from p2pledger.client.access.institution import Institution
    from p2pledger.cluster.backups import back_up
    from p2pledger.engine.server.integrity.scrubbing import Progress

    institution = Institution.load(directory)
    height = back_up(institution, file)
    if as_json:
        emit("p2pledger.node.backup/1", {"file": str(file), "height": height, "bytes": file.stat().st_size})
    else:
        print(f"{file}: height {height:,}, {file.stat().st_size:,} bytes")
    echo(f"next: test it with 'p2pledger node drill {file}'")
    if institution.card.is_member:
        echo(f"the member key, {institution.member_key_file}, is not in it (see 'p2pledger docs integrating/keys')")
    if findings := Progress.load(institution.node_folder).findings:
        echo(f"NOT COMPLETE: keep your older backups, since this one has the node's damage: {findings[0]}")
        raise SystemExit(1)


@app.command()
@command
def restore(
    file: Annotated[Path, typer.Argument(help="The file that 'node backup' wrote.")],
    address: AddressOption = "",
    listen: ListenOption = "",
    member_key: MemberKeyOption = None,
    encrypt: EncryptOption = False,
    directory: InstitutionOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
    module: ModuleOption = "",
    token: TokenOption = "",
) -> None:
    """Restore a backup into a new directory. The node gets a new key, which 'node recover' or a vote seats.

    If the command is interrupted, repeat it. To test a backup, use 'node drill' instead.

    \b
    Example: p2pledger node restore alpha.backup --member-key Alpha.json -d alpha
    """
    from p2pledger.client.access.keyfiles import KeyFile
    from p2pledger.cluster import backups

    place = token_of(module, token, {"--encrypt": encrypt})
    institution, height = backups.restore(
        file, directory, address=address, listen=listen, member_key=member_key, encrypt=encrypt, token=place
    )
    if institution.card.is_member and member_key is None:
        echo(
            f"the member key is not here: put it at {institution.member_key_file}, or replace it "
            f"(see 'p2pledger docs integrating/keys')"
        )
    if member_key is not None and KeyFile.load(member_key).keypair.public_key.hex() != institution.card.member_key:
        warn(
            f"{member_key} is not the member key that the backup names. Unless the key was rotated since, replace "
            f"{institution.member_key_file} with the right one"
        )
    _print_new_key("restore", institution, as_json, height=height)
    echo("If this was only a test, delete the directory. 'p2pledger node drill' tests a backup and leaves nothing")


@app.command()
@command
def rekey(
    yes: Annotated[bool, typer.Option("--yes", help="Confirm this irreversible step.")] = False,
    encrypt: EncryptOption = False,
    directory: InstitutionOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
    module: ModuleOption = "",
    token: TokenOption = "",
    node_key: Annotated[
        Path | None,
        typer.Option("--node-key", metavar="FILE", help="The key file of an external signer's key that never voted."),
    ] = None,
) -> None:
    """Give a stopped node a new key. 'node recover' or a vote seats it. The node keeps its blocks.

    By default the new key is protected like the old one: encrypted, or generated in the same token.
    """
    from p2pledger.client.access.institution import Institution
    from p2pledger.client.access.keyfiles import KeyFile
    from p2pledger.cluster import backups
    from p2pledger.primitives.errors import InvalidInput

    institution = Institution.load(directory)
    if not yes:
        raise InvalidInput(
            f"a new node key for {institution.card.name} cannot be undone",
            why="the other validators must form a quorum to seat it, or the network needs a restart (as with "
            "fewer than four of equal weight); under poa the seat is lost",
            hint="If you are sure, add --yes",
            code="usage",
        )
    place = token_of(module, token, {"--encrypt": encrypt, "--node-key": node_key})
    if encrypt and node_key:
        raise InvalidInput("--encrypt does not apply to the key of an external signer", code="usage")
    key = KeyFile.load(node_key).keypair if node_key else None
    _print_new_key("rekey", backups.rekey(institution, encrypt=encrypt, token=place, key=key), as_json)


@app.command()
@command
def moved(directory: InstitutionOption = DEFAULT_DIRECTORY) -> None:
    """Declare that a validator was moved here. Never do this for a backup.

    The files must have been copied after the node last stopped, and the original must never run again.
    """
    from p2pledger.client.access.institution import Institution
    from p2pledger.engine.directory.restore_detection import mark_original
    from p2pledger.engine.interruption import defer_interruption

    institution = Institution.load(directory)
    with institution.lock_node_directory(), defer_interruption():
        mark_original(institution.node_folder)
    echo(f"{institution.card.name} votes from this directory; delete the one that it came from")


@app.command("clear-stop")
@command
def clear_stop(
    node: Annotated[str, typer.Argument(help="One node of a local cluster; by default all.")] = "",
    yes: Annotated[bool, typer.Option("--yes", help="Confirm that the cause has been resolved.")] = False,
    directory: InstitutionOption = DEFAULT_DIRECTORY,
) -> None:
    """Allow a node to start again after a safety stop.

    A node stops for safety when it sees a fork or a differing state root. Without --yes the command only prints the
    reason for the stop.
    """
    from p2pledger.client.access.consortium import node_directory
    from p2pledger.client.access.institution import stored_nodes
    from p2pledger.engine.server import safety_stop
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.primitives.names import suggest_name

    names = list(stored_nodes(directory))
    if node and node not in names:
        raise InvalidInput(f"there is no node {node!r}", hint=suggest_name(node, names), code="unknown_node")
    folders = {name: node_directory(directory, name) for name in ([node] if node else names)}
    stops = {name: reason for name, folder in folders.items() if (reason := safety_stop.recorded_stop(folder))}
    if not stops:
        echo("no node here has a safety stop")
    for name, reason in stops.items():
        if not yes:
            hint = "Follow 'p2pledger docs forks', then run this again with --yes"
            raise InvalidInput(f"{name} stopped for safety", why=reason, hint=hint, code="usage")
        safety_stop.clear_stop(folders[name])
        echo(f"{name} may start again; it had stopped with {reason}")


@app.command("report-stop")
@command
def report_stop(directory: InstitutionOption = DEFAULT_DIRECTORY) -> None:
    """Serve /health and /metrics during a safety stop. It exits when the stop is cleared.

    It exits at once if there is no safety stop, or if the node has no metrics address.
    """
    import trio

    from p2pledger.client.access.institution import Institution
    from p2pledger.engine.directory.config import load_config
    from p2pledger.engine.server.observability import metrics
    from p2pledger.engine.server.safety_stop import stop_in_force

    config = load_config(Institution.load(directory).node_folder)
    if not stop_in_force(config.directory):
        echo("this node has no safety stop")
    elif not config.metrics:
        echo("this node has a safety stop, and no setting metrics")
    else:
        echo(f"reporting the safety stop at {config.metrics}")
        trio.run(metrics.serve_stopped_status, config)


def _warn_without_node(card: InstitutionCard, options: Mapping[str, object]) -> None:
    for option, value in options.items():
        if value and not card.has_node:
            warn(f"{option} has no effect: a client has no node")


def print_key_location(institution: Institution) -> None:
    from p2pledger.engine.directory.config import KEY_FILE, load_keypair
    from p2pledger.engine.signers.external import ExternalSigner

    if isinstance(key := load_keypair(institution.node_folder), ExternalSigner):
        echo(f"the new key is held by an external signer: {key.location}")
    else:
        echo(f"the new key is in the file {institution.node_folder / KEY_FILE}, and not in a signer or hardware module")


def _print_new_key(what: str, institution: Institution, as_json: bool, **more: object) -> None:
    from p2pledger.cluster.admitting import write_admission
    from p2pledger.cluster.node_recovery import is_sole_validator, restart_instructions

    proposal, engine = write_admission(institution, is_new_key=True), institution.network().genesis.engine
    _show(what, institution, as_json, **more, proposal=proposal and str(proposal))
    print_key_location(institution)
    if institution.card.is_validator and engine == "simplex":
        if is_sole_validator(institution):
            echo("next: restart the network, since no other validator is known that could seat the new key")
            echo(restart_instructions(institution))
        else:
            echo(
                f"next, once the old node is gone for good: p2pledger node recover --directory {institution.directory}"
            )
            echo("it seats the new key, or says whether that needs a vote on the proposal or a restart of the network")
        return
    if institution.card.is_validator and engine == "poa":
        echo("warning: the validators of a poa network never change, so the new key can only follow")
    elif institution.card.is_validator and engine in ("pos", "dpos"):
        echo("next: move your stake to the new key with 'p2pledger network stake'")
    _print_next_step(institution, proposal)


def _show(what: str, institution: Institution, as_json: bool, **more: object) -> None:
    card = institution.card
    values = {"name": card.name, "kind": card.kind, "member_key": card.member_key, "node_key": card.node_key, **more}
    if as_json:
        emit(f"p2pledger.node.{what}/1", values)
    else:
        print("\n".join(f"{name.replace('_', ' '):<14}{value}" for name, value in values.items() if value))


def _print_next_step(institution: Institution, proposal: Path | None) -> None:
    from p2pledger.engine.directory.config import load_genesis

    if proposal and not institution.card.has_node and load_genesis(institution.directory).parameters.party_access:
        echo("next: have a depository register this name and key (see 'p2pledger docs investors')")
        echo(f"To become a member instead, send {proposal} to one. A clerk sends card.toml to its firm")
    elif proposal is not None:
        echo(f"next: send {proposal} to a member, who runs 'p2pledger network proposal make'")
        if not (institution.card.roles or institution.card.has_node):
            echo("A clerk needs no admission: send card.toml to your firm instead (see 'p2pledger docs approvals')")
    if institution.card.has_node:
        echo(f"next: p2pledger node run --directory {institution.directory}")
