"""Several ledgers in one process. Each executes the real rules, and its validators sign real headers over its state.

a, b = linked(2)
terms = sale(a, b)
a.earmark(terms), b.earmark(terms)
relay(a, b, terms.id), relay(b, a, terms.id)
"""

from copy import copy
from dataclasses import replace
from functools import cache

from p2pledger.engine.ledger import proofs
from p2pledger.engine.ledger.tables import Table, validators_key
from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.cross_ledger import LedgerLink, VoteRow, trade_of
from p2pledger.market.features.cross_ledger.packing import checkpoint_key, pack_votes, vote_key
from p2pledger.market.overview.views import view
from p2pledger.primitives.chain.transactions import Define, Issue
from p2pledger.primitives.chain.validators import Validator, Validators
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.chain.votes import Certificate, VoteKind, vote_message
from p2pledger.primitives.market.changes import LinkLedger
from p2pledger.primitives.market.cross_ledger import (
    CheckpointLink,
    CrossLeg,
    CrossTerms,
    LedgerPart,
    RefuseTrade,
    RelayValidators,
)
from p2pledger.primitives.market.governance import CastVote
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.responses.packing import unpack
from tests.market.features.governance.council import YES, proposal, status
from tests.market.market_world import BOND, CASH, HOUR_MS, OTHER_CASH, ROLES, SHARE, World, account, genesis
from tests.market.small_market import header, key
from tests.market.trading import salt

ALICE, BOB, CAROL, DAVE = map(account, ("alice", "bob", "carol", "dave"))
SEATED = ("csdc", "ccdc", "pboc", "icbc")
NAMES = {account(name): name for name in ROLES}
_KEYS = {}
CSDC, COURT = account("csdc"), account("court")


def seat(ledger_name, name):
    keypair = key(f"node {name} of {ledger_name}")
    _KEYS[keypair.public_key] = keypair
    return Validator(keypair.public_key, 1, name)


def certificate_of(made, validators, signers=None, kind=VoteKind.FINALISE):
    """Signed by a quorum, unless ``signers`` gives other positions."""
    message = vote_message(made.network_id, made.epoch, made.view, kind, made.id)
    signers = range(validators.quorum) if signers is None else signers
    signatures = tuple((at, _KEYS[validators.members[at].key].sign(message)) for at in signers)
    return Certificate(made.epoch, made.view, kind, made.id, signatures).encode()


def certified(ledger, version, validators, height, time_ms, **changes):
    """Return the headers and the certificate that prove a state."""
    fields = {"network_id": ledger[:8], "epoch": validators.epoch, "validators_hash": validators.hash}
    made = header(height, time_ms, **{**fields, "parent_state_root": version.root(), **changes})
    return (made.encode(),), certificate_of(made, validators)


class Ledger(World):
    @property
    def hash(self):
        return self.genesis.hash

    @property
    def validators(self):
        """Those of the next block, whose header proves the present state."""
        return self.books.validators_in_force(self.spec.epoch_of(self.height + 1))

    def certified(self, **changes):
        return certified(self.hash, self.version, self.validators, self.height + 1, self.now_ms, **changes)

    def proof(self, row_key):
        return proofs.prove(self.version, Table.LEDGER_LINKS, row_key)

    def votes(self, *trades, checkpoint_for=None):
        """The operation that proves these votes, and a checkpoint, to another ledger."""
        keys = [*map(vote_key, trades), *([checkpoint_key(checkpoint_for.hash)] if checkpoint_for else [])]
        return pack_votes(self.hash, *self.certified(), map(self.proof, keys))

    def next_validators(self):
        proof = proofs.prove(self.version, Table.VALIDATORS, validators_key(self.validators.epoch + 1))
        return RelayValidators(self.hash, proof, *self.certified())

    def link(self, **terms):
        """The change by which another ledger admits this one."""
        validators, blocks = self.validators, self.spec.parameters.epoch_blocks
        return replace(LinkLedger(self.genesis.name, self.hash, blocks, validators.members, validators.epoch), **terms)

    def link_to(self, other):
        return self.row(LedgerLink, LedgerLink.key(other.hash))

    def enact(self, *changes):
        made = proposal(*changes)
        self.do([made, *(CastVote(account(name), made.id, YES) for name in SEATED[:3])], *SEATED[:3])
        self.block()
        assert status(self, made) == "enacted"

    def earmark(self, terms):
        made = terms.earmark(self.hash)
        self.do(made, *dict.fromkeys(NAMES[leg.deliverer] for leg in made.legs))

    def status(self, terms):
        row = trade_of(self.books, terms.id)
        return row.status.name.lower() if row else "refused" if self.row(VoteRow, vote_key(terms.id)) else ""


@cache
def _founded(name, **parameters):
    seats = Validators.of(0, [seat(name, each) for each in SEATED]).members
    world = Ledger(replace(genesis(**parameters), name=name, validators=seats, rules=NEWEST_RULES).check())
    issuers = {BOND: "issuer", SHARE: "issuer", CASH: "icbc", OTHER_CASH: "cmbc"}
    made = []
    for asset, issuer in issuers.items():
        kind, decimals = (AssetKind.SECURITY, 0) if issuer == "issuer" else (AssetKind.MONEY, 2)
        made.append(Define(asset, int(kind), decimals, account(issuer), "an asset"))
    world.do(made, "csdc", "issuer", "icbc", "cmbc")
    made = [Issue(asset, each, 1_000) for asset in (BOND, SHARE) for each in (ALICE, CAROL)]
    made += [Issue(asset, each, 50_000) for asset in (CASH, OTHER_CASH) for each in (BOB, CAROL)]
    made.append(Issue(CASH, account("issuer"), 10**7))
    world.do(made, "issuer", "icbc", "cmbc")
    return world


def unlinked(name, **parameters):
    """Alice and Carol have 1,000 of the bond and the share, Bob and Carol 500.00 of both monies."""
    return copy(_founded(name, **parameters))


@cache
def _linked(count, **parameters):
    ledgers = [unlinked(name, **parameters) for name in "ABCD"[:count]]
    for each in ledgers:
        each.enact(*(other.link() for other in ledgers if other is not each))
    return ledgers


def linked(count=2, **parameters):
    return [copy(each) for each in _linked(count, **parameters)]


def trade(*parts, deadline_ms=None):
    """Each part is a ledger and its legs, as (deliverer, receiver, asset, amount)."""
    deadline_ms = deadline_ms or parts[0][0].now_ms + HOUR_MS
    listed = tuple(
        LedgerPart(ledger.genesis.hash, tuple(CrossLeg(*leg) for leg in legs), as_of_ms=ledger.now_ms)
        for ledger, *legs in parts
    )
    return CrossTerms(salt(), deadline_ms, listed)


def sale(a, b, units=10, price=1_000, asset=BOND, deadline_ms=None):
    """Alice delivers on one ledger, and Bob pays on the other."""
    return trade((a, (ALICE, BOB, asset, units)), (b, (BOB, ALICE, CASH, price)), deadline_ms=deadline_ms)


def relay(source, target, *trades):
    target.do(source.votes(*trades), "dave")


def earmarked(a, b, asset=SHARE, deliverer=ALICE):
    terms = trade((a, (deliverer, BOB, asset, 10)), (b, (BOB, ALICE, CASH, 1_000)))
    a.earmark(terms)
    return terms


def finish(a, b, terms, settles=True):
    b.do(terms.earmark(b.hash) if settles else terms.refusal(b.hash, BOB), "bob")
    relay(b, a, terms.id)
    assert (a.status(terms), check_invariants(a.version)) == ("settled" if settles else "returned", [])


def expiry(terms, by=DAVE):
    return RefuseTrade(by, terms.deadline_ms, terms.digests)


def acknowledge(source, target):
    source.do(CheckpointLink(target.hash), "dave")
    target.do(source.votes(checkpoint_for=target), "dave")


def ask(world, kind, name, *arguments, who="alice"):
    return unpack(kind, view(world.version, world.place, key(who).public_key, name, arguments))
