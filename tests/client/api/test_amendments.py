"""An amendment keeps the terms that it does not name."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio

from p2pledger.client.api.amendments import AMENDING_OPERATIONS, REPLACING_OPERATIONS, with_current_terms
from p2pledger.client.api.market import Market
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.market.cap_table import SetShareClass
from p2pledger.primitives.market.contracts import Eligible
from p2pledger.primitives.market.links import AgreeLink
from p2pledger.primitives.market.parties import IssueClaim, TrustIssuer
from p2pledger.primitives.market.repos import AgreeRepoTerms
from p2pledger.primitives.notation.descriptions import defaults_of
from p2pledger.primitives.text.rates import NO_RATE
from tests.client.api.world_node import WorldNode
from tests.market.closing import close
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE, START_MS, account, founded

ALICE, BOB, BROKER = map(account, ("alice", "bob", "broker"))
UNTIL_MS = START_MS + DAY_MS
LINK = AgreeLink(b"CSDC", b"CCDC", BOND[:12], 500, UNTIL_MS)
REPO = AgreeRepoTerms(ALICE, BOB, CASH, (Eligible(BOND, NO_RATE),), (BROKER,), threshold=70, grace_days=5)


class EarlierNode(WorldNode):
    """Has rows, and no view of the present terms."""

    async def query(self, kind, name, arguments):
        raise RequestFailed("there is no such view", code="unknown_view")

    async def row(self, table, key):
        return SimpleNamespace(value=self.world.version.get(table, key))


def amended(world, terms, node=WorldNode, **changes):
    """Return the operation that a client sends if it is given the required fields and these."""
    defaults = {name: value for name, value in defaults_of(type(terms)).items() if name not in changes}
    named = {field.name for field in terms.form} - defaults.keys()
    return trio.run(with_current_terms, node(world), replace(terms, **defaults, **changes), named)


@pytest.mark.parametrize(
    ("terms", "signers", "changes"),
    [
        (SetShareClass(SHARE, "A", "A", 10_000, True, votes_per_share="10"), ["issuer"], {"preferred": False}),
        (REPO, ["alice", "bob"], {"grace_days": 1}),
        (LINK, ["csdc", "ccdc"], {"limit": 900}),
        (IssueClaim(BROKER, ALICE, "country", "DE", UNTIL_MS), ["broker"], {"until_ms": UNTIL_MS + 1}),
    ],
)
def test_only_the_named_terms_change(terms, signers, changes):
    world = founded()
    world.do(TrustIssuer(account("operator"), "country", BROKER, True), "operator")
    for node in (WorldNode, EarlierNode):
        assert amended(world, terms, node, **changes) == replace(terms, **defaults_of(type(terms)) | changes)
    world.do(terms, *signers)
    assert amended(world, terms, **changes) == replace(terms, **changes)
    with pytest.raises(RequestFailed, match=r"would reset the terms.*too old"):
        amended(world, terms, EarlierNode, **changes)


def test_a_link_that_has_expired_is_agreed_again():
    world = founded()
    world.do(LINK, "csdc", "ccdc")
    world.wait_until(UNTIL_MS + 1)
    assert amended(world, LINK).until_ms == 0


@pytest.mark.parametrize(
    ("terms", "lacking"),
    [(replace(REPO, by=BROKER), "threshold"), (IssueClaim(BROKER, BOB, "country", "DE", UNTIL_MS), "until_ms")],
)
def test_a_third_party_of_a_closed_network_has_to_give_every_term(terms, lacking):
    world = founded()
    close(world)
    with pytest.raises(RequestFailed, match=f"Give .*{lacking}") as refusal:
        amended(world, terms)
    assert refusal.value.code == "not_entitled"
    assert amended(world, terms, **{name: getattr(terms, name) for name in defaults_of(type(terms))}) == terms


def test_a_share_class_that_cannot_be_read_is_not_amended_with_defaults():
    world, terms = founded(), SetShareClass(SHARE, "A", "A", 10_000)
    close(world)
    assert amended(world, terms).authorised == 0
    world.do(terms, "issuer")
    with pytest.raises(RequestFailed, match="share class"):
        amended(world, terms)


def test_help_explains_omitted_terms():
    for names, words in ((AMENDING_OPERATIONS, "keeps the terms"), (REPLACING_OPERATIONS, "replaces all")):
        assert all(words in getattr(Market(print), name).__doc__ for name in names)
