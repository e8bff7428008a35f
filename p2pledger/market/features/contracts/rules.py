"""The rules that agree, collateralise, exercise and end contracts."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import holders, permissions
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.repeats import note_private_id, repeated_ids
from p2pledger.market.conditions.retired import require_not_retired
from p2pledger.market.contracts.moments import DAY
from p2pledger.market.contracts.running import Contract, Event, State
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.contracts import publishing
from p2pledger.market.features.contracts.description import admit_contract
from p2pledger.market.features.contracts.execution import begin
from p2pledger.market.features.contracts.margin import note_pledge
from p2pledger.market.features.contracts.proceeds import has_matured
from p2pledger.market.features.contracts.rows import (
    ContractRow,
    ContractStatus,
    Pledged,
    end,
    pledges_of,
    require_contract,
    wake,
)
from p2pledger.market.features.contracts.terms import (
    calendar_of,
    named_assets,
    recorded_time,
    require_few_events,
    require_runs,
    running,
    validating_terms,
)
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot, amount_in
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, Rule, require_account, require_amount
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.contracts import (
    AgreeContract,
    EndContract,
    ExerciseContract,
    ReleaseCollateral,
    SecureContract,
)
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation

_TYPES: Final = frozenset(
    {"PAM", "LAM", "NAM", "ANN", "LAX", "CLM", "FXOUT", "OPTNS", "FUTUR", "SWPPV", "SWAPS", "CAPFL"}
)
"""The ACTUS contract types that two parties can agree.

The types for collateral, cash and shares are left out: the ledger has pledges and plain holdings for these.
"""
_MAX_PLEDGES: Final = 16
"""The limit on pledges of both sides together, since all of them move when a contract ends."""


def _refused(what: str) -> Refused:
    return Refused(Reason.BAD_CONTRACT, rule=what)


def _require_side(row: ContractRow, account: bytes) -> None:
    if account not in (row.terms.by, row.terms.other):
        raise Refused(Reason.NOT_PERMITTED, rule="only its two sides")


class AgreeContractRule:
    """Creates a contract, which the ledger then executes.

    who may     any account owner
    signed by   by, then other
    needs       two accounts; an unused salt; terms of a bilateral contract type that end within 1,000 events; assets of
                the ledger as currencies; a gracePeriod; no event due before today; a publisher, if prices or rates are
                needed; from rules version 6 on, no security that has matured; from version 10 on, if the salt
                follows from the terms, no contract of other with that salt
    changes     a new contract, with its first event scheduled
    refuses     not_permitted, same_account, unknown_account, identifier_used, unknown_calendar, unknown_asset,
                bad_contract (naming the invalid term), over_limit, ineligible
    """

    def must_sign(self, books: Books, operation: AgreeContract) -> Iterator[bytes]:
        yield operation.by
        yield operation.other

    def execute(self, books: Books, operation: AgreeContract, block: BlockContext) -> None:
        for account in (operation.by, operation.other):
            permissions.require(books, block, account, operation.code)
        if operation.by == operation.other:
            raise Refused(Reason.SAME_ACCOUNT)
        for account in (operation.other, *operation.publishers):
            require_account(books, account)
        for earlier in operation.id, *repeated_ids(books, block, operation):
            if books.row(ContractRow, ContractRow.key(earlier)) is not None:
                raise Refused(Reason.IDENTIFIER_USED)
            require_not_retired(books, earlier)
        note_private_id(books, block, operation)
        with validating_terms():
            terms = Terms.decode(operation.terms, block.rules_version)
            has_mirrors = block.has(Gate.CONTRACTS_AGREED_ONCE)
            for mirror in repeated_ids(books, block, operation, operation.other) if has_mirrors else ():
                if books.row(ContractRow, ContractRow.key(mirror)) is not None:
                    raise Refused(Reason.IDENTIFIER_USED, f"its other side has agreed it as {mirror.hex()[:16]}")
                require_not_retired(books, mirror)
            if terms.contractType not in _TYPES:
                raise _refused(f"the ledger executes no {terms.contractType}")
            require_few_events(terms)
            contract = running(books, operation, rules_version=block.rules_version)
            events = _require_sound(books, operation, contract, block)
            admit_contract(books, block, operation, terms, events)
            begin(books, operation, contract, block)


def _require_sound(books: Books, operation: AgreeContract, contract: Contract, block: BlockContext) -> list[Event]:
    """Refuse terms that the ledger cannot execute, and return the events of their trial run."""
    terms = contract.terms
    if terms.gracePeriod is None:
        raise _refused("gracePeriod is missing: how long may a payer be short?")
    for asset in named_assets(terms, without="contractID") if block.has(Gate.CLAIMS_FOLLOW_OUTTURNS) else ():
        if books.asset(asset) is not None and has_matured(books, asset):
            raise _refused(f"{asset_text(asset)} has matured")
    first = contract.due_after(contract.beginning())
    if first is None:
        raise _refused("nothing is due")
    if first // DAY < calendar_of(books, terms).day_of(block.time_ms):
        raise _refused("statusDate: something was due before today")
    return require_runs(books, operation, contract)


class SecureContractRule:
    """Pledges units as collateral for an account's debts under a contract.

    who may     a side of the contract
    signed by   by
    needs       a contract that has not ended; enough free units; a counterparty that may hold them; at most 16 assets
                pledged by both sides
    changes     the amount moves from free to pledged, and is credited to the oldest margin calls
    refuses     (unknown_contract), contract_ended, not_permitted, bad_contract, ineligible, holder_limit, zero_amount,
                insufficient_free, the guards
    """

    def must_sign(self, books: Books, operation: SecureContract) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: SecureContract, block: BlockContext) -> None:
        identifier, account, asset, amount = operation.contract, operation.by, operation.asset, operation.amount
        row = require_contract(books, identifier)
        permissions.require(books, block, account, operation.code, asset=asset, amount=amount)
        _require_side(row, account)
        pledged = {(owner, each) for owner, each, _ in pledges_of(books, identifier)}
        if len(pledged | {(account, asset)}) > _MAX_PLEDGES:
            raise _refused(f"more than {_MAX_PLEDGES} assets are pledged")
        # The secured side may receive the collateral automatically, so it must be eligible to hold it.
        spot, key, tested = Spot(Bucket.PLEDGED, identifier), Pledged.key(identifier, account, asset), amount
        if (books.row(Pledged, key) or Pledged()).is_outturn:  # It ends that exemption, so the outturns must pass too.
            tested += amount_in(books, asset, account, spot)
        holders.validate(books, block, asset, holder_of(books, row.other(account)), tested, holder_of(books, account))
        move(books, block, Movement(asset, account, FREE_SPOT, account, spot, amount, Cause.OWNER, operation.code))
        books.put(Pledged, key, Pledged())
        if block.has(Gate.MARGIN_CALLS):
            note_pledge(books, block, row, account, asset, amount)


class ReleaseCollateralRule:
    """Releases collateral that the counterparty has pledged.

    who may     the secured side
    signed by   by
    needs       a contract that has not ended; enough units pledged by the counterparty
    changes     the amount moves from pledged to its owner's free units
    refuses     (unknown_contract), contract_ended, not_permitted, zero_amount, insufficient_encumbered
    """

    def must_sign(self, books: Books, operation: ReleaseCollateral) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: ReleaseCollateral, block: BlockContext) -> None:
        identifier, asset, amount = operation.contract, operation.asset, operation.amount
        row = require_contract(books, identifier)
        permissions.require(books, block, operation.by, operation.code, asset=asset, amount=amount)
        _require_side(row, operation.by)
        require_amount(amount)
        owner, spot = row.other(operation.by), Spot(Bucket.PLEDGED, identifier)
        move(books, block, Movement(asset, owner, spot, owner, FREE_SPOT, amount, Cause.RETURN, operation.code))


class ExerciseContractRule:
    """Exercises a right today: the lender calls a loan, or the buyer exercises an option early.

    who may     the lender under a CLM; the buyer of an OPTNS that is not European
    signed by   by
    needs       a running contract whose right is unused, and whose maturity date has not passed; the loan has been paid
                out, or the option purchased
    changes     the right is exercised, and the contract continues
    refuses     (unknown_contract), contract_ended, not_permitted, bad_contract
    """

    def must_sign(self, books: Books, operation: ExerciseContract) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: ExerciseContract, block: BlockContext) -> None:
        row = require_contract(books, operation.contract)
        permissions.require(books, block, operation.by, operation.code)
        terms = Terms.decode(row.terms.terms)
        is_option = terms.contractType == "OPTNS" and terms.optionExerciseType != "E"
        if not (is_option or terms.contractType == "CLM"):
            raise _refused("its terms give nobody such a right")
        if operation.by != (row.terms.by if terms.contractRole in ("RPA", "BUY") else row.terms.other):
            raise Refused(Reason.NOT_PERMITTED, rule="the lender, or the buyer of the option")
        if row.exercised or row.status is not ContractStatus.RUNNING:
            raise _refused("the right was used" if row.exercised else "a payment is open")
        day = calendar_of(books, terms).day_of(block.time_ms)
        # A stop or a missing price keeps a contract running after that date.
        if terms.maturityDate and day * DAY > terms.maturityDate and block.has(Gate.RIGHTS_END_AT_MATURITY):
            raise _refused("its maturity date has passed")
        exercised = max(day * DAY, State.decode(row.state).time + 1)
        if exercised <= ((terms.purchaseDate if is_option else terms.initialExchangeDate) or 0):
            raise _refused("nothing was lent or bought yet")
        row = replace(row, exercised=exercised, signed_ms=recorded_time(block, row.terms))
        wake(books, operation.contract, row, block.time_ms)


class EndContractRule:
    """Terminates a contract early.

    who may     both sides together
    signed by   both sides, starting with the contract's ``by``
    needs       a contract that has not ended
    changes     the contract is dissolved, its debts are written off, and its collateral is released
    refuses     (unknown_contract), contract_ended, not_permitted
    """

    def must_sign(self, books: Books, operation: EndContract) -> Iterator[bytes]:
        terms = require_contract(books, operation.contract).terms
        yield terms.by
        yield terms.other

    def execute(self, books: Books, operation: EndContract, block: BlockContext) -> None:
        row = require_contract(books, operation.contract)
        for account in (row.terms.by, row.terms.other):
            permissions.require(books, block, account, operation.code)
        end(books, block, operation.contract, row, ContractStatus.DISSOLVED, operation.code)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {
        AgreeContract: AgreeContractRule(),
        SecureContract: SecureContractRule(),
        ReleaseCollateral: ReleaseCollateralRule(),
        ExerciseContract: ExerciseContractRule(),
        EndContract: EndContractRule(),
        **publishing.RULES,
    }
)
