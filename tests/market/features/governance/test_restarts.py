"""A restart block among members, decrees and proposals."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.restarts import Restart
from p2pledger.primitives.chain.validators import Validator, Validators
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.market import changes as to
from p2pledger.primitives.market.changes import Question
from p2pledger.primitives.market.parties import RoleNumber
from tests.market.features.governance.council import accept, decree, enact, propose, told
from tests.market.features.governance.voted_powers import VOTERS, WEEK_S, entry, guarded, lock, seated
from tests.market.market_world import DAY_MS, ROLES, account
from tests.market.small_market import header, key


def restart(world, seats, signers) -> None:
    """Execute a restart block that gives these names new keys."""
    epoch = world.spec.epoch_of(world.height + 1)
    block = Block(header(world.height + 1, network_id=world.spec.network_id, epoch=epoch), ())
    validators = Validators.of(epoch, [Validator(key(f"new {name}").public_key, 1, name) for name in seats])
    unsigned = Restart((block,), validators, bytes(32))
    approvals = tuple((key(name).public_key, key(name).sign(unsigned.message)) for name in signers)
    world.spec = Chainspec.of(replace(world.genesis, restarts=(replace(unsigned, approvals=approvals),)))
    height = world.height
    try:
        world.block()
    except PeerFault:
        world.height = height
        raise


def test_members_that_an_operator_decreed_do_not_take_the_seats() -> None:
    world = guarded()
    enact(world, to.DesignateOperator(account("dealer"), (Question.MEMBERS,), world.now_ms + DAY_MS))
    puppets = [to.AdmitMember(f"shell {number}", key("dealer").public_key, (RoleNumber.BANK,)) for number in range(40)]
    world.do(decree(*puppets), "dealer")
    world.block()
    for signers in (["dealer"], ["dealer", "csdc"]):
        with pytest.raises(PeerFault, match="of the 4 members with a seat have signed the restart, and it needs 2"):
            restart(world, ["dealer"], signers)
    restart(world, ["dealer"], ["dealer", "csdc", "icbc"])
    assert seated(world) == ["dealer"]


def test_a_member_that_takes_a_founders_former_name_does_not_replace_it() -> None:
    world = guarded()
    enact(world, to.AdmitMember("late", key("late").public_key, (RoleNumber.BANK,)))
    world.do(entry(account("cmbc"), "one", RoleNumber.BANK), "operator", "cmbc")
    world.do(replace(entry(account("late"), "two", RoleNumber.BANK), name="cmbc"), "operator", "late")
    with pytest.raises(PeerFault, match=f"2 of {len(ROLES) + 1} members"):
        restart(world, VOTERS, ["cmbc", "late"])


def test_a_restart_ends_the_pending_changes_of_seats() -> None:
    world = guarded()
    enact(world, lock(Question.VALIDATORS), lock(Question.PARAMETERS))
    lost_key = to.SeatValidator("icbc", key("earlier icbc").public_key, 1)
    accepted, other = propose(world, lost_key), propose(world, to.SetParameter("due_per_block", 2_048))
    still_open = propose(world, to.UnseatValidator("pboc"))
    accept(world, accepted)
    accept(world, other)
    restart(world, VOTERS, ROLES)
    seats = world.books.validators_in_force(10**6).members
    world.wait_until(world.now_ms + 1_000 * WEEK_S + DAY_MS)
    assert world.books.validators_in_force(10**6).members == seats
    lines = [told(world, made).proposal for made in (accepted, still_open, other)]
    ended = "failed", "a restart has replaced the validators"
    assert [(line.status, line.why) for line in lines[:2]] == [ended, ended]
    assert lines[2].status == "enacted"
