"""Holders' votes, counted from the holdings before the first block after the record date, and from the operations."""

from collections import Counter
from dataclasses import dataclass, field
from fractions import Fraction

from p2pledger.engine.ledger.tables import NOBODY, Holding
from p2pledger.market.conditions.corporate_actions import redeeming_action, require_action
from p2pledger.market.conditions.custody import Beneficiary, is_omnibus
from p2pledger.market.conditions.instruments import is_mirror
from p2pledger.market.conditions.omnibus import Seizing
from p2pledger.market.conditions.parties import beneficial_owner_of, customer_of, holder_of
from p2pledger.market.conditions.reorganisations import Involved, timed_changes
from p2pledger.market.features.ballots.rows import VoteRow, VoteStatus, tallies_of
from p2pledger.market.features.netting.cycles import CycleRow, Phase
from p2pledger.primitives.market.ballots import AppointProxy, CallVote, CastBallot


@dataclass
class _Vote:
    terms: CallVote
    votes: Counter
    """By (instrument, account, customer)."""
    is_exact: bool
    """Whether the holdings before that block were those of record: no pay-out or conversion was under way."""
    ballots: dict = field(default_factory=dict)
    proxies: dict = field(default_factory=dict)


class Ballots:
    def __init__(self, counts):
        self._counts, self._votes = counts, {}

    def block(self, block):
        for key, row in block.before.rows(VoteRow):
            if row.status is VoteStatus.CALLED and row.record_ms <= block.time_ms and key[1:33] not in self._votes:
                self._votes[key[1:33]] = _Vote(
                    row.terms, _votes_in(block.before, row, block.rules_version), _is_quiet(block.before, row)
                )
        for act in block.operations:
            if isinstance(act, CastBallot | AppointProxy):
                yield from self._enter(block.after, self._votes[act.vote], act)
        for identifier, vote in list(self._votes.items()):
            row = block.after.row(VoteRow, VoteRow.key(identifier))
            if vote.is_exact and row.status in (VoteStatus.OPEN, VoteStatus.CLOSED):
                yield from _compare(vote, tallies_of(block.after, identifier))
            if row.status > VoteStatus.OPEN:
                self._counts["votes that were recounted"] += self._votes.pop(identifier).is_exact

    def _enter(self, books, vote, act):
        holder = act.holder or act.by
        voter = (act.omnibus, holder) if act.omnibus else (holder, b"")
        agents = {"holder": holder, "proxy": vote.proxies.get(voter), "custodian": act.omnibus}
        if customer := customer_of(books, holder):
            agents |= {"holder": customer, "custodian": holder}
        role = next((role for role, who in agents.items() if who and act.by in (who, holder_of(books, who))), None)
        if role is None or (isinstance(act, AppointProxy) and role != "holder"):
            yield "an outsider has voted, or appointed a proxy"
        elif isinstance(act, AppointProxy):
            vote.proxies[voter] = act.proxy
            vote.ballots = {key: each for key, each in vote.ballots.items() if (key[1:], each[0]) != (voter, "proxy")}
        else:
            key, order = (act.asset[:12], *voter), list(agents)
            if key in vote.ballots and order.index(vote.ballots.pop(key)[0]) < order.index(role):
                yield "an agent has replaced the ballot of its principal"
            budget, seats = vote.votes[key] * (vote.terms.seats or 1), vote.terms.seats or 1
            given = Counter(
                dict(zip(act.choices, act.votes or [budget // len(act.choices) for _ in act.choices], strict=True))
            )
            if vote.is_exact and given.total() > budget:
                yield "a ballot has spent more votes than its holder had"
            if act.votes and not act.omnibus and is_omnibus(books, holder):
                budget = given.total() + -given.total() % seats
            given["abstain"] += budget - given.total()
            if act.choices:
                vote.ballots[key] = role, given
                self._counts[f"ballots of a {role}"] += 1


def _is_quiet(books, vote):
    is_paying = any(row.phase is Phase.PAYING_OUT for _, row in books.rows(CycleRow))
    actions = (
        require_action(books, key[17:49])
        for x in vote.terms.assets
        for key, _ in books.rows(Involved, Involved.prefix(x[:12]))
    )
    return not is_paying and not any(books.rows(Seizing)) and all(x.record_ms >= vote.record_ms for x in actions)


def _restated(books, units, asset, named, record_ms):
    """Undo the earlier splits of one register, and make those of the named one."""
    units = Fraction(units)
    for register, power in ((asset, -1), (named, 1)):
        for at_ms, change in timed_changes(books, register, 0):
            units *= change.kept**power if change.is_rescaling and at_ms < record_ms else 1
    return int(units)


def _votes_in(books, vote, rules_version):
    terms = vote.terms
    votes, issuer = Counter(), holder_of(books, terms.by)
    for named, weight in zip(terms.assets, terms.votes_per_share or [1] * len(terms.assets), strict=True):
        for key, holding in books.rows(Holding, named[:12]):
            asset, at = key[:16], key[16:]
            is_outstanding = rules_version < 6 or redeeming_action(books, asset) is None
            if is_outstanding and (asset == named or not is_mirror(books, asset)):
                shares = {each[48:]: row.amount for each, row in books.rows(Beneficiary, at + asset)}
                shares[b""] = holding.total - shares.pop(NOBODY, 0)
                for customer, units in shares.items():
                    own = _restated(books, units, asset, named, vote.record_ms) if rules_version >= 6 else units
                    votes[named[:12], at, customer] += (
                        own * weight * (beneficial_owner_of(books, customer or at) != issuer)
                    )
    return votes


def _compare(vote, tallies):
    for asset, tally in zip(vote.terms.assets, tallies, strict=True):
        eligible = sum(votes for key, votes in vote.votes.items() if key[0] == asset[:12])
        given = sum((each for key, (_, each) in vote.ballots.items() if key[0] == asset[:12]), Counter())
        if (tally.eligible, tally.votes) != (eligible, tuple(given[choice] for choice in vote.terms.choices)):
            yield f"vote {vote.terms.id.hex()} has {tally}, and not {eligible} eligible votes and {given}"
