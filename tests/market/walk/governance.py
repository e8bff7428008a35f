"""Governance in the walks. The first seats have no members, so their node keys vote, mostly in one transaction."""

from dataclasses import replace

from p2pledger.engine.ledger.parameters_in_force import parameters_by_name
from p2pledger.engine.ledger.tables import Register
from p2pledger.market.conditions.membership import is_expelled
from p2pledger.market.features.governance.rows import operator_at
from p2pledger.market.features.governance.seats import voter_of
from p2pledger.primitives.chain.transactions import Lock, Transfer
from p2pledger.primitives.market import changes as to
from p2pledger.primitives.market.governance import (
    CastVote,
    Decree,
    PortAccount,
    PortHolding,
    Propose,
    ReplaceNodeKey,
    WithdrawProposal,
)
from p2pledger.primitives.market.parties import Allocate, RoleNumber
from p2pledger.primitives.names import account_of_key
from tests.market.features.governance.council import option
from tests.market.market_world import BOND, DAY_MS, account
from tests.market.small_market import key
from tests.market.walk.stage import NODES, opened

VOTERS = {account_of_key(key(name).public_key): name for name in NODES}
ALICE, BOB, BROKER, OPERATOR = map(account, ("alice", "bob", "broker", "operator"))


def _seats(room, ahead=0):
    epoch = room.stage.spec.epoch_of(room.stage.height + 1) + ahead
    return {seat.name: seat for seat in room.books.validators_in_force(epoch).members}


def carried(room, *changes):
    voters = room.voters
    if "dealer" in (seats := _seats(room)):
        voters = [voter_of(room.books, seat) for seat in seats.values()]
        room.signs.update(zip(voters, seats, strict=True))
    made = Propose(room.pick(voters), room.salt(), "a proposal", (option(*changes),))
    return [made, *(CastVote(voter, made.id, (1,)) for voter in voters[: 66 * len(voters) // 100 + 1])]


def draw_governance(room, kind):
    room.signs.update(VOTERS)
    if kind is ReplaceNodeKey:
        return _key_replacement(room)
    if kind in (PortAccount, PortHolding):
        return _porting(room, kind)
    change = to.SetParameter("due_per_block", room.pick((0, 30, 40, 50)))
    is_on = parameters_by_name(room.books).get("accredited_issuers", 0)
    if room.stage.rules_version >= 5 and (is_on or change.value == 40):
        change = to.SetParameter("accredited_issuers", 1 - is_on)
    if kind is Decree:
        if operator_at(room.books, room.now_ms) is None and not room.one_in(4):
            return carried(room, to.DesignateOperator(OPERATOR, (to.Question.PARAMETERS,), room.now_ms + 60 * DAY_MS))
        return [Decree(OPERATOR, room.salt(), "a decree", (change.encode(),))]
    if kind is Propose and room.one_in(2):
        return _latecomer(room)
    if kind is Propose:
        no_regulator = [to.ExpelMember(account(name)) for name in ("regulator", "court")]
        return carried(room, *room.pick(([change], [change, change], no_regulator)))[: room.pick((1, 1, 4))]
    made, first, *others = carried(room, to.SetBylaw("note", "a text"))
    if kind is WithdrawProposal:
        return [made, WithdrawProposal(made.by, made.id), first][: room.pick((2, 3))]
    return room.pick(([made, first, *others], [made, first, first], [first], [made, replace(first, by=ALICE)]))


def _key_replacement(room):
    """The dealer gets a seat, and then replaces its key."""
    new, seat = key(room.salt().hex()), _seats(room, 2).get("dealer")
    if seat is None and not room.one_in(4):
        return carried(room, to.SeatValidator("dealer", new.public_key))
    old_key = seat.key if seat else key("node-0").public_key
    made = ReplaceNodeKey.with_proof(room.stage.spec.network_id, account("dealer"), old_key, new)
    return [room.pick((made, made, made, replace(made, by=ALICE), replace(made, proof=bytes(64))))]


def _latecomer(room):
    """A depository joins with a register, and succeeds the last one, for which Bob has locked a unit."""
    late = [row.depository for code, row in room.books.rows(Register) if code.startswith(b"L")]
    name = f"late {len(late)}"
    new = account(name)
    changes = [
        to.AdmitMember(name, key("keeper").public_key, (RoleNumber.DEPOSITORY,)),
        to.OpenRegister(f"L{len(late):03}".encode(), new),
    ]
    if late:
        changes += [to.ExpelMember(late[-1]), to.NameSuccessor(late[-1], new)]
    if room.one_in(6):
        changes.append(room.pick((to.IssueNativeMoney(new, 1), to.NameSuccessor(BOB, new), changes[1])))
    room.signs.update(dict.fromkeys(late, "keeper"))
    return [*[Lock(BOB, BOND, 1, keeper) for keeper in late[-1:]], *carried(room, *changes)]


def _porting(room, kind):
    """The broker is expelled, a customer leaves, and the broker comes back."""
    pool, kept = opened("pool"), opened("segregated")
    if not is_expelled(room.books, BROKER):
        share = [Transfer(BOB, pool, BOND, 2), Allocate(pool, b"", BOB, BOND, 2)] if not room.one_in(4) else []
        return [*share, *carried(room, to.ExpelMember(BROKER))]
    policy = room.books.account(kept).policy
    leaving = PortAccount(kept, account("icbc"), replace(policy, version=policy.version + 1))
    if kind is PortHolding:
        leaving = PortHolding(pool, BOB, BOND, BOB)
    drawn = room.pick(([leaving], [leaving], [leaving], [], [Lock(BROKER, BOND, 1, BOB)]))
    return [*drawn, *carried(room, to.ReinstateMember(BROKER))]
