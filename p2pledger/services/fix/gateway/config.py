"""The gateway's configuration file (docs/integrating/fix.md#configuration). Paths in it are relative to its folder."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import field
from datetime import UTC, tzinfo
from enum import StrEnum
from functools import cache
from ipaddress import ip_address
from pathlib import Path
from typing import Any, Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from p2pledger.engine.storage.files import read_bounded
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.market.definitions import Definition
from p2pledger.primitives.text.saved_text import decode_text, parse_toml_file
from p2pledger.primitives.text.toml_tables import TomlTable
from p2pledger.services.fix.dictionary import FIX44, FIXT11, Dictionary
from p2pledger.services.fix.quickfix import read_dictionary_files
from p2pledger.services.fix.settings import DEFAULT_QUOTA_BYTES, Settings

VERSIONS: Final = {"4.4": FIX44, "5.0SP2": FIXT11}
ALL: Final = "*"
"""In a venue's session, the wildcard that allows every account."""
DEFAULT_PORT: Final = 9_880
_MARKET_DATA: Final = frozenset("WXf")
_MIB: Final = 2**20
_MAX_QUOTA_MIB: Final = 2**30
_REQUEST_QUOTA_MIB: Final = 4_096
_PASSWORD_HASH: Final = re.compile(r"\$argon2id\$v=19\$m=\d{1,7},t=\d{1,2},p=1\$[A-Za-z0-9+/]{22}\$[A-Za-z0-9+/]{43}")


class Right(StrEnum):
    ORDERS = "orders"
    TRADE_CAPTURE = "trade_capture"
    """The right to send trade captures, which includes allocations."""
    DROP_COPY = "drop_copy"
    MARKET_DATA = "market_data"


@dataclass(frozen=True, slots=True)
class SessionConfig:
    """The settings of one FIX session.

    ``accounts`` maps a value of Account (1) to the ledger's name of the account.

    ``reuses_order_ids``: a finished order's ClOrdID is free again on a later day in ``time_zone``.
    """

    settings: Settings
    rights: frozenset[Right]
    accounts: Mapping[str, str]
    username: str = ""
    password_hash: str = field(default="", repr=False)
    certificate_sha256: bytes = b""
    ignored_tags: frozenset[int] = frozenset()
    request_quota_bytes: int = _REQUEST_QUOTA_MIB * _MIB
    cancels_on_disconnect: bool = False
    reuses_order_ids: bool = False
    time_zone: tzinfo = UTC
    has_portable_security_list: bool = False
    requires_face_value: bool = True
    definitions: tuple[Definition, ...] = ()
    """The versions and hashes of its dictionary files."""

    @property
    def signs(self) -> bool:
        """Whether the tenant signs for this session's accounts."""
        return not self.rights.isdisjoint((Right.ORDERS, Right.TRADE_CAPTURE))


@dataclass(frozen=True, slots=True)
class TenantConfig:
    """The settings of one tenant: a party with its key and its FIX sessions.

    ``venue`` is a broker's default venue. ``assets`` are preferred when an ISIN or currency matches several assets.
    """

    party: str
    key: Path
    comp_id: str
    sessions: tuple[SessionConfig, ...]
    venue: str = ""
    assets: tuple[str, ...] = ()
    mic: str = ""
    """The market identifier code by which orders may name the default venue, or the tenant if it is a venue."""
    venues: Mapping[str, str] = field(default_factory=dict, hash=False)
    """Further market identifier codes of trade reports, each with its venue's name on the ledger, or OTC."""


@dataclass(frozen=True, slots=True)
class LedgerConfig:
    """How to reach the ledger: the directory of a cluster or an institution, or a node's address and the genesis."""

    directory: Path | None = None
    host: str = ""
    port: int = 0
    genesis: Path | None = None
    node_key: bytes | None = None


@dataclass(frozen=True, slots=True)
class Tls:
    certificate: Path
    key: Path
    client_authority: Path | None = None


@dataclass(frozen=True, slots=True)
class Config:
    """The gateway's settings.

    ``max_order_age_s``: a new or replacing order that has waited this long without being signed is refused as stale.
    """

    host: str
    port: int
    store: Path
    tls: Tls | None
    ledger: LedgerConfig
    tenants: tuple[TenantConfig, ...]
    max_order_age_s: int = 300


@dataclass(frozen=True, slots=True)
class _Table(TomlTable):
    """One table of the file. Its strings are printable, and its paths are relative to ``folder``."""

    error: type[InvalidInput] = BadConfiguration
    folder: Path = Path()

    def get[T](self, key: str, kind: type[T], default: T | None = None) -> T:
        value = TomlTable.get(self, key, kind, default)
        if isinstance(value, str) and (not value.isprintable() or (default is None and not value)):
            self.refuse(f"{key} is empty, or has a control character")
        return value

    def digest(self, name: str) -> bytes:
        text = self.get(name, str, "").replace(":", "")
        if text and not re.fullmatch("[0-9a-fA-F]{64}", text):
            self.refuse(f"{name} must have 64 hexadecimal digits")
        return bytes.fromhex(text)

    def path(self, name: str, default: str | None = None) -> Path:
        return self.folder / self.get(name, str, default)

    def optional_path(self, name: str) -> Path | None:
        return self.path(name) if name in self else None

    def table(self, name: str, known: str) -> _Table:
        return self._child(self.get(name, dict), f"[{name}]", known)

    def tables(self, name: str, known: str) -> Iterator[_Table]:
        if not (found := self.get(name, list[dict[str, Any]], [])):
            self.refuse(f"there are no {name}")
        for number, values in enumerate(found, 1):
            yield self._child(values, f"{name.removesuffix('s')} {number}", known)

    def _child(self, values: Mapping[str, Any], name: str, known: str) -> _Table:
        return _Table(values, f"{self.where}, {name}", folder=self.folder).check_keys(known.split())


def load_config(path: Path) -> Config:
    """Read and check a file, and the dictionaries that it names. Raises BadConfiguration."""
    try:
        text = decode_text(read_bounded(path), str(path), error=BadConfiguration)
    except OSError as error:
        why, hint = error.strerror or str(error), "Make one with: p2pledger fix init"
        raise BadConfiguration("the configuration cannot be read", where=str(path), why=why, hint=hint) from None
    return config_of(parse_toml_file(text, str(path), "the configuration", error=BadConfiguration), path)


def config_of(values: Mapping[str, Any], path: Path) -> Config:
    """Check the tables of the file at ``path``. Raises BadConfiguration."""
    top = _Table(values, str(path), folder=path.parent)
    top.check_keys(("host", "port", "store", "max_order_age_s", "tls", "ledger", "tenants"))
    host, tls = top.get("host", str, "127.0.0.1"), None
    if "tls" in top:
        table = top.table("tls", "certificate key client_authority")
        tls = Tls(table.path("certificate"), table.path("key"), table.optional_path("client_authority"))
    elif not _is_loopback(host):
        top.refuse(f"without TLS the gateway listens on loopback only, not on {host!r}", "Add a [tls] table")
    tenants: dict[str, TenantConfig] = {}
    dictionaries = cache(read_dictionary_files)
    for table in top.tables("tenants", "party key comp_id venue mic venues assets sessions"):
        tenant = _tenant(table, tls, dictionaries)
        if tenants.setdefault(tenant.comp_id, tenant) is not tenant:
            table.refuse(f"two tenants have the comp_id {tenant.comp_id!r}")
    ledger = _ledger(top.table("ledger", "directory host port genesis node_key"))
    port, age_s = top.number("port", DEFAULT_PORT, 0, 65_535), top.number("max_order_age_s", 300, 1, 7 * 86_400)
    return Config(host, port, top.path("store", "store"), tls, ledger, tuple(tenants.values()), age_s)


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _ledger(table: _Table) -> LedgerConfig:
    if "directory" not in table:
        address = table.get("host", str), table.number("port", None, 1, 65_535)
        return LedgerConfig(None, *address, table.path("genesis"), table.digest("node_key") or None)
    if any(name in table for name in ("host", "port", "genesis", "node_key")):
        table.refuse("give either directory, or host, port and genesis")
    return LedgerConfig(table.path("directory"))


type _ReadDictionary = Callable[[Path, Path | None], tuple[Dictionary, tuple[Definition, ...]]]


def _tenant(table: _Table, tls: Tls | None, dictionaries: _ReadDictionary) -> TenantConfig:
    party = table.get("party", str)
    comp_id, sessions = table.get("comp_id", str, party), dict[str, SessionConfig]()
    known = "comp_id version rights accounts username password_hash certificate_sha256 ignored_tags dictionary"
    known += " transport_dictionary request_quota_mib message_quota_mib cancel_on_disconnect reuse_order_ids time_zone"
    known += " portable_security_list require_face_value"
    for each in table.tables("sessions", known):
        session = _session(each, comp_id, tls, dictionaries)
        if sessions.setdefault(session.settings.name, session) is not session:
            each.refuse(f"the session {session.settings.name} is defined twice")
    venue, assets = table.get("venue", str, ""), tuple(table.get("assets", list[str], []))
    key, mic = table.path("key"), table.get("mic", str, "")
    venues = table.get("venues", dict[str, str], {})
    return TenantConfig(party, key, comp_id, tuple(sessions.values()), venue, assets, mic, venues)


def _session(table: _Table, own: str, tls: Tls | None, dictionaries: _ReadDictionary) -> SessionConfig:
    if (version := VERSIONS.get(table.get("version", str).replace(" ", "").upper())) is None:
        table.refuse('version must be "4.4" or "5.0SP2"')
    rights = table.get("rights", list[str], [])
    if not rights or not set(rights) <= set(Right):
        table.refuse(f"rights must list some of {', '.join(Right)}")
    if isinstance(table.values.get("accounts"), dict):
        accounts = table.get("accounts", dict)
    else:
        accounts = {name: name for name in table.get("accounts", list[str], [])}
    needs_accounts = set(rights) != {Right.MARKET_DATA}
    if (needs_accounts and not accounts) or not all(type(name) is str and name for name in accounts.values()):
        table.refuse("accounts must name at least one account", 'Write ["broker-1"], or { "A1" = "broker-1" }')
    for text, name in accounts.items():
        if not re.fullmatch("[ -~]{1,64}", text) or (text == ALL) != (name == ALL):
            hint = 'Map a value of Account (1) to it: { "A1" = "the name" }'
            table.refuse(f"the account {text!r} is not 1 to 64 printable ASCII characters", hint)
    password_hash, certificate = table.get("password_hash", str, ""), table.digest("certificate_sha256")
    if not (_PASSWORD_HASH.fullmatch(password_hash) if password_hash else certificate):
        what = "password_hash is not an Argon2id hash" if password_hash else "password_hash is missing"
        table.refuse(what, "Make one with: p2pledger fix password")
    if certificate and not (tls and tls.client_authority):
        table.refuse("certificate_sha256 needs client_authority in [tls]")
    dictionary, transport = table.optional_path("dictionary"), table.optional_path("transport_dictionary")
    if transport and not dictionary:
        table.refuse("transport_dictionary needs dictionary")
    theirs = table.get("comp_id", str)
    request_quota = table.number("request_quota_mib", _REQUEST_QUOTA_MIB, 1, _MAX_QUOTA_MIB) * _MIB
    message_quota = table.number("message_quota_mib", DEFAULT_QUOTA_BYTES // _MIB, 1, _MAX_QUOTA_MIB) * _MIB
    try:
        read, definitions = dictionaries(dictionary, transport) if dictionary else (None, ())
        settings = Settings(version, own, theirs, read, quota_bytes=message_quota, transient_types=_MARKET_DATA)
    except BadConfiguration as error:
        error.where = error.where or table.where
        raise
    login = table.get("username", str, ""), password_hash, certificate
    ignored = frozenset(table.get("ignored_tags", list[int], []))
    cancels, reuses = table.get("cancel_on_disconnect", bool, False), table.get("reuse_order_ids", bool, False)
    if (cancels or reuses) and Right.ORDERS not in rights:
        table.refuse(
            f'{"cancel_on_disconnect" if cancels else "reuse_order_ids"} needs "orders" in the session\'s rights'
        )
    zone, is_portable = _time_zone(table, is_needed=reuses), table.get("portable_security_list", bool, False)
    return SessionConfig(
        settings,
        frozenset(map(Right, rights)),
        accounts,
        *login,
        ignored,
        request_quota,
        cancels,
        reuses,
        zone,
        is_portable,
        table.get("require_face_value", bool, True),
        definitions,
    )


def _time_zone(table: _Table, *, is_needed: bool) -> tzinfo:
    if "time_zone" not in table:
        return UTC
    if not is_needed:
        table.refuse("time_zone needs reuse_order_ids")
    name = table.get("time_zone", str)
    try:
        return ZoneInfo(name)
    except ZoneInfoNotFoundError, ValueError, OSError:
        table.refuse(f"there is no time zone {name!r}", 'Write a name such as "Asia/Shanghai"')
