"""Parses and formats a single field value. Lists, records and operations are in ``operations.py``."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import cached_property
from typing import Any, Final

from p2pledger.primitives.chain.transactions import CORE_OPERATIONS, all_operations, operation_with_code
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.names import (
    account_of_key,
    asset_id,
    asset_text,
    genesis_account_id,
    match_known_name,
    register_code,
    suggest_account,
    suggest_name,
)
from p2pledger.primitives.notation.descriptions import (
    PlainValue,
    describe_expected,
    invalid_value_error,
    suggest_closest,
)
from p2pledger.primitives.notation.quoting import party_label, quote_name, split, unquote_name
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.fields import (
    Account,
    Amount,
    AssetName,
    Blob,
    Choice,
    Day,
    Digest,
    Field,
    Instrument,
    Lei,
    Number,
    OperationCode,
    Price,
    PublicKey,
    Quantity,
    Rate,
    Reference,
    RegisterCode,
    Salt,
    Signature,
    SigningPolicy,
    Switch,
    Text,
    TimeMs,
    TimeOfDay,
    UtcOffset,
    Weekday,
)
from p2pledger.primitives.schema.schemas import Operation, operation_name
from p2pledger.primitives.text.amounts import (
    amount_text,
    parse_amount,
    parse_explicit_amount,
    parse_smallest_units,
    units_without_asset,
)
from p2pledger.primitives.text.dates import WEEKDAYS, day_text, offset_text, time_of_day_text, time_text
from p2pledger.primitives.text.prices import price_text, read_price
from p2pledger.primitives.text.rates import rate_text, read_rate
from p2pledger.primitives.text.typed_text import NoteCallback, ignore_note, normalise_characters, normalise_number
from p2pledger.primitives.text.typed_times import (
    read_day,
    read_time,
    read_time_of_day,
    read_utc_offset,
    read_weekday,
)

_CORE_OPERATIONS_BY_NAME: Final = {operation_name(kind): kind for kind in CORE_OPERATIONS}


class _OperationsByName(Mapping[str, type[Operation]]):
    """The operation classes by name. The market's operations are imported only if a name is not a core operation's."""

    @cached_property
    def _all(self) -> dict[str, type[Operation]]:
        return {operation_name(kind): kind for kind in all_operations().values()}

    def __getitem__(self, name: str) -> type[Operation]:
        return _CORE_OPERATIONS_BY_NAME.get(name) or self._all[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._all)

    def __len__(self) -> int:
        return len(self._all)


OPERATIONS_BY_NAME: Final[Mapping[str, type[Operation]]] = _OperationsByName()
"""The operations by the names that people use."""

_INSTRUMENT_PATTERN: Final = re.compile(r"[A-Z0-9]{1,12}")
_HEX_32_PATTERN: Final = re.compile(r"[0-9a-fA-F]{64}")
_CODE_PATTERN: Final = re.compile(rb"[A-Z0-9]+\0*")
_BOOLEAN_WORDS: Final = {"on": True, "off": False, "true": True, "false": False, "yes": True, "no": False}
_INVISIBLE_PATTERN: Final = re.compile(r"[\x00-\x08\x0b-\x1f\x7f]")
_DISTANT_DAY_PATTERN: Final = re.compile(r"day\+([0-9]{7,10})")
"""A day after the year 9999, which has no date."""
_UNITS_SUFFIX: Final = " units"
_UNLIMITED_WORDS: Final = frozenset({"all", "any"})
_MAX_DIGITS: Final = 30
"""The maximum length of a number, including thousands separators."""
_POLICY_PATTERN: Final = re.compile(r"(\d{1,20}) of (.+?)(?: version (\d{1,20}))?", re.ASCII | re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class NamedBook:
    """The terms of an order book that are needed to read a trading order."""

    name: str
    security: bytes
    money: bytes
    quoted_per: int


@dataclass(frozen=True, slots=True)
class Names:
    """Resolves the names of parties, nodes and keys in both directions, and knows the decimals of assets.

    The account of a node's key, which earns its fees and rewards, is called ``node NAME``. A party cannot capture that
    spelling or an account's hexadecimal digits by registering them as its name: it is then written in double quotes.
    """

    accounts: Mapping[str, bytes] = dataclasses.field(default_factory=dict)
    decimals: Mapping[bytes, int] = dataclasses.field(default_factory=dict)
    echo: NoteCallback = dataclasses.field(default=ignore_note, repr=False, compare=False)
    """A callback that receives a note on how an ambiguous value was read."""
    nodes: Mapping[bytes, str] = dataclasses.field(default_factory=dict, kw_only=True)
    """Node names by key. If a name has several keys, the last is its current one."""
    prefixes: Mapping[str, tuple[bytes, ...]] = dataclasses.field(default_factory=dict, kw_only=True)
    """The accounts that match each hexadecimal prefix that has been looked up (``api/preparing/references.py``)."""
    keys: Mapping[str, bytes] = dataclasses.field(default_factory=dict, kw_only=True)
    """The public keys of the local key files, by the names in the files."""
    imitated: Collection[bytes] = dataclasses.field(default=(), kw_only=True)
    """The accounts whose hexadecimal identifier some party has registered as its own name."""
    whole_units: bool = dataclasses.field(default=False, kw_only=True)
    """Whether a plain integer means whole units even in ``counted`` fields. Otherwise it is refused there."""
    order_books: Mapping[bytes, NamedBook] = dataclasses.field(default_factory=dict, kw_only=True)
    """The order books that have been looked up, by identifier (``api/preparing/book_names.py``)."""
    program_calls: Mapping[tuple[bytes, bytes], str] = dataclasses.field(default_factory=dict, kw_only=True)
    """Readable descriptions of the program calls that have been looked up, by program and call data
    (``api/code/program_files.py``).
    """
    program_warnings: Mapping[bytes, str] = dataclasses.field(default_factory=dict, kw_only=True)
    """The warning to show to a program's callers, for each program that has been looked up."""
    records: Mapping[bytes, str] = dataclasses.field(default_factory=dict, kw_only=True)
    """The summaries of the records that have been looked up, by identifier (``api/reading/signer_context.py``)."""
    key_names: Mapping[bytes, Mapping[bytes, str]] = dataclasses.field(default_factory=dict, kw_only=True)
    """The names that accounts have given to their keys, by account and key, as far as they have been looked up."""
    labels: Mapping[bytes, str] = dataclasses.field(default_factory=dict, kw_only=True)
    """The labels of the accounts and securities that have been looked up (``api/reading/labels.py``)."""
    formats_labels: bool = dataclasses.field(default=False, kw_only=True)
    """Whether formatted fields show labels, which people read and the parser does not."""

    def account_label(self, account: bytes) -> str:
        """Return an account's name for people, such as ``Alder/Carla``; empty if only its identifier is known."""
        return self.labels.get(account) or self.name_of(account) or ""

    def display_name(self, account: bytes) -> str:
        """Return an account's name in text that only people read, also if no labels have been looked up."""
        name = self.name_of(account) or account.hex()
        return self.labels.get(account) or (party_label(name) if name == self.party_name(account) else name)

    def asset_label(self, asset: bytes) -> str:
        """Return an asset's name for people, such as ``Bond 2032 (DE0001102580@CSD)``."""
        return self.labels.get(asset) or asset_text(asset)

    def for_display(self) -> Names:
        """Return a resolver that formats fields with labels."""
        return dataclasses.replace(self, formats_labels=True)

    def name_of(self, account: bytes) -> str | None:
        """Return the name of a party or of a node's account, as ``find_account`` reads it back."""
        if name := self.party_name(account):
            return name if self._reserved_account(name.strip()) in (None, account) else quote_name(name)
        return next((f"node {name}" for key, name in self.nodes.items() if account_of_key(key) == account), None)

    def party_name(self, account: bytes) -> str | None:
        return next((name for name, held in self.accounts.items() if held == account), None)

    def parties_at(self, prefix: bytes) -> list[bytes]:
        """Return the parties whose accounts begin with these bytes, such as an address in a program."""
        return sorted({account for account in self.accounts.values() if account.startswith(prefix)})

    def names_within(self, text: str) -> Iterable[str]:
        """Return names of parties, including all those with separators that occur in the text of a list or record."""
        return self.accounts

    def similar_names(self, text: str) -> list[str]:
        """Return names of parties, from which to suggest one for this unknown name."""
        return list(self.accounts)

    def account_hint(self, text: str) -> str:
        """Return the hint for a text that names no account."""
        return suggest_account(text, self.similar_names(text))

    def with_party(self, name: str, account: bytes) -> Names:
        """Return a resolver that also knows a future party, unless its name is taken."""
        return dataclasses.replace(self, accounts={name: account, **self.accounts})

    def find_account(self, text: str) -> bytes | None:
        """Return the account that a text names, or None.

        The text may be ``node NAME``, 64 hexadecimal digits, a party's name, a member's name in the genesis, or a
        node's name.
        """
        name = text.strip()
        if begun := self.prefixes.get(name.lower()):
            # A party may have named itself after the digits of another's account.
            return _require_unique(
                name, "accounts", {*begun, self.accounts.get(match_known_name(name, self.accounts), begun[0])}
            )
        if account := self._reserved_account(name):
            return account
        if _HEX_32_PATTERN.fullmatch(name):
            return self.accounts.get(text) or bytes.fromhex(name)
        if (known := _match_name(text, self.accounts)) is not None:
            return self.accounts[known]
        if name.isprintable() and self.party_name(genesis_account_id(name)) is not None:
            return genesis_account_id(name)
        return account_of_key(key) if (key := self.find_node(name)) else None

    def _reserved_account(self, name: str) -> bytes | None:
        """Return the account for ``node NAME`` or an existing account's hexadecimal digits; otherwise None.

        These spellings take precedence over a party with the same name.
        """
        if name.startswith("node ") and (key := self.find_node(name[5:])):
            return account_of_key(key)
        if _HEX_32_PATTERN.fullmatch(name) and self.has_account(account := bytes.fromhex(name)):
            return account
        return None

    def has_account(self, account: bytes) -> bool:
        """Return whether an account exists.

        It is asked only about accounts whose hexadecimal digits are a party's name.
        """
        return account in self.imitated

    def find_key(self, text: str) -> bytes | None:
        """Return the public key that a text gives as 64 hexadecimal digits or as a local key file's name; else None."""
        if _HEX_32_PATTERN.fullmatch(text):
            return bytes.fromhex(text)
        return None if (known := _match_name(text, self.keys)) is None else self.keys[known]

    def find_node(self, name: str) -> bytes | None:
        """Return the present key of the node of this name."""
        keys = {known: key for key, known in self.nodes.items() if known}
        return keys.get(match_known_name(name, keys))

    def node_key(self, text: str) -> bytes:
        """Return the key of a node, given its name or at least 8 hexadecimal digits. InvalidInput ``unknown_node``."""
        if 8 <= len(text) < 64 and (begun := [key for key in self.nodes if key.hex().startswith(text.lower())]):
            return _require_unique(text, "keys", {*begun, self.find_node(text) or begun[0]})
        if key := bytes.fromhex(text) if _HEX_32_PATTERN.fullmatch(text) else self.find_node(text):
            return key
        hint = suggest_name(text, list(dict.fromkeys(self.nodes.values())))
        raise InvalidInput(f"there is no node {text!r}", hint=hint, code="unknown_node")

    def node_name(self, key: bytes) -> str:
        """Return the name of a node, or its key in hexadecimal."""
        return self.nodes.get(key) or key.hex()


def _require_unique(text: str, kinds: str, found: set[bytes]) -> bytes:
    if len(found) > 1:
        why = ", ".join(sorted(each.hex() for each in found))
        raise InvalidInput(f"{text} matches several {kinds}", why=why, hint="Give all digits", code="ambiguous")
    return found.pop()


def _match_name(text: str, known: Mapping[str, bytes]) -> str | None:
    """Return the known name that a text spells, bare or in quotes."""
    spellings = dict.fromkeys((text, unquote_name(text.strip())))
    exact = next((name for name in spellings if name in known), None)
    return exact or next((name for each in spellings if (name := match_known_name(each, known)) in known), None)


def is_core_operation(name: str) -> bool:
    """Return whether an operation of this name exists without the market. Dashes are read as underscores."""
    return name.replace("-", "_") in _CORE_OPERATIONS_BY_NAME


def default_salt(fields: Mapping[str, PlainValue], salt: bytes) -> bytes:
    """Return the salt of an operation that gives none: that of its own reference, or else ``salt``."""
    if (reference := fields.get("own_reference")) in (None, ""):
        return salt
    from p2pledger.primitives.market.instructions import own_reference_salt

    return own_reference_salt(str(reference).encode(errors="replace").decode())


def operation_kind(name: str) -> type[Operation]:
    """Return the operation class of this name, reading dashes as underscores.

    Raises InvalidInput ``unknown_operation``.
    """
    found = OPERATIONS_BY_NAME.get(name.replace("-", "_"))
    if found is None:
        hint = (
            suggest_closest(name.replace("-", "_"), OPERATIONS_BY_NAME) or "'p2pledger docs operations' lists them all"
        )
        raise InvalidInput(f"{name!r} is not an operation", hint=hint, code="unknown_operation")
    return found


def parse_scalar(field: Field, plain: PlainValue, names: Names, asset: bytes = b"") -> Any:
    """Parse a field that is neither a list nor a record. ``asset`` gives an amount its decimals."""
    if isinstance(field, Amount | TimeMs | Day) and field.zero:
        given = normalise_characters(plain).lower() if isinstance(plain, str) else plain
        if given == field.zero:
            return 0
        if isinstance(field, Amount) and field.zero in _UNLIMITED_WORDS:
            return _parse_limited_amount(field, plain, names, asset)
        if given == "0" or (type(given) is int and not given):
            names.echo(f"{field.name}: 0 was taken as {field.zero}")
            return 0
    match field:
        case Account():
            if isinstance(plain, str) and plain:
                if account := names.find_account(plain):
                    return account
                hint = names.account_hint(plain) or f"Expected {describe_expected(field)}"
                raise InvalidInput(f"there is no account {plain!r}", hint=hint, code="unknown_account")
            return _parse_bytes(field, plain, field.width, lambda text: None)
        case AssetName():
            return _parse_bytes(field, plain, field.width, asset_id)
        case RegisterCode():
            return _parse_bytes(field, plain, field.width, register_code)
        case Instrument():
            return _parse_bytes(field, plain, field.width, _parse_instrument)
        case Salt() | Reference() | Digest() | PublicKey() | Signature():
            return _parse_bytes(field, plain, field.width, lambda text: None)
        case Blob():
            data = _parse_bytes(field, plain, None, lambda text: None)
            if not field.least <= len(data) <= field.most:
                allowed = f"{field.least} to {field.most:,}" if field.least < field.most else field.most
                raise InvalidInput(f"field {field.name} has {len(data):,} bytes, not {allowed} bytes", code="bad_field")
            return data
        case OperationCode() if isinstance(plain, str) and not plain.isdecimal():
            return operation_kind(plain).code
        case Weekday():
            return _parse_integer(field, _parse_date_or_time(field, plain, read_weekday), field.least, field.most)
        case TimeOfDay():
            return _parse_integer(field, _parse_date_or_time(field, plain, read_time_of_day), field.least, field.most)
        case UtcOffset():
            return _parse_integer(field, _parse_date_or_time(field, plain, read_utc_offset), field.least, field.most)
        case Rate():
            return _parse_integer(field, _parse_date_or_time(field, plain, read_rate), field.least, field.most)
        case Price():
            given = repr(plain) if type(plain) is float else plain  # Files have numbers with decimals of their own.
            return _parse_integer(field, _parse_date_or_time(field, given, read_price), field.least, field.most)
        case Quantity() if isinstance(plain, str):
            return _parse_integer(field, plain.removesuffix(_UNITS_SUFFIX), field.least, field.most)
        case Number():
            return _parse_integer(field, plain, field.least, field.most)
        case Amount():
            return _parse_integer(field, _parse_amount(field, plain, names, asset), 0, 2**64 - 1)
        case TimeMs():
            return _parse_integer(field, _parse_date_or_time(field, plain, read_time), 0, 2**64 - 1)
        case Day() if isinstance(plain, str) and (distant := _DISTANT_DAY_PATTERN.fullmatch(plain)):
            return _parse_integer(field, distant[1], 0, 2**32 - 1)
        case Day():
            return _parse_integer(field, _parse_date_or_time(field, plain, read_day), 0, 2**32 - 1)
        case Choice():
            if isinstance(plain, str) and not plain.isdecimal():
                found = {member.name.lower(): member for member in field.members}.get(plain.lower().replace("-", "_"))
                if found is None:
                    raise invalid_value_error(field, plain)
                return found
            return field.kind(_parse_integer(field, plain, 0, len(field.members) - 1))
        case Switch():
            if type(plain) is bool:
                return plain
            if not isinstance(plain, str) or plain.lower() not in _BOOLEAN_WORDS:
                raise invalid_value_error(field, plain)
            return _BOOLEAN_WORDS[plain.lower()]
        case Lei() if isinstance(plain, str) and len(plain) == field.most and plain.endswith(("00", "01", "99")):
            why = f"it ends in {plain[-2:]}, and the check digits of an LEI are 02 to 98"
            hint = "Check it: no such LEI can have been issued"
            raise InvalidInput(f"{plain!r} is not an LEI", why=why, hint=hint, code="bad_field")
        case Text():
            if not isinstance(plain, str) or not _has_utf8_length(plain, field.least, field.most):
                raise invalid_value_error(field, plain)
            if unseen := _INVISIBLE_PATTERN.search(plain):
                what = f"field {field.name} holds {unseen[0]!r}, an invisible character"
                raise InvalidInput(what, hint="Type it again instead of pasting it", code="bad_field")
            return plain
        case SigningPolicy():
            return plain if isinstance(plain, Policy) else _parse_policy(field, plain, names)
        case _:
            raise NotImplementedError(field)


def _parse_bytes(field: Field, plain: PlainValue, width: int | None, named: Callable[[str], bytes | None]) -> bytes:
    """Parse bytes, hexadecimal digits or a name. The result has ``width`` bytes, or none if the field is optional."""
    given = plain
    if isinstance(plain, str):
        if re.fullmatch(r"([0-9a-fA-F]{2})*", plain) and width in (None, len(plain) // 2):
            plain = bytes.fromhex(plain)
        elif plain:
            plain = named(plain)
        else:
            plain = b""
    if not isinstance(plain, bytes) or (width is not None and len(plain) != width):
        if plain == b"" and getattr(field, "optional", False):
            return b""
        raise invalid_value_error(field, given)
    return plain


def _parse_instrument(text: str) -> bytes | None:
    return text.encode().ljust(12, b"\0") if _INSTRUMENT_PATTERN.fullmatch(text) else None


def _parse_integer(field: Field, plain: PlainValue, minimum: int, maximum: int) -> int:
    number = plain
    if type(plain) is float and plain.is_integer():
        number = int(plain)  # some tools write 3 as 3.0
    elif isinstance(plain, str) and len(plain) <= _MAX_DIGITS:
        try:
            whole, _, fraction = normalise_number(plain).partition(".")
        except ValueError:
            raise invalid_value_error(field, plain) from None
        number = int(whole) if fraction in ("", "0") else plain
    if type(number) is not int or not minimum <= number <= maximum:
        raise invalid_value_error(field, plain)
    return number


def _parse_limited_amount(field: Amount, plain: PlainValue, names: Names, asset: bytes) -> int:
    """Parse an amount whose encoding takes 0 for all units or for no limit. A computed zero means the opposite."""
    if units := _parse_integer(field, _parse_amount(field, plain, names, asset), 0, 2**64 - 1):
        return units
    why = f"the ledger would take 0 for '{field.zero}'"
    hint = f"Give an amount above 0, or write '{field.zero}' if you mean that"
    raise InvalidInput(f"field {field.name} cannot be 0", why=why, hint=hint, code="zero_amount")


def _parse_amount(field: Amount, plain: PlainValue, names: Names, asset: bytes) -> PlainValue:
    """Return the smallest units of an amount in any notation. A value that is not text is validated later."""
    if type(plain) is float:
        # Files have numbers with decimals of their own. 15 digits of them come through unharmed.
        plain = repr(plain)
        if not re.fullmatch(r"[\d.]{1,16}", plain):
            raise InvalidInput(
                f"{plain} is a floating-point number, which is not exact",
                where=field.name,
                hint="Write it in quotes",
                code="bad_amount",
            )
    if type(plain) is not int and not isinstance(plain, str):
        return plain
    try:
        return _parse_units(field, plain, names, asset)
    except InvalidInput as error:
        error.where = field.name
        raise


def _parse_units(field: Amount, plain: str | int, names: Names, asset: bytes) -> int:
    if field.counted and asset not in names.decimals:
        return units_without_asset(plain)
    if field.counted and names.whole_units:
        return parse_amount(str(plain), names.decimals[asset], asset_text(asset))
    if asset in names.decimals and (field.counted or type(plain) is int):
        return parse_explicit_amount(plain, names.decimals[asset], asset_text(asset))
    if not isinstance(plain, str):
        return plain
    if not asset or plain.endswith(_UNITS_SUFFIX):
        return parse_smallest_units(plain.removesuffix(_UNITS_SUFFIX))
    if asset not in names.decimals:
        what = f"the decimals of {asset_text(asset)} are not known, so {field.name} cannot be read"
        raise InvalidInput(
            what, hint="Check the asset's name, or write smallest units, as in '150 units'", code="unknown_asset"
        )
    return parse_amount(plain, names.decimals[asset], asset_text(asset))


def _parse_date_or_time(field: Field, plain: PlainValue, read: Callable[[str | int, NoteCallback], int]) -> int:
    """Parse a date, time, weekday or UTC offset, as people or files write it. A plain number is refused."""
    plain = dates_to_iso_text(plain)
    if type(plain) is not int and not isinstance(plain, str):
        raise invalid_value_error(field, plain)

    def refuse_number(reading: str) -> None:
        if isinstance(field, Weekday | Rate) or normalise_characters(str(plain)) != "0":
            raise ValueError(f"the unit of a plain number is in doubt: {reading}")

    try:
        return read(plain, refuse_number)
    except ValueError as error:
        raise InvalidInput(
            f"{str(plain)[:80]!r} is not valid for field {field.name}",
            why=str(error)[:200],
            hint=f"Expected {describe_expected(field)}",
            code="bad_field",
        ) from None


def dates_to_iso_text(plain: PlainValue) -> PlainValue:
    """Convert TOML's own dates and timestamps to ISO 8601 text, and return other values unchanged."""
    return plain.isoformat() if hasattr(plain, "isoformat") else plain


def _has_utf8_length(text: str, minimum: int, maximum: int) -> bool:
    try:
        return minimum <= len(text.encode()) <= maximum
    except UnicodeEncodeError:
        return False


def _parse_policy(field: Field, plain: PlainValue, names: Names) -> Policy:
    found = _POLICY_PATTERN.fullmatch(plain.strip()) if isinstance(plain, str) else None
    if found is None:
        raise invalid_value_error(field, plain)
    keys = []
    for part in [found[2]] if names.find_key(found[2]) else split(found[2], ","):
        name, _, weight = (part, "", "") if names.find_key(part) or ":" not in part else part.rpartition(":")
        if (key := names.find_key(name)) is None or not re.fullmatch(r"[0-9]{0,10}", weight):
            error = invalid_value_error(field, plain)
            if key is None and names.keys:
                error.why = f"{name[:80]!r} is neither a public key nor the name of a key file here"
            raise error
        keys.append((key, int(weight or 1)))
    total_weight = sum(weight for _, weight in keys)
    if len(dict(keys)) < len(keys):
        raise InvalidInput("this policy is not valid", why="it lists a key twice", code="bad_policy")
    if int(found[1]) > total_weight:
        why = f"it needs {found[1]} signatures, but its keys give only {total_weight}"
        raise InvalidInput("this policy is not valid", why=why, code="bad_policy")
    try:
        return Policy.decode((int(found[1]), tuple(sorted(keys)), int(found[3] or 1)))
    except PeerFault as fault:
        raise InvalidInput("this policy is not valid", why=str(fault), code="bad_policy") from None


def field_text(field: Field, value: Any, names: Names, asset: bytes = b"") -> str:
    """Format a single value for display, in a form that ``parse_scalar`` reads back."""
    if isinstance(field, Amount | TimeMs | Day) and field.zero and not value:
        return field.zero
    match field:
        case Account() | AssetName() if names.formats_labels and names.labels.get(value):
            return names.labels[value]
        case Account() if names.formats_labels and value:
            return names.display_name(value)
        case Account():
            return (names.name_of(value) if value else "") or bytes.hex(value)
        case AssetName():
            return asset_text(value) if value else ""
        case RegisterCode() | Instrument():
            return bytes.decode(value.rstrip(b"\0")) if _CODE_PATTERN.fullmatch(value) else bytes.hex(value)
        case OperationCode():
            return operation_name(kind) if (kind := operation_with_code(value)) else str(value)
        case Weekday():
            return WEEKDAYS[value]
        case TimeOfDay():
            return time_of_day_text(value)
        case UtcOffset():
            return offset_text(value)
        case Rate():
            return rate_text(value)
        case Price():
            return price_text(value)
        case Quantity():
            return f"{value:,}{_UNITS_SUFFIX}"
        case Amount():
            if asset in names.decimals:
                return amount_text(value, names.decimals[asset])
            return f"{value:,}{_UNITS_SUFFIX if asset or (field.counted and value) else ''}"
        case TimeMs():
            return time_text(value)
        case Day():
            text = day_text(value)
            return f"day+{text}" if text.isdecimal() else text
        case Choice():
            return field.kind(value).name.lower()
        case Switch():
            return "on" if value else "off"
        case SigningPolicy():
            keys = ", ".join(f"{key.hex()}{'' if weight == 1 else f':{weight}'}" for key, weight in value.keys)
            return f"{value.threshold} of {keys} version {value.version}"
        case _:
            return value.hex() if isinstance(value, bytes) else str(value)
