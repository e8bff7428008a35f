"""Applies the changes of one option. A dry run executes the same code and discards its writes.

Any voter can request a dry run, so it skips a costly step that cannot fail: updating all asset and account flags.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import astuple
from typing import Any, Final

from p2pledger.engine.ledger.approvals import EPOCHS_AHEAD
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rules_in_force import RulesRow
from p2pledger.engine.ledger.tables import NOBODY
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.amendments import apply_guarded
from p2pledger.market.conditions.applications import schedule_upgrade, set_python
from p2pledger.market.conditions.lookalikes import require_unlike_founders
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.parties import has_role, party_named, powers_need_votes
from p2pledger.market.conditions.rulebook import ARTICLES, ArticleRow
from p2pledger.market.features.governance import keepers, ledger_links, members
from p2pledger.market.features.governance.activation import activation_bounds
from p2pledger.market.features.governance.amendments import CHANGE_TERMS
from p2pledger.market.features.governance.parameters import change_parameters
from p2pledger.market.features.governance.rows import (
    BylawRow,
    OperatorRow,
    VotingRuleRow,
    proposal_numbered,
    put_proposal,
    voting_rule,
)
from p2pledger.market.features.governance.seats import Seats
from p2pledger.market.features.parties.registration import GRANTED_BY_DEPOSITORIES
from p2pledger.market.features.validators.staking import STAKED_ENGINES, issue_native
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market import changes as to
from p2pledger.primitives.market.changes import CONSTITUTIONAL_CATEGORIES, Change, Question
from p2pledger.primitives.market.definitions import find_malformed_entry, is_well_formed
from p2pledger.primitives.market.lookalikes import is_valid_name
from p2pledger.primitives.market.parties import Effect, SetPermission
from p2pledger.primitives.names import genesis_account_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.governance import ProposalStatus
from p2pledger.primitives.schema.amendments import is_guarded
from p2pledger.primitives.schema.properties import Role
from p2pledger.primitives.text.dates import DAY_MS

_LONGEST_TERM_MS: Final = 366 * DAY_MS
_MAX_BYLAWS: Final = 64


def decoded(changes: Sequence[bytes], rules_version: int = NEWEST_RULES) -> list[Change]:
    """Decode a proposal's changes, or refuse with ``bad_proposal``.

    A change that needs a later rules version counts as malformed, as it would for an older release.
    """
    with suppress(PeerFault):
        found = [to.decode_change(data) for data in changes]
        if all(change.min_rules_version() <= rules_version for change in found):
            return found
    raise Refused(Reason.BAD_PROPOSAL, "a change is malformed")


def questions_of(books: Books, block: BlockContext, changes: Sequence[Change]) -> set[Question]:
    """Return the questions, or subjects of voting rules, that these changes touch.

    Granting an office also counts as a question of governance, and granting a seat's vote as one of validators, so that
    no lenient rule for members allows either.
    """
    requested = {question for change in changes for question in change.asks}
    epoch = block.spec.epoch_of(block.height)
    seated = {
        seat.name for ahead in range(EPOCHS_AHEAD + 1) for seat in books.validators_in_force(epoch + ahead).members
    }
    for change in changes:
        roles: set[str] = set()
        if isinstance(change, to.AdmitMember):
            roles = set(members.role_names(change.roles))
            if change.name in seated:
                requested.add(Question.VALIDATORS)
        elif isinstance(change, to.SetRoles):
            party = party_named(books, change.member)
            roles = set(members.role_names(change.roles)) ^ set(() if party is None else party.roles)
            if party is not None and party.sponsor != NOBODY and block.has(Gate.VOTED_POWERS):
                roles.update(party.roles)  # It confirms the offices that a sponsor gave.
        elif isinstance(change, to.IssueNativeMoney) and block.spec.engine in STAKED_ENGINES:
            requested.add(Question.VALIDATORS)
        # An article can hand an office's operations to any role.
        opens_offices = isinstance(change, to.SetArticle) and powers_need_votes(books)
        is_switch = _sets_voted_powers(change) and block.has(Gate.VOTED_POWERS)
        if opens_offices or is_switch or not roles <= GRANTED_BY_DEPOSITORIES:
            requested.add(Question.GOVERNANCE)
    return requested


def rules_for(books: Books, block: BlockContext, changes: Sequence[Change]) -> tuple[to.SetVotingRule, ...]:
    """Return the voting rules that apply to these changes.

    Under ``voted_powers``, a change that could remove a time lock must itself wait for that time lock.
    """
    rules = [voting_rule(books, question) for question in sorted(questions_of(books, block, changes))]
    if not powers_need_votes(books):
        return tuple(rules)
    loosened = {change.question for change in changes if isinstance(change, to.SetVotingRule)}
    if any(map(_sets_voted_powers, changes)):
        loosened.update(Question)
    lock_s = max((voting_rule(books, question).time_lock_s for question in loosened), default=0)
    return tuple([replace(rule, time_lock_s=max(rule.time_lock_s, lock_s)) for rule in rules])


def _sets_voted_powers(change: Change) -> bool:
    return isinstance(change, to.SetParameter) and change.name == "voted_powers"


def try_changes(books: Books, block: BlockContext, changes: Sequence[Change]) -> None:
    """Dry-run ``make_changes``: raise its refusal, if any, and write nothing."""
    mark = books.savepoint()
    try:
        with suppress(members.SearchUnfinished):  # Enactment will finish the search.
            make_changes(books, block, changes, is_trial=True)
    finally:
        books.roll_back_to(mark)


def make_changes(
    books: Books, block: BlockContext, changes: Sequence[Change], *, is_trial: bool = False, searched_to: bytes = b""
) -> int:
    """Apply the changes, and return the height from which all are in force.

    On ``Refused`` or ``SearchUnfinished`` the caller rolls back.
    """
    if block.has(Gate.PAGED_ENACTMENT):
        flagged = [change.member for change in changes if isinstance(change, to.ExpelMember | to.ReinstateMember)]
        members.require_few_accounts(books, flagged)
    seats, effective = Seats(books, block), block.height
    parameters: dict[str, int] = {}
    touched = [change.member for change in changes if isinstance(change, to.SetRoles | to.ExpelMember)]
    regulators = [member for member in touched if has_role(books, member, Role.REGULATOR)]
    for change in changes:
        match change:
            case to.SetParameter(name, value):
                _require(name not in parameters, f"set twice: {name}")
                parameters[name] = value
            case to.SeatValidator():
                _amend(books, change, seats.seat)
            case to.UnseatValidator(name):
                seats.unseat(name)
            case to.ExpelMember(member):
                members.set_expelled(books, member, on=True, is_trial=is_trial)
                seats.vacate()
            case to.ActivateRules():
                effective = max(effective, _activate_rules(books, block, change))
            case to.UpgradeApplication():
                # Its migration may fail, and the proposal with it, when other changes could not be undone.
                _require(len(changes) == 1 or not block.has(Gate.PAGED_MIGRATIONS), "an upgrade takes no other change")
                schedule_upgrade(books, block, change)
                effective = max(effective, block.height + 1)
            case to.SetPython():
                set_python(books, block, change)
                effective = max(effective, block.height + 1)
            case _:
                _amend(books, change, lambda terms: _make(books, block, terms, is_trial))
    effective = max(effective, seats.finish())
    needs_regulator = bool(regulators) and not any(has_role(books, member, Role.REGULATOR) for member in regulators)
    if needs_regulator and not block.has(Gate.PAGED_ENACTMENT):
        members.require_regulator(books)
    if parameters:  # Limits depend on each other, so they are validated together.
        change_parameters(books, block, parameters)
        effective = max(effective, block.height + 1)
    if needs_regulator and block.has(Gate.PAGED_ENACTMENT):  # Last, so that a trial has checked all else.
        members.find_regulator(books, searched_to)
    return min(effective, U64_MAX)


def _amend(books: Books, change: Change, make: Callable[[Any], None]) -> None:
    """Make a change. A guarded amendment is refused if another has changed its record since it was written."""
    if is_guarded(change):
        apply_guarded(books, change, CHANGE_TERMS, make)
    else:
        make(change)


def _make(books: Books, block: BlockContext, change: Change, is_trial: bool) -> None:
    """Apply one change of a kind that takes effect at once, independently of the others."""
    match change:
        case to.AdmitMember():
            require_unlike_founders(books, block, change.name, genesis_account_id(change.name))
            members.admit_member(books, change, block.height, block.rules_version)
        case to.SetRoles():
            members.set_roles(books, change, ends_sponsorship=block.has(Gate.VOTED_POWERS))
        case to.ReinstateMember(member):
            members.set_expelled(books, member, on=False, is_trial=is_trial)
        case to.OpenRegister():
            keepers.open_register(books, block, change)
        case to.NameSuccessor():
            keepers.name_successor(books, block, change)
        case to.IssueNativeMoney(account, amount):
            _require(block.spec.profile != "public", "in a public network only blocks create native money")
            require_unexpelled(books, [account])
            issue_native(books, account, amount)
        case to.LinkLedger():
            ledger_links.link_ledger(books, block, change)
        case to.UnlinkLedger():
            ledger_links.unlink_ledger(books, change)
        case to.ForceVotes():
            ledger_links.force_votes(books, block, change)
        case to.AdmitReader():
            members.admit_reader(books, change)
        case to.DropReader(name):
            members.drop_reader(books, name)
        case to.SetPermission():
            _set_permission(books, block, change, is_trial)
        case to.DropPermission(name):
            permissions.drop_permission(books, name, is_trial=is_trial, block=block)
        case to.SetArticle():
            _set_article(books, block, change)
        case to.SetBylaw(name, text):
            _require(is_valid_name(name), "name (printable characters)")
            if block.has(Gate.MESSAGE_DEFINITIONS):
                entry = find_malformed_entry(name, text)
                _require(is_well_formed(name, text), f"entry {entry} of {name} is not VERSION=SHA256")
            books.put(BylawRow, BylawRow.key(name.encode()), BylawRow(name, text) if text else None)
            _require(sum(1 for _ in books.rows(BylawRow)) <= _MAX_BYLAWS, f"at most {_MAX_BYLAWS} bylaws")
        case to.SetVotingRule():
            _set_voting_rule(books, change)
        case to.DesignateOperator():
            _designate(books, block, change)
        case to.RemoveOperator():
            _require(books.row(OperatorRow, OperatorRow.key()) is not None, "no operator is designated")
            books.put(OperatorRow, OperatorRow.key(), None)
        case to.CancelProposal(number):
            _cancel(books, block, number)
        case _:
            raise AssertionError(f"nothing makes {change}")


def _require(holds: bool, otherwise: str) -> None:
    if not holds:
        raise Refused(Reason.BAD_PROPOSAL, otherwise)


def _activate_rules(books: Books, block: BlockContext, change: to.ActivateRules) -> int:
    key = change.version.to_bytes(4, "big")
    planned = books.row(RulesRow, key)
    if planned is not None and planned.epoch >= block.spec.epoch_of(block.height) + EPOCHS_AHEAD:
        books.put(RulesRow, key, None)  # It can still be moved. Otherwise a mistyped epoch would bar every upgrade.
    newest, earliest = activation_bounds(books, block)
    if change.version != newest + 1:
        raise Refused(Reason.BAD_ACTIVATION, f"the next rules version is {newest + 1}")
    epoch = max(earliest, change.epoch)
    if epoch > U64_MAX:
        raise Refused(Reason.BAD_ACTIVATION, "no epoch is left")
    books.put(RulesRow, key, RulesRow(epoch))
    return epoch * block.spec.parameters.epoch_blocks + 1


def _set_permission(books: Books, block: BlockContext, change: to.SetPermission, is_trial: bool) -> None:
    if not change.instrument_class and not change.register:
        is_limited = change.role or change.party or change.most_amount or change.until_ms
        if change.effect is Effect.DENY and not is_limited:
            raise Refused(Reason.LOCKS_OUT, "denied to everybody, everywhere and for ever")
        if change.effect is Effect.ALLOW and 0 < change.until_ms < block.time_ms:
            raise Refused(Reason.LOCKS_OUT, "it has run out, and would allow nobody")
    if change.register and books.register(change.register) is None:
        raise Refused(Reason.UNKNOWN_REGISTER)
    permissions.put_permission(books, block, SetPermission(NOBODY, *astuple(change)), is_trial=is_trial)


def _set_article(books: Books, block: BlockContext, change: to.SetArticle) -> None:
    article = next((article for article in ARTICLES if article.name == change.name), None)
    if article is None or not article.exists_in(block.rules_version):
        raise Refused(Reason.UNKNOWN_RECORD, "no article has this name")
    _require(not article.fixed, "this article is fixed")
    _require(bool(article.roles), "this article names no roles; narrow it by a permission")
    books.put(ArticleRow, ArticleRow.key(change.name.encode()), ArticleRow(members.role_names(change.roles)))


def _set_voting_rule(books: Books, rule: to.SetVotingRule) -> None:
    if rule.question in CONSTITUTIONAL_CATEGORIES:
        if max(rule.threshold, rule.quorum) > 66:
            raise Refused(Reason.LOCKS_OUT, "a silent third could block it: threshold and quorum up to 66")
        _require(min(rule.threshold, rule.quorum) >= 50, "this question needs a threshold and a quorum of 50 or more")
        _require(rule.default is to.Default.REJECT, "silence cannot accept this question")
    books.put(VotingRuleRow, VotingRuleRow.key(bytes((rule.question,))), VotingRuleRow(rule))


def _designate(books: Books, block: BlockContext, change: to.DesignateOperator) -> None:
    members.require_member(books, change.member)
    require_unexpelled(books, [change.member])
    _require(CONSTITUTIONAL_CATEGORIES.isdisjoint(change.powers), "powers are members, parameters and permissions")
    _require(0 < change.until_ms - block.time_ms <= _LONGEST_TERM_MS, "the term must end within the coming year")
    books.put(OperatorRow, OperatorRow.key(), OperatorRow(change))


def _cancel(books: Books, block: BlockContext, number: int) -> None:
    row = proposal_numbered(books, number)
    if row is None:
        raise Refused(Reason.UNKNOWN_PROPOSAL)
    if not row.line.status.is_pending:
        raise Refused(Reason.PROPOSAL_CLOSED, f"proposal {number} is {row.line.status}")
    line = replace(row.line, status=ProposalStatus.WITHDRAWN, why="cancelled by a vote", decided_height=block.height)
    put_proposal(books, replace(row, line=line))
