"""p2pledger network genesis: assemble a genesis, which each founder signs on its own machine."""

from __future__ import annotations

import time
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, ApplicationOption, CallersOption, InstitutionOption, JsonOption
from p2pledger.cli.output import command, counted, echo, emit, listing
from p2pledger.cli.shared.overrides import SetOption, read_overrides
from p2pledger.cli.shared.risks import AcceptRiskOption, confirm, warn
from p2pledger.client.risks import Risk

if TYPE_CHECKING:
    from p2pledger.client.access.access_settings import AccessSetting
    from p2pledger.client.access.founding import FoundingFile
    from p2pledger.client.access.network_file import NetworkFile


app = typer.Typer(help="Found a network together with other institutions.", no_args_is_help=True)

FoundingArgument = Annotated[Path, typer.Argument(help="The founding file.")]


@app.command()
@command
def draft(
    file: Annotated[Path, typer.Argument(help="The founding file to write; it must not exist.")],
    cards: Annotated[
        list[Path], typer.Argument(help="The founders' cards, from 'node init'. A file may hold several.")
    ],
    name: Annotated[str, typer.Option("--name", help="The network's name.")],
    settings: SetOption = None,
    profile: Annotated[
        str, typer.Option("--profile", help="The profile: consortium, private or public.")
    ] = "consortium",
    engine: Annotated[str, typer.Option("--engine", help="The consensus engine; by default the profile's.")] = "",
    signer: Annotated[
        Path | None,
        typer.Option("--sign", metavar="DIRECTORY", help="Also sign it with this founder's keys, as 'sign' does."),
    ] = None,
    as_json: JsonOption = False,
    accept_risk: AcceptRiskOption = None,
    access: Annotated[
        str,
        typer.Option(
            "--access",
            metavar="open|restricted",
            help="Restricted: each party reads only its own business, only accredited issuers issue securities, and "
            "investors connect. That is the default, except on a network that admits any key.",
        ),
    ] = "",
    application: ApplicationOption = "",
    callers: CallersOption = "",
) -> None:
    """Write a founding file from the founders' cards. It can be edited until the first founder signs it.

    \b
    Example: p2pledger network genesis draft founding.toml cards/*.toml --name bonds
    """
    from p2pledger.client.access.access_settings import access_parameters
    from p2pledger.client.access.cards import InstitutionCard, parse_cards, read_toml
    from p2pledger.client.access.development import resolve_profile_and_engine
    from p2pledger.client.access.founding import FoundingFile
    from p2pledger.cluster.applications import try_setup
    from p2pledger.engine.directory.application_libraries import require_stated_imports
    from p2pledger.engine.directory.applications import genesis_entry, read_application
    from p2pledger.primitives.chain.genesis import founding_defaults
    from p2pledger.primitives.chain.versions import NEWEST_RULES
    from p2pledger.primitives.errors import InvalidInput

    profile, engine = resolve_profile_and_engine(profile, engine)
    chosen = (access_parameters(access, profile) if access else {}) | read_overrides(settings)
    members: list[InstitutionCard] = []
    for path in cards:
        members += parse_cards(values := read_toml(path, "card"), str(path))
        if others := sorted(values.keys() - {"members"}):
            warn(f"only the [[members]] of {path} are taken, not {', '.join(others)}")
    head = {"name": name, "time_ms": time.time_ns() // 1_000_000, "profile": profile, "engine": engine}
    code = read_application(application) if application else None
    if callers and code is None:
        raise InvalidInput("--callers needs --application", code="usage")
    if code is not None:
        require_stated_imports(code)
    entry = genesis_entry(code, callers) if code else None
    founding = FoundingFile.make(head, founding_defaults(profile, engine, NEWEST_RULES, entry) | chosen, members, entry)
    if code is not None:
        try_setup(founding.genesis, code)
    confirm(_risks(founding), accept_risk)
    signature = _signature(founding, signer) if signer else None
    write_new(file, founding.annotated_text.encode())
    if signature:
        write_new(*signature)
    _show(founding, file, as_json)
    if code is not None and founding.genesis.parameters.starts_closed:
        queries = [each for each in code.methods.values() if each.line.kind == "query"]
        if closed := ", ".join(each.line.name for each in queries if not each.is_for_caller):
            echo(f'note: a member without a node can run only queries with access="caller", so not: {closed}')
    echo(f"next: send {file} to all founders; each runs 'p2pledger network genesis sign'")


@app.command()
@command
def show(file: FoundingArgument, as_json: JsonOption = False) -> None:
    """Check a founding file, and show its founders, quorum and hash."""
    from p2pledger.client.access.founding import FoundingFile

    founding = FoundingFile.load(file)
    confirm(_risks(founding), None, is_harmless=True)
    _show(founding, file, as_json)


@app.command()
@command
def sign(
    file: FoundingArgument,
    out: Annotated[Path | None, typer.Option("--out", help="The file to write; by default NAME.signature.")] = None,
    directory: InstitutionOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
    accept_risk: AcceptRiskOption = None,
) -> None:
    """Sign a founding file with this institution's keys. Nothing is sent.

    \b
    Example: p2pledger network genesis sign founding.toml -d alpha
    """
    from p2pledger.client.access.founding import FoundingFile

    founding = FoundingFile.load_for_signing(file)
    confirm(_risks(founding), accept_risk)
    default, signature = _signature(founding, directory)
    write_new(out := out or default, signature)
    _show(founding, out, as_json)
    echo(f"next: send {out} to whoever runs 'p2pledger network genesis assemble'")


@app.command()
@command
def assemble(
    file: FoundingArgument,
    signatures: Annotated[list[Path] | None, typer.Argument(help="The signature files of all founders.")] = None,
    out: Annotated[Path, typer.Option("--out", help="The network file to write.")] = Path("network.json"),
    as_json: JsonOption = False,
) -> None:
    """Combine the signatures into the network file.

    Exit code 1 if a signature is missing or founders signed different files; the founders concerned are listed.

    \b
    Example: p2pledger network genesis assemble founding.toml *.signature
    """
    founding, network = assemble_network(file, signatures)
    write_new(out, network.encode())
    _show(founding, out, as_json)
    echo(f"next: send {out} to all founders; each runs 'p2pledger node join'")


def assemble_network(file: Path, signatures: list[Path] | None) -> tuple[FoundingFile, NetworkFile]:
    """Return a founding file and its network file, if every founder has signed it."""
    from p2pledger.client.access.founding import FoundingFile, Signature, verify_founder_signatures
    from p2pledger.client.access.network_file import NetworkFile

    founding = FoundingFile.load(file)
    signed = verify_founder_signatures(founding, [Signature.load(path) for path in signatures or ()])
    return founding, NetworkFile.from_founding(founding, signed)


def write_new(path: Path, data: bytes) -> None:
    """Write a new file durably. Raises InvalidInput if it already exists with other contents."""
    from p2pledger.engine.storage.files import write_durably
    from p2pledger.primitives.errors import InvalidInput

    try:
        write_durably(path, data, fresh=True)
    except FileExistsError:
        if path.stat().st_size != len(data) or path.read_bytes() != data:
            raise InvalidInput(
                f"{path} exists already", hint="Delete it, or choose another file", code="exists"
            ) from None


def _signature(founding: FoundingFile, directory: Path) -> tuple[Path, bytes]:
    """Return the default path and the content of a founder's signature file."""
    from p2pledger.client.access.institution import Institution

    institution = Institution.load(directory)
    signature = founding.sign_as_founder(institution.card, institution.keypairs())
    return Path(f"{institution.card.name}.signature"), signature.encode()


def _risks(founding: FoundingFile) -> dict[Risk, list[str]]:
    from p2pledger.primitives.chain.versions import NEWEST_RULES

    risks = {Risk.HALT: founding.risk_warnings(time.time_ns() // 1_000_000)}
    if founding.rules < NEWEST_RULES:
        faults = f"rules version {founding.rules} has faults that version {NEWEST_RULES} corrects"
        risks[Risk.OLD_RULES] = [f"{faults} (see 'p2pledger docs upgrading')"]
    return risks


def _access(founding: FoundingFile) -> list[AccessSetting]:
    from p2pledger.client.access.access_settings import describe_access

    return describe_access(founding.profile, founding.parameters, is_closed=bool(founding.parameters.starts_closed))


def _show(founding: FoundingFile, file: Path, as_json: bool) -> None:
    from dataclasses import asdict

    from p2pledger.primitives.chain.pace import default_parameters

    genesis, parameters = founding.genesis, asdict(founding.parameters)
    quorum, weight = genesis.validator_set.quorum, genesis.validator_set.total_weight
    if not genesis.registers:
        echo("warning: no founder keeps a register, so assets need a vote first ('node init --register')")
    for sentence in founding.unused_setting_warnings():
        warn(sentence)
    if not founding.parameters.voted_powers and any("operator" in card.roles for card in founding.members):
        echo("warning: without voted_powers an operator can appoint regulators alone (see 'p2pledger docs governance')")
    if not (retention_days := founding.parameters.retention_days):
        warn("with retention_days=0 the state keeps every finished record (see 'p2pledger docs retention')")
    settings = _access(founding)
    for setting in settings:
        if setting.is_exposed:
            warn(setting.effect)
    if as_json:
        about = {"file": str(file), "genesis_hash": genesis.hash.hex(), "quorum": quorum, "total_weight": weight}
        access = {setting.subject: setting.effect for setting in settings}
        entry = founding.application
        named = entry and {
            "class": entry.name,
            "hash": entry.digest.hex(),
            "callers": entry.callers,
            "python": entry.python,
        }
        emit("p2pledger.genesis/1", {**about, **asdict(founding), "access": access, "application": named})
        return
    print(
        listing(
            founding.members,
            ("founder", lambda card: card.name),
            ("roles", lambda card: ", ".join(card.roles)),
            ("registers", lambda card: ", ".join(card.registers)),
            (">weight", lambda card: card.weight if card.is_validator else ""),
            ("address", lambda card: card.address),
            ("region", lambda card: card.region),
        )
    )
    usual = default_parameters(genesis.engine, genesis.rules)
    changed = [f"{name}={value}" for name, value in parameters.items() if value != getattr(usual, name)]
    print(f"\nnetwork     {genesis.name}: {genesis.profile}, {genesis.engine}, rules version {genesis.rules}")
    print(f"quorum      {quorum} of {weight}, among {counted(len(genesis.validators), 'validator')}")
    if genesis.engine in ("pow", "pos"):
        print(f"finality    {counted(genesis.parameters.finality_depth, 'block')} deep, even without a quorum")
    for setting in settings:
        print(f"{setting.subject:<12}{setting.effect}")
    if retention_days:
        print(f"retention   {counted(retention_days, 'business day')}; then only an index has a finished record")
    if entry := genesis.application:
        print(f"application {entry.name} {entry.digest.hex()}, called by {entry.callers}, in Python {entry.python}")
        if genesis.parameters.starts_closed:
            print("queries     members run those for their caller; nodes, regulators and auditors read everything")
    print(f"parameters  {', '.join(changed) or 'the defaults'}")
    print(f"genesis     {genesis.hash.hex()}")
