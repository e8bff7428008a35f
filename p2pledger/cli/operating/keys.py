"""p2pledger keys: create, encrypt, rotate and show key files."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, JsonOption
from p2pledger.cli.output import ExitCode, command, counted, echo, emit

if TYPE_CHECKING:
    from p2pledger.client.access.keyfiles import KeyFile
    from p2pledger.cluster.key_rotation import Rotation
    from p2pledger.engine.signers.hardware import Pkcs11Token

app = typer.Typer(help="Create, encrypt, rotate and inspect key files.", no_args_is_help=True)

KeyArgument = Annotated[Path, typer.Argument(help="A member's key file, or the node.key of a node.")]
NewKeyArgument = Annotated[Path, typer.Argument(help="The key file to create, or with --name a folder for it.")]
NameOption = Annotated[str, typer.Option("--name", help="The key's name; by default the file's.")]
ModuleOption = Annotated[
    str, typer.Option("--module", metavar="FILE", help="The PKCS#11 library of a hardware security module.")
]
TokenOption = Annotated[
    str, typer.Option("--token", metavar="LABEL", help="The token in that module; new keys are generated there.")
]
LabelOption = Annotated[str, typer.Option("--label", help="The key's label in the token; by default its name.")]
TimeoutOption = Annotated[float, typer.Option("--timeout", help="Seconds to wait for a signature.")]


@app.command()
@command
def new(
    path: NewKeyArgument,
    name: NameOption = "",
    seed: Annotated[int | None, typer.Option("--seed", help="Derive a DEV KEY, which anybody can compute.")] = None,
    as_json: JsonOption = False,
    encrypted: Annotated[bool, typer.Option("--encrypt", help="Encrypt the key with a passphrase.")] = False,
    module: ModuleOption = "",
    token: TokenOption = "",
    label: LabelOption = "",
) -> None:
    """Create a key file, readable by its owner only.

    A key is not an account. The command prints how to open one for it.
    A token's PIN comes from P2PLEDGER_PIN_FILE, else P2PLEDGER_PIN, else the terminal.

    \b
    Examples: p2pledger keys new alice.json
              p2pledger keys new p2pledger-cluster/keys --name "Smith / Jones"
    """
    import os

    from p2pledger.client.access.keyfiles import KeyFile, development_keypair
    from p2pledger.engine.signers.passphrases import passphrase_for_new_key
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.primitives.keys import Keypair

    path, owner = _destination(path, name)
    keypair: Keypair
    if place := token_of(module, token, {"--encrypt": encrypted, "--seed": seed is not None}):
        keypair = place.generate(label or owner)
    elif label:
        raise InvalidInput("--label needs --module and --token", code="usage")
    elif seed is None:
        keypair = Keypair.from_seed(os.urandom(32))
    else:
        keypair = development_keypair(seed, "member", owner)
        echo(f"DEV KEY from seed {seed}: anybody can compute it. Never use it for anything of value.")
    KeyFile(owner, keypair).save(path, passphrase_for_new_key(path) if encrypted else None)
    _show_new(KeyFile.load(path), path, as_json)


@app.command()
@command
def encrypt(
    path: KeyArgument,
    new_passphrase_file: Annotated[
        Path | None,
        typer.Option("--new-passphrase-file", metavar="FILE", help="A file that contains the new passphrase."),
    ] = None,
    as_json: JsonOption = False,
) -> None:
    """Encrypt a key file in place, or change its passphrase.

    Every command takes passphrases from P2PLEDGER_PASSPHRASE_FILE, else P2PLEDGER_PASSPHRASE, else the terminal.

    \b
    Example: p2pledger keys encrypt alice.json
    """
    from p2pledger.client.access.keyfiles import KeyFile
    from p2pledger.engine.signers.passphrases import from_file, passphrase_for_new_key, prompt_new_passphrase
    from p2pledger.primitives.errors import BadConfiguration

    is_plain = _protection(KeyFile.load(path)) == "plain"

    def query() -> str:
        if new_passphrase_file:
            return from_file(new_passphrase_file)
        try:  # For a key that is encrypted, the environment holds the old passphrase.
            return passphrase_for_new_key(path) if is_plain else prompt_new_passphrase(path)
        except BadConfiguration as error:
            error.hint = "Give the new one with --new-passphrase-file"
            raise

    _show(KeyFile.set_passphrase(path, query), path, as_json)
    echo("earlier copies and backups of the file are not protected by this passphrase")


@app.command()
@command
def decrypt(path: KeyArgument, as_json: JsonOption = False) -> None:
    """Remove the passphrase from a key file."""
    from p2pledger.client.access.keyfiles import KeyFile

    _show(KeyFile.set_passphrase(path, lambda: None), path, as_json)


@app.command()
@command
def external(
    path: NewKeyArgument,
    program: Annotated[list[str], typer.Argument(metavar="COMMAND", help="The signer and its arguments, after --.")],
    name: NameOption = "",
    timeout: TimeoutOption = 30.0,
    as_json: JsonOption = False,
) -> None:
    """Create a key file for an external signer.

    The file has no secret: an external command signs, such as the client of a signing service.

    \b
    Example: p2pledger keys external alice.json -- python -m p2pledger.engine.signers.example secret.json
    """
    from p2pledger.client.access.keyfiles import KeyFile
    from p2pledger.engine.signers.external import ExternalSigner

    path, owner = _destination(path, name)
    key = KeyFile(owner, ExternalSigner(program, timeout_s=timeout))
    key.save(path)
    _show_new(key, path, as_json)


@app.command()
@command
def pkcs11(
    path: NewKeyArgument,
    module: ModuleOption,
    token: Annotated[str, typer.Option("--token", metavar="LABEL", help="The token that holds the key.")],
    label: LabelOption = "",
    name: NameOption = "",
    timeout: TimeoutOption = 30.0,
    as_json: JsonOption = False,
) -> None:
    """Create a key file for a key that a hardware module already holds. 'keys new' generates one there."""
    from p2pledger.client.access.keyfiles import KeyFile
    from p2pledger.engine.signers.hardware import Pkcs11Token

    path, owner = _destination(path, name)
    key = KeyFile(owner, Pkcs11Token(module, token).key(label or owner, timeout_s=timeout))
    key.save(path)
    _show(key, path, as_json)


@app.command()
@command
def rotate(
    member: Annotated[str, typer.Argument(metavar="WHO", help="The party; by default the institution.")] = "",
    key: Annotated[
        Path | None, typer.Option("--key", metavar="FILE", help="The key file to rotate; by default the party's.")
    ] = None,
    new_key: Annotated[
        Path | None, typer.Option("--new-key", metavar="FILE", help="Use this key instead of generating one.")
    ] = None,
    module: ModuleOption = "",
    token: TokenOption = "",
    accounts: Annotated[
        list[str] | None, typer.Option("--account", help="An account that still has an earlier key of this file.")
    ] = None,
    overlap: Annotated[
        int, typer.Option("--overlap", min=0, max=86_400, help="Seconds for which both keys are valid.")
    ] = 30,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Replace a member's key on the ledger and in its file.

    The new key is protected like the old one. Running services change over by themselves.
    After an interruption the key file still works, and the same command finishes the rotation.
    Exit code 1 if an old key stays in force, as in an account that also needs other holders' keys.

    \b
    Example: p2pledger keys rotate -d alpha
    """
    from p2pledger.cluster.key_rotation import rotate_key

    source = token_of(module, token, {"--new-key": new_key}) or new_key
    done = rotate_key(
        directory, member, path=key, source=source, accounts=accounts or (), overlap_s=overlap, report=echo
    )
    remaining = _find_remaining_powers(done, directory)
    if as_json:
        values = {
            "public_key": done.new_key.hex(),
            "old_key": done.old_key.hex(),
            "path": str(done.path),
            "retired": str(done.retired),
            "accounts": [each.hex() for each in done.accounts],
            "unchanged": [each.hex() for each in done.unchanged],
            "is_complete": not remaining,
        }
        emit("p2pledger.keys.rotate/1", values)
    else:
        print(f"{done.new_key.hex()} signs for {counted(len(done.accounts), 'account')}")
    echo(f"back up the new key. Keep {done.retired} while it has accounts, or confidential or RSCoin notes")
    if remaining:
        echo("NOT COMPLETE: an old key is still in force")
        for power, remedy in remaining:
            echo(f"  {power}\n    next: {remedy}")
        raise SystemExit(ExitCode.FAILED)


def _find_remaining_powers(done: Rotation, directory: Path) -> list[tuple[str, str]]:
    """Return each thing that an old key can still do after a rotation, with the step that ends it."""
    from p2pledger.primitives.names import asset_text
    from p2pledger.services.rscoin.wallet import has_notes

    remedy = "change it with 'p2pledger account set-policy'. If your keys suffice, rotate again with --account"
    remaining = [(f"it is in the policy of account {account.hex()}", remedy) for account in done.unchanged]
    for asset in map(asset_text, done.pools):
        remaining.append((f"it reads new notes of {asset}", f"p2pledger confidential replace-key {asset} WHO"))
    if has_notes(directory / "rscoin", done.old_key):
        remedy = f"pay them to yourself with 'p2pledger money rscoin pay --key {done.retired}'"
        remaining.append(("it owns RSCoin notes", remedy))
    return remaining


@app.command()
@command
def check(path: KeyArgument, as_json: JsonOption = False) -> None:
    """Test a passphrase, a PIN or an external signer with a signature. A previously rejected PIN is tried again."""
    import os

    from p2pledger.client.access.keyfiles import KeyFile
    from p2pledger.engine.signers.hardware import Pkcs11Key
    from p2pledger.primitives.hashing import KEY_CHECK_TAG

    key = KeyFile.load(path)
    if isinstance(key.keypair, Pkcs11Key):
        key.keypair.rejections.clear()
    key.keypair.sign(KEY_CHECK_TAG + os.urandom(32))
    _show(key, path, as_json)
    echo("the key signs")


@app.command()
@command
def show(
    path: Annotated[Path, typer.Argument(help="A key file.")],
    as_json: JsonOption = False,
) -> None:
    """Show the public part of a key file. The secret part is never shown."""
    from p2pledger.client.access.keyfiles import KeyFile

    _show(KeyFile.load(path), path, as_json)


def token_of(module: str, token: str, excluded: dict[str, object]) -> Pkcs11Token | None:
    """Return the PKCS#11 token that the options name, or None.

    Raises InvalidInput if an ``excluded`` option is also set.
    """
    from p2pledger.primitives.errors import InvalidInput

    if not module and not token:
        return None
    from p2pledger.engine.signers.hardware import Pkcs11Token

    if not module or not token:
        raise InvalidInput("--module and --token must be given together", code="usage")
    if given := [option for option, value in excluded.items() if value]:
        raise InvalidInput(f"{given[0]} does not apply to a key that is generated in a token", code="usage")
    return Pkcs11Token(module, token)


def _destination(path: Path, name: str) -> tuple[Path, str]:
    """Return the file and the name of a new key."""
    from p2pledger.client.access.keyfiles import key_path, require_no_key
    from p2pledger.primitives.names import genesis_account_id

    genesis_account_id(name or path.stem)  # Refuses an invalid text before anything is written.
    file = key_path(path, name) if name and path.is_dir() else path
    require_no_key(file)  # Before a key is generated in a token.
    return file, name or path.stem


def _show_new(key: KeyFile, path: Path, as_json: bool) -> None:
    from shlex import quote

    _show(key, path, as_json)
    if not as_json:
        echo("The key has no account yet. A member opens one, and registers it under a name:")
        echo(f"  p2pledger account open --opener MEMBER --policy '1 of {key.keypair.checked_public_key}'")
        echo(f"  p2pledger party register --sponsor MEMBER --party ACCOUNT --name {quote(key.name)} ...")


def _protection(key: KeyFile) -> str:
    from p2pledger.engine.signers.encrypted import EncryptedKey

    return "external" if key.keypair.is_external else "encrypted" if isinstance(key.keypair, EncryptedKey) else "plain"


def _show(key: KeyFile, path: Path, as_json: bool) -> None:
    from p2pledger.engine.signers.hardware import Pkcs11Key
    from p2pledger.primitives.names import genesis_account_id

    name, public_key, place = key.name, key.keypair.public_key.hex(), {}
    checked = key.keypair.checked_public_key
    if isinstance(key.keypair, Pkcs11Key):
        place = {"module": key.keypair.location, "token": key.keypair.token.label, "label": key.keypair.label}
    if as_json:
        account = genesis_account_id(name).hex()  # A released field. The account exists only for a member of this name.
        values = {
            "name": name,
            "public_key": public_key,
            "checked_public_key": checked,
            "account": account,
            "path": str(path),
        }
        emit("p2pledger.keys/1", {**values, "protection": _protection(key), **place})
    else:
        print(f"name        {name}\npublic key  {public_key}\nfor policy  {checked}\nfile        {path}")
        print(f"protection  {_protection(key)}")
        for field, value in place.items():
            print(f"{field:<12}{value}")
