"""p2pledger keys: create, encrypt and show key files."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.options import JsonOption
from p2pledger.cli.output import command, emit, say

if TYPE_CHECKING:
    from p2pledger.cluster.keyfiles import KeyFile

app = typer.Typer(help="Make, protect and show key files.", no_args_is_help=True)

KeyArgument = Annotated[Path, typer.Argument(help="A member's key file, or the node.key of a node.")]


@app.command()
@command
def new(
    path: Annotated[Path, typer.Argument(help="The key file to write; it must not exist.")],
    name: Annotated[str, typer.Option("--name", help="Whose key it is; the file's name if not given.")] = "",
    seed: Annotated[int | None, typer.Option("--seed", help="Make a DEV KEY that anybody can compute.")] = None,
    as_json: JsonOption = False,
    encrypted: Annotated[bool, typer.Option("--encrypt", help="Protect it by a passphrase.")] = False,
) -> None:
    """Make a key file, readable by its owner only.

    \b
    Example: p2pledger keys new alice.json
    """
    import os

    from p2pledger.cluster.keyfiles import KeyFile, development_keypair
    from p2pledger.primitives.keys import Keypair
    from p2pledger.primitives.names import account_named
    from p2pledger.signers.passphrases import for_new_key

    owner = name or path.stem
    account_named(owner)  # refuses what is no text, before anything is written
    if seed is None:
        keypair = Keypair.from_seed(os.urandom(32))
    else:
        keypair = development_keypair(seed, "member", owner)
        say(f"DEV KEY from seed {seed}: anybody can compute it. Never use it for anything of value.")
    KeyFile(owner, keypair).save(path, for_new_key(path) if encrypted else None)
    _show(KeyFile.load(path), path, as_json)


@app.command()
@command
def encrypt(
    path: KeyArgument,
    new_passphrase_file: Annotated[
        Path | None, typer.Option("--new-passphrase-file", metavar="FILE", help="Holds the new passphrase.")
    ] = None,
    as_json: JsonOption = False,
) -> None:
    """Encrypt a key file in place, or change its passphrase.

    Every command takes passphrases from P2PLEDGER_PASSPHRASE_FILE, else P2PLEDGER_PASSPHRASE, else the terminal.

    \b
    Example: p2pledger keys encrypt alice.json
    """
    from p2pledger.cluster.keyfiles import KeyFile
    from p2pledger.primitives.errors import BadConfiguration
    from p2pledger.signers.passphrases import for_new_key, from_file, typed_twice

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
    from p2pledger.cluster.keyfiles import KeyFile

    _show(KeyFile.set_passphrase(path, lambda: None), path, as_json)


@app.command()
@command
def external(
    path: Annotated[Path, typer.Argument(help="The key file to write; it must not exist.")],
    program: Annotated[list[str], typer.Argument(metavar="COMMAND", help="The signer and its arguments, after --.")],
    name: Annotated[str, typer.Option("--name", help="Whose key it is; the file's name if not given.")] = "",
    timeout: Annotated[float, typer.Option("--timeout", help="Seconds that it may take for an answer.")] = 30.0,
    as_json: JsonOption = False,
) -> None:
    """Create a key file for an external signer.

    The file has no secret: another program signs, such as the driver of a hardware module.

    \b
    Example: p2pledger keys external alice.json -- python -m p2pledger.signers.example secret.json
    """
    from p2pledger.cluster.keyfiles import KeyFile
    from p2pledger.primitives.names import account_named
    from p2pledger.signers.external import ExternalSigner

    account_named(name or path.stem)
    key = KeyFile(name or path.stem, ExternalSigner(program, timeout_s=timeout))
    key.save(path)
    _show(key, path, as_json)


@app.command()
@command
def check(path: KeyArgument, as_json: JsonOption = False) -> None:
    """Test a passphrase or an external signer with a signature."""
    import os

    from p2pledger.cluster.keyfiles import KeyFile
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
    from p2pledger.cluster.keyfiles import KeyFile

    _show(KeyFile.load(path), path, as_json)


def _protection(key: KeyFile) -> str:
    from p2pledger.signers.encrypted import EncryptedKey

    return "external" if key.keypair.is_external else "encrypted" if isinstance(key.keypair, EncryptedKey) else "plain"


def _show(key: KeyFile, path: Path, as_json: bool) -> None:
    from p2pledger.primitives.names import account_named

    name, public_key, account = key.name, key.keypair.public_key.hex(), account_named(key.name).hex()
    if as_json:
        told = {"name": name, "public_key": public_key, "account": account, "path": str(path)}
        emit("p2pledger.keys/1", {**told, "protection": _protection(key)})
    else:
        print(f"name        {name}\npublic key  {public_key}\naccount     {account}\nfile        {path}")
        print(f"protection  {_protection(key)}")
