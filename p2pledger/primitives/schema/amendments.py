"""The schema of an *amendment*: an operation or a governance change that replaces the terms of an existing record.

An amendment states all terms, so that each signer sees everything that it agrees to. Its author names only those that
change, and a client fills in the others from the ledger (``notation/amendments.py``). Two last fields then tie the
amendment to the terms that were read, from rules version 10 on:

    replaced_digest   the hash of those terms, or of their absence
    changed_terms     the names of the terms that differ from them

The ledger refuses an amendment unless both fit the terms in force. So a concurrent or late amendment undoes no other,
and a node that reports false terms can only cause a refusal. Without these fields, an amendment replaces whatever is in
force.

A record usually has one *version* of its terms. It has two if a term has no single value to keep, such as guardians
with a pending change. The author must name the terms in which the versions differ.

If an amendment overwrites more than the terms, the version ends with that state (``WithState``). So the digest covers
it, and a late amendment neither reopens a link that was closed meanwhile nor restores its former validators.
"""

from __future__ import annotations

from collections.abc import Iterable
from hashlib import sha256
from typing import Annotated, Any, Final, NamedTuple, cast

from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import encode
from p2pledger.primitives.frozen_records import cache_per_class, replace
from p2pledger.primitives.schema import fields
from p2pledger.primitives.schema.schemas import OPTIONAL, SchemaFields, schema_of, since, within

_DIGEST_TAG: Final = b"p2pledger/terms/1"

_SINCE: Final = since(Gate.GUARDED_AMENDMENTS.since)

GUARD_FIELDS: Final = {
    "changed_terms": "The terms that an amendment changes. Clients fill it in (rules version 10).",
    "replaced_digest": "The hash of the terms that an amendment replaces. Clients fill it in (rules version 10).",
}
"""The last fields of every amendment, with their meanings."""

ChangedTerms = Annotated[tuple[Annotated[str, fields.Text("term", 1, 32)], ...], within(0, 32), _SINCE]
ReplacedDigest = Annotated[bytes, fields.Digest("digest"), OPTIONAL, _SINCE]

TermVersions = tuple[tuple[bytes, ...], ...]
"""The versions of a record's terms, each with the encoded value of every term. It is empty without a record."""


class WithState(NamedTuple):
    """The terms of a record, and the numbers that describe whatever else an amendment would overwrite."""

    terms: object
    state: tuple[int, ...]


@cache_per_class
def key_fields(kind: type[Any]) -> SchemaFields:
    """Return the fields that identify the record that an amendment replaces."""
    return tuple([field for field in schema_of(kind) if field.name in kind.amends.key])


@cache_per_class
def term_fields(kind: type[Any]) -> SchemaFields:
    """Return the fields that an amendment keeps unless it names them."""
    others = (*kind.amends.key, *kind.amends.own, *GUARD_FIELDS)
    return tuple([field for field in schema_of(kind) if field.name not in others])


def stated_fields(kind: type[Any]) -> SchemaFields:
    """Return the fields of any operation or change that its author can state: all but the guard fields."""
    return tuple([field for field in schema_of(kind) if field.name not in GUARD_FIELDS])


def is_term(kind: type[Any], field: fields.Field) -> bool:
    """Return whether a field of any operation or change is a term, which an amendment may omit."""
    return kind.amends is not None and field in term_fields(kind)


def key_of(amendment: Any) -> tuple[Any, ...]:
    return tuple([getattr(amendment, field.name) for field in key_fields(type(amendment))])


def encode_terms(kind: type[Any], versions: Iterable[object]) -> TermVersions:
    """Encode versions of a record. Each is a row or an amendment, with an attribute for every term, or WithState."""
    terms = term_fields(kind)
    return tuple([_encode_version(terms, each) for each in versions])


def _encode_version(terms: SchemaFields, version: object) -> tuple[bytes, ...]:
    if isinstance(version, WithState):
        return (*_encode_version(terms, version.terms), encode(version.state))
    return tuple([encode(term.encode(getattr(version, term.name))) for term in terms])


def changed_terms(amendment: Any, present: TermVersions) -> tuple[str, ...]:
    """Return the names of the terms in which an amendment differs from some present version."""
    [stated] = encode_terms(type(amendment), [amendment])
    terms = enumerate(term_fields(type(amendment)))
    return tuple([term.name for at, term in terms if any(version[at] != stated[at] for version in present)])


def with_guard[RecordT](amendment: RecordT, present: TermVersions) -> RecordT:
    """Return an amendment that applies only while these terms are in force."""
    return _with_fields(amendment, changed_terms(amendment, present), sha256(_DIGEST_TAG + encode(present)).digest())


def without_guard[RecordT](amendment: RecordT) -> RecordT:
    return _with_fields(amendment, (), b"")


def _with_fields[RecordT](amendment: RecordT, changed: tuple[str, ...], digest: bytes) -> RecordT:
    guarded: RecordT = replace(cast("Any", amendment), changed_terms=changed, replaced_digest=digest)
    return guarded


def is_guarded(record: Any) -> bool:
    """Return whether an operation or a change is an amendment with a guard field."""
    return record.amends is not None and bool(record.replaced_digest or record.changed_terms)
