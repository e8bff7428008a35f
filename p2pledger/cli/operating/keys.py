"""p2pledger keys: create, encrypt and show key files."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.options import JsonOption
from p2pledger.cli.output import command, emit, say

if TYPE_CHECKING:
    from p2pledger.client.access.keyfiles import KeyFile

app = typer.Typer(help="Create, encrypt and inspect key files.", no_args_is_help=True)

KeyArgument = Annotated[Path, typer.Argument(help="A member's key file, or the node.key of a node.")]
NewKeyArgument = Annotated[Path, typer.Argument(help="The key file to create, or with --name a folder for it.")]
NameOption = Annotated[str, typer.Option("--name", help="The key's name; by default the file's.")]


@app.command()
@command
def new(
    path: NewKeyArgument,
    name: NameOption = "",
    seed: Annotated[int | None, typer.Option("--seed", help="Derive a DEV KEY, which anybody can compute.")] = None,
    as_json: JsonOption = False,
    encrypted: Annotated[bool, typer.Option("--encrypt", help="Encrypt the key with a passphrase.")] = False,
) -> None:
    """Create a key file, readable by its owner only.

    A key is not an account. The command prints how to open one for it.

    \b
    Examples: p2pledger keys new alice.json
              p2pledger keys new p2pledger-cluster/keys --name "Smith / Jones"
    """
    import os

    from p2pledger.client.access.keyfiles import KeyFile, development_keypair
    from p2pledger.engine.signers.passphrases import for_new_key
    from p2pledger.primitives.keys import Keypair

    path, owner = _destination(path, name)
    if seed is None:
        keypair = Keypair.from_seed(os.urandom(32))
    else:
        keypair = development_keypair(seed, "member", owner)
        say(f"DEV KEY from seed {seed}: anybody can compute it. Never use it for anything of value.")
    KeyFile(owner, keypair).save(path, for_new_key(path) if encrypted else None)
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
    from p2pledger.engine.signers.passphrases import for_new_key, from_file, typed_twice
    from p2pledger.primitives.errors import BadConfiguration

    is_plain = _protection(KeyFile.load(path)) == "plain"

    def ask() -> str:
        if new_passphrase_file:
            return from_file(new_passphrase_file)
        try:  # For a key that is encrypted, the environment holds the old passphrase.
            return for_new_key(path) if is_plain else typed_twice(path)
        except BadConfiguration as error:
            error.hint = "Give the new one with --new-passphrase-file"
            raise

    _show(KeyFile.set_passphrase(path, ask), path, as_json)
    say("earlier copies and backups of the file are not protected by this passphrase")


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
    timeout: Annotated[float, typer.Option("--timeout", help="Seconds to wait for a signature.")] = 30.0,
    as_json: JsonOption = False,
) -> None:
    """Create a key file for an external signer.

    The file has no secret: another program signs, such as the driver of a hardware module.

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
def check(path: KeyArgument, as_json: JsonOption = False) -> None:
    """Test a passphrase or an external signer with a signature."""
    import os

    from p2pledger.client.access.keyfiles import KeyFile
    from p2pledger.primitives.hashing import KEY_CHECK_TAG

    key = KeyFile.load(path)
    key.keypair.sign(KEY_CHECK_TAG + os.urandom(32))
    _show(key, path, as_json)
    say("the key signs")


@app.command()
@command
def show(
    path: Annotated[Path, typer.Argument(help="A key file.")],
    as_json: JsonOption = False,
) -> None:
    """Show the public part of a key file. The secret part is never shown."""
    from p2pledger.client.access.keyfiles import KeyFile

    _show(KeyFile.load(path), path, as_json)


def _destination(path: Path, name: str) -> tuple[Path, str]:
    """Return the file and the name of a new key."""
    from p2pledger.client.access.keyfiles import key_path
    from p2pledger.primitives.names import account_named

    account_named(name or path.stem)  # Refuses an invalid text before anything is written.
    return key_path(path, name) if name and path.is_dir() else path, name or path.stem


def _show_new(key: KeyFile, path: Path, as_json: bool) -> None:
    from shlex import quote

    _show(key, path, as_json)
    if not as_json:
        say("The key has no account yet. A member opens one, and registers it under a name:")
        say(f"  p2pledger account open --opener MEMBER --policy '1 of {key.keypair.public_key.hex()}'")
        say(f"  p2pledger party register --sponsor MEMBER --party ACCOUNT --name {quote(key.name)} ...")


def _protection(key: KeyFile) -> str:
    from p2pledger.engine.signers.encrypted import EncryptedKey

    return "external" if key.keypair.is_external else "encrypted" if isinstance(key.keypair, EncryptedKey) else "plain"


def _show(key: KeyFile, path: Path, as_json: bool) -> None:
    from p2pledger.primitives.names import account_named

    name, public_key = key.name, key.keypair.public_key.hex()
    if as_json:
        account = account_named(name).hex()  # A released field. The account exists only for a member of this name.
        told = {"name": name, "public_key": public_key, "account": account, "path": str(path)}
        emit("p2pledger.keys/1", {**told, "protection": _protection(key)})
    else:
        print(f"name        {name}\npublic key  {public_key}\nfile        {path}")
        print(f"protection  {_protection(key)}")
