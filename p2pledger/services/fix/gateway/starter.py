"""Writes a first configuration of the gateway, with a certificate and a password."""

from __future__ import annotations

import secrets
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.consortium import has_genesis
from p2pledger.client.access.keyfiles import KeyFile, key_path
from p2pledger.client.access.remote import RemoteNetwork, load_consortium
from p2pledger.engine.storage.files import write_durably
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.toml_tables import toml_value
from p2pledger.services.fix.gateway.config import ALL, load_config
from p2pledger.services.fix.gateway.credentials import hash_password, self_signed

CONFIG_FILE: Final = "gateway.toml"
CERTIFICATE_FILE: Final = "gateway.pem"
PASSWORD_FILE: Final = "client.password"
_KEY_FILE: Final = "gateway.key"
_CONFIG: Final = """\
host = "127.0.0.1"
port = {port}
store = "store"

[tls]
certificate = "{certificate}"
key = "{tls_key}"

[ledger]
directory = {directory}

[[tenants]]
party = {party}
key = {key}
{venue}
[[tenants.sessions]]
comp_id = {client}
version = {version}
portable_security_list = true
require_face_value = true
password_hash = "{password_hash}"
rights = ["orders", "trade_capture", "market_data"]
accounts = {accounts}
"""


def write_starter(
    folder: Path,
    directory: Path,
    party: str,
    client: str,
    version: str,
    accounts: Sequence[str],
    venue: str,
    port: int,
    names: Sequence[str] = (),
) -> Path:
    """Write a configuration with one session for a party whose key is in ``directory``, and return its path.

    Without ``accounts`` a venue's session may use every account, and any other the party's own. Nothing is overwritten.
    The certificate is for loopback, and for the host names and addresses in ``names``.
    """
    key = _key_file(directory, party, [*accounts, *filter(None, [venue])])
    if not accounts:
        accounts = [ALL if not venue and _is_venue(directory, party) else party]
    password = secrets.token_urlsafe(18)
    text = _CONFIG.format(
        port=port,
        certificate=CERTIFICATE_FILE,
        tls_key=_KEY_FILE,
        directory=toml_value(str(directory.absolute())),
        party=toml_value(party),
        key=toml_value(str(key.absolute())),
        venue=f"venue = {toml_value(venue)}\n" if venue else "",
        client=toml_value(client),
        version=toml_value(version),
        password_hash=hash_password(password),
        accounts=toml_value(list(accounts)),
    )
    certificate, tls_key = self_signed(*dict.fromkeys([*names, "localhost", "127.0.0.1"]))
    files = {CONFIG_FILE: text.encode(), CERTIFICATE_FILE: certificate, _KEY_FILE: tls_key}
    files[PASSWORD_FILE] = f"{password}\n".encode()
    if there := next((name for name in files if (folder / name).exists()), None):
        raise InvalidInput(f"{folder / there} exists", hint="Choose another folder", code="exists")
    folder.mkdir(parents=True, exist_ok=True)
    try:
        for name, data in files.items():
            write_durably(folder / name, data, mode=0o644 if name == CERTIFICATE_FILE else 0o600, fresh=True)
        load_config(folder / CONFIG_FILE)
    except InvalidInput, KeyboardInterrupt:
        for name in files:
            (folder / name).unlink(missing_ok=True)
        raise
    return folder / CONFIG_FILE


def _key_file(directory: Path, party: str, others: Sequence[str]) -> Path:
    """Return the path of a party's key file.

    If the directory has a genesis, also check that the accounts in ``others`` exist.
    """
    named = key_path(directory / "keys", party)
    if has_genesis(directory):
        consortium = load_consortium(directory)
        for name in others:
            if name != ALL:
                consortium.account(name)
        keys = {keypair.public_key for keypair in consortium.keypairs(party)}
        files = sorted((directory / "keys").glob("*.json"))
        return next((path for path in files if KeyFile.load(path).keypair.public_key in keys), named)
    KeyFile.load(named)
    return named


def _is_venue(directory: Path, party: str) -> bool:
    """Ask the ledger whether a party has the role of a venue. Without a ledger, return True."""
    if not has_genesis(directory):
        return True
    remote = RemoteNetwork(directory)
    account = remote.consortium.account(party)

    async def query() -> bool:
        async with remote.connect() as client:
            return "venue" in (await client.party(account)).roles

    return trio.run(query)
