"""Completes an amendment with the present terms that its author has not named (``schema/amendments.py``)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from p2pledger.client.risks import Risk, confirm_risk
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.notation.amendments import parse_amendment, parse_key
from p2pledger.primitives.notation.operations import WITHOUT, format_value
from p2pledger.primitives.notation.removals import (
    Removals,
    identity_field,
    identity_of,
    present_identities,
    split_removals,
)
from p2pledger.primitives.responses.amendments import AMENDED_TERMS_VIEW, AmendedTerms
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.queries import ViewAnswer
from p2pledger.primitives.schema.amendments import (
    TermVersions,
    encode_terms,
    key_fields,
    key_of,
    term_fields,
    with_guard,
)
from p2pledger.primitives.schema.fields import Day, Field
from p2pledger.primitives.schema.schemas import ListOf, Operation
from p2pledger.primitives.text.dates import DAY_MS

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.primitives.notation.values import Names

_NO_FIELDS: Final[Mapping[str, Any]] = {}
_MAX_SHOWN_ITEMS: Final = 10


async def build_amendment[AmendmentT](
    client: Client,
    kind: type[AmendmentT],
    fields: Mapping[str, Any],
    names: Names,
    salt: bytes = b"",
    *,
    earlier: Sequence[object] = (),
    first_terms: Mapping[str, Any] = _NO_FIELDS,
) -> AmendmentT:
    """Build an amending operation or governance change from the fields that its author names.

    It builds on the last amendment of the same record among the ``earlier`` ones of its transaction or proposal.
    ``first_terms`` replace the schema's defaults for a new record. Raises InvalidInput, or RequestFailed
    ``not_entitled`` if terms that the client may not read could be lost.
    """
    now_ms = client.signing_clock.now_ms()
    key = parse_key(kind, fields, names)
    if key is None or fields.get("replaced_digest"):  # A new record, or a complete amendment in its text form.
        return parse_amendment(kind, {**first_terms, **fields}, names, salt, (), now_ms)
    if same := [each for each in earlier if type(each) is kind and key_of(each) == key]:
        present = encode_terms(kind, same[-1:])
        amendment = parse_amendment(kind, fields, names, salt, present, now_ms)
        confirm_dropped_items(amendment, present, names, now_ms, fields)
        return amendment
    can_guard = await client.signing_clock.is_in_force(Gate.GUARDED_AMENDMENTS)
    try:
        present = await fetch_terms(client, kind, key)
    except RequestFailed as refusal:
        omitted = [term.name for term in term_fields(kind) if term.name not in fields]
        if refusal.code != "not_entitled":
            raise
        if omitted and not can_guard:
            raise RequestFailed(
                "the amendment would reset the terms that you did not give",
                why=refusal.what,
                hint=f"Give {', '.join(omitted)} too, or let a party that may read the terms send it",
                code=refusal.code,
            ) from None
        # All terms replace whatever is in force. Fewer can only be first terms, or the ledger refuses them.
        present, can_guard = (), bool(omitted)
    amendment = parse_amendment(kind, fields if present else {**first_terms, **fields}, names, salt, present, now_ms)
    confirm_dropped_items(amendment, present, names, now_ms, fields)
    return with_guard(amendment, present) if can_guard else amendment


def confirm_dropped_items(
    amendment: Any, present: TermVersions, names: Names, now_ms: int, fields: Mapping[str, Any] = _NO_FIELDS
) -> None:
    """Raise InvalidInput ``risk_not_accepted`` if a list omits present items: its author may have meant to add one.

    The ``fields`` from which the amendment was parsed may name items to remove.
    """
    _, removals = split_removals(type(amendment), fields, names)
    for risk in describe_dropped_items(amendment, present, names, now_ms, removals):
        confirm_risk(
            Risk.DROPPED_ITEM, risk, f"Give all items that the list keeps. To remove one, write it as '{WITHOUT}ITEM'"
        )


def describe_dropped_items(
    amendment: Any, present: TermVersions, names: Names, now_ms: int, removals: Removals = _NO_FIELDS
) -> Iterator[str]:
    """Yield a sentence for each list that loses other items than its ``removals``."""
    for term, identity, lost in find_dropped_items(amendment, present, now_ms):
        if keys := [key for key in lost if key not in removals.get(term, ())]:
            shown = ", ".join(str(format_value(identity, key, names)) for key in keys[:_MAX_SHOWN_ITEMS])
            more = f" and {len(keys) - _MAX_SHOWN_ITEMS} more" if keys[_MAX_SHOWN_ITEMS:] else ""
            yield f"the new {term} would drop {shown}{more}"


def find_dropped_items(amendment: Any, present: TermVersions, now_ms: int) -> list[tuple[str, Field, list[Any]]]:
    """Return each of ``Amends.lists`` that loses items, with the field that identifies an item, and its lost values.

    An empty list is an explicit removal. A date that is past in every time zone protects nobody. A timetable that is
    no shorter has only moved its phases.
    """
    found = []
    for at, term in enumerate(term_fields(type(amendment)) if amendment.amends.lists else ()):
        if not (isinstance(term, ListOf) and term.name in amendment.amends.lists and getattr(amendment, term.name)):
            continue
        before = present_identities(term, [version[at] for version in present])
        if term.name == "timetable" and len(amendment.timetable) >= len(before):
            continue
        lost = sorted(before - {identity_of(term, each) for each in getattr(amendment, term.name)})
        identity = identity_field(term)
        if isinstance(identity, Day):
            lost = [day for day in lost if day >= now_ms // DAY_MS - 1]
        if lost:
            found.append((term.name, identity, lost))
    return found


def require_separate_records(transactions: Iterable[Sequence[Operation]], noun: str) -> None:
    """Refuse independent transactions with different amendments of one record, since one would undo the other.

    ``noun`` is the caller's word for such a transaction.
    """
    firsts: dict[object, tuple[int, Operation]] = {}
    for number, operations in enumerate(transactions, start=1):
        for operation in operations:
            if operation.amends:
                first, other = firsts.setdefault((type(operation), key_of(operation)), (number, operation))
                if first != number and other != operation:
                    what = f"{noun}s {first} and {number} amend the same record"
                    raise InvalidInput(what, hint=f"Name all its changes in one {noun}", code="bad_arguments")


async def fetch_terms(client: Client, kind: type[Any], key: Sequence[Any]) -> TermVersions:
    """Return the present terms of the record that an amendment with this key would replace."""
    [terms] = await fetch_all_terms(client, [(kind, key)])
    if isinstance(terms, RequestFailed):
        raise terms
    return terms


async def fetch_all_terms(
    client: Client, records: Sequence[tuple[type[Any], Sequence[Any]]]
) -> list[TermVersions | RequestFailed]:
    """Return the present terms or the node's refusal for each kind and key, in one request."""
    queries = []
    for kind, key in records:
        encoded = encode(tuple([field.encode(value) for field, value in zip(key_fields(kind), key, strict=True)]))
        queries.append(("view", (AMENDED_TERMS_VIEW, (not issubclass(kind, Operation), kind.code, encoded))))
    answers = await client.read_shared(ViewAnswer, queries)
    return [
        answer if isinstance(answer, RequestFailed) else _terms_in(answer, kind)
        for (kind, _), answer in zip(records, answers, strict=True)
    ]


def _terms_in(answer: ViewAnswer, kind: type[Any]) -> TermVersions:
    versions = unpack(AmendedTerms, answer.statement).versions
    count = len(term_fields(kind))
    if any(len(version) not in (count, count + 1) for version in versions):  # A link may add its state.
        raise PeerFault("the node returned the terms of another kind of record", code="malformed")
    return versions
