"""The view of all rules in force, as uniform entries: two heights can be compared without knowing the sections."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.parameters_in_force import parameters_by_name
from p2pledger.engine.ledger.rules_in_force import next_activation
from p2pledger.engine.ledger.tables import NOBODY, Party, Register, ValidatorsRow, validators_key
from p2pledger.market.conditions.membership import ReaderRow, SuccessorRow, is_expelled
from p2pledger.market.conditions.parties import roles_in_force
from p2pledger.market.conditions.permissions import permissions_of
from p2pledger.market.conditions.rulebook import ARTICLES, as_voted, name_of
from p2pledger.market.features.governance.rows import BylawRow, operator_at, voting_rule
from p2pledger.market.features.parties.registration import GRANTED_BY_DEPOSITORIES
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.readers import is_closed
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX, Fields
from p2pledger.primitives.market.changes import Question
from p2pledger.primitives.market.definitions import is_well_formed, read_definitions
from p2pledger.primitives.market.governance import Propose
from p2pledger.primitives.notation.values import OPERATIONS_BY_NAME
from p2pledger.primitives.responses.governance import Rulebook, RuleLine
from p2pledger.primitives.schema.properties import Role
from p2pledger.primitives.text.dates import time_text


def rulebook(read: Reading, fields: Fields) -> Rulebook:
    """The rules in force after the block that is read."""
    sections = (_network, _validators, _voting, _members, _keepers, _articles)
    return Rulebook(tuple([line for section in sections for line in section(read)]))


def _line(section: str, name: str, /, **facts: object) -> RuleLine:
    return RuleLine(section, name, tuple(facts.items()))


def _first_height(read: Reading, epoch: int) -> int:
    return min(epoch * read.block.spec.parameters.epoch_blocks + 1, U64_MAX)


def _network(read: Reading) -> Iterator[RuleLine]:
    block = read.block
    yield _line("network", "id", value=block.spec.network_id.hex())
    yield _line("network", "engine", value=block.spec.engine)
    yield _line("network", "reading", value="closed" if is_closed(read.books) else "open")
    yield _line("network", "rules_version", value=block.rules_version)
    if (coming := next_activation(read.version, block.rules_version)) is not None:
        yield _line("network", "next_rules_version", value=coming[0], from_height=_first_height(read, coming[1]))
    for name, value in parameters_by_name(read.books).items():
        yield _line("parameters", name, value=value)


def _validators(read: Reading) -> Iterator[RuleLine]:
    epoch = read.block.spec.epoch_of(read.block.height)
    seats = sorted(read.books.validators_in_force(epoch).members, key=lambda seat: seat.name)
    names = [seat.name for seat in seats]
    for seat in seats:
        name = seat.name if names.count(seat.name) == 1 else f"{seat.name} {seat.key.hex()[:16]}"
        yield _line("validators", name, key=seat.key.hex(), weight=seat.weight)
    for key, row in read.books.rows(ValidatorsRow, after=validators_key(epoch)):
        later = int.from_bytes(key, "big")
        seated = tuple(sorted(seat.name for seat in row.members))
        yield _line("next_validators", f"epoch {later}", names=seated, from_height=_first_height(read, later))


def _voting(read: Reading) -> Iterator[RuleLine]:
    if not Propose.exists_in(read.block.rules_version):
        return
    for question in Question:
        rule = voting_rule(read.books, question)
        yield _line(
            "voting",
            question.name.lower(),
            method=rule.method.name.lower(),
            threshold=rule.threshold,
            quorum=rule.quorum,
            deadline_s=rule.deadline_s,
            time_lock_s=rule.time_lock_s,
            default=rule.default.name.lower(),
        )
    if (operator := operator_at(read.books, read.block.time_ms)) is not None:
        powers = tuple([power.name.lower() for power in operator.powers])
        yield _line("operator", read.name(operator.member), powers=powers, until=time_text(operator.until_ms))
    for _, bylaw in read.books.rows(BylawRow):
        definitions = read_definitions(bylaw.name, bylaw.text)
        for version in sorted({each.version for each in definitions}):
            hashes = tuple([each.sha256 for each in definitions if each.version == version])
            yield _line("definitions", version, sha256=hashes)
        if not definitions or not is_well_formed(bylaw.name, bylaw.text):
            yield _line("bylaws", bylaw.name, text=bylaw.text)


def _members(read: Reading) -> Iterator[RuleLine]:
    """Yield the members and readers. Parties that are only investors are left out, since there may be millions."""
    rows = Books(read.version).rows(Party)  # The reader's state would check each investor, only for it to be dropped.
    parties = [(row.name, key, row) for key, row in rows if row.roles != (Role.INVESTOR,)]
    parties.sort(key=lambda party: party[:2])
    for name, account, row in parties:
        yield _line("members", name, roles=row.roles, expelled=is_expelled(read.books, account))
    for name, _, row in parties:
        offices = tuple([role for role in row.roles if role not in GRANTED_BY_DEPOSITORIES])
        if offices and row.sponsor != NOBODY and read.block.has(Gate.VOTED_POWERS):
            suspended = tuple([role for role in offices if role not in roles_in_force(read.books, row)])
            yield _line(
                "unconfirmed_offices",
                name,
                roles=offices,
                suspended=suspended,
                sponsor=read.owner_or_digits(row.sponsor),
            )
    for key, reader in read.books.rows(ReaderRow):
        yield _line("readers", reader.name, key=key[1:33].hex())


def _keepers(read: Reading) -> Iterator[RuleLine]:
    for code, register in read.books.rows(Register):
        name = code.rstrip(b"\0").decode()
        yield _line("registers", name, keeper=read.name(register.depository), title=register.name)
    for key, row in read.books.rows(SuccessorRow):
        yield _line("successors", read.name(key[1:33]), successor=read.name(row.successor))


def _articles(read: Reading) -> Iterator[RuleLine]:
    for article in ARTICLES:
        known = tuple(
            [name for name in article.operations if OPERATIONS_BY_NAME[name].exists_in(read.block.rules_version)]
        )
        if known:
            roles = tuple([role.value for role in as_voted(read.books, article).roles])
            yield _line(
                "articles", article.name, roles=roles, keeper=article.keeper, fixed=article.fixed, operations=known
            )
    for name, row in permissions_of(read.books):
        yield _line(
            "permissions",
            name,
            effect=row.effect.name.lower(),
            operations=tuple([name_of(code) or str(code) for code in row.operations]),
            role=row.role.name.lower(),
            party=read.name(row.party or None),
            instrument_class=row.instrument_class,
            register=row.register.rstrip(b"\0").decode("ascii", "replace"),
            most_amount=row.most_amount,
            from_ms=row.from_ms,
            until_ms=row.until_ms,
            by="governance" if row.by == NOBODY else read.owner_or_digits(row.by),
        )
