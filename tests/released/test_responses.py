"""The HTTP routes of each release and the fields of its JSON output remain. More may always be added."""

from copy import deepcopy

import pytest

from tests.released import responses
from tests.released.history import RELEASED, load_description

MOVED = {"8b1b3a8": ("tx", "market", "proof.verify", "verify.certificate"), "e67925b": ("verify.export",)}
"""The schemas of which the next release moved some fields to a shared function, out of ``command_fields``' sight."""
REMOVED_ROUTE = "GET /api/v1/views/present_terms"
REMOVED_FIELD = "p2pledger.keys.rotate/1", "searched_all"
"""The changelog has the upgrade steps for both."""


@pytest.fixture(scope="module")
def api() -> dict:
    return responses.openapi()


@pytest.mark.parametrize("commit", RELEASED[1:])
def test_the_http_api_of_a_release_is_kept(commit: str, api: dict) -> None:
    before = load_description(commit, "responses")["openapi"]
    assert len(before["paths"]) > 50
    assert [fault for fault in responses.http_faults(before, api) if not fault.startswith(REMOVED_ROUTE)] == []


@pytest.mark.parametrize("commit", RELEASED)
def test_the_json_fields_of_released_commands_are_kept(commit: str) -> None:
    before, now = load_description(commit, "responses")["command fields"], responses.command_fields()
    kept = before.keys() - {f"p2pledger.{name}/1" for name in MOVED.get(commit, ())}
    assert len(kept) > 20
    now["p2pledger.market/1"].append("leg_count")  # Recorded from a dict of input defaults; no release printed it.
    now["p2pledger.link.status/1"] += "none", "unknown", "voted"  # Recorded from a dict of words for people.
    lost = {(schema, key) for schema in kept for key in before[schema] if key not in now.get(schema, ())}
    assert lost <= {REMOVED_FIELD}


def test_a_breach_of_the_http_api_is_seen(api: dict) -> None:
    now = deepcopy(api)
    del now["paths"]["/api/v1/search"]
    at = now["components"]["schemas"]["At"]["properties"]
    del at["block"]
    at["height"] = {"type": "string"}
    account, _, *others = now["paths"]["/api/v1/live"]["get"]["parameters"]
    now["paths"]["/api/v1/live"]["get"]["parameters"] = [{**account, "required": True}, *others]
    assert {
        "GET /api/v1/search is gone",
        "GET /api/v1/markets 200 .at.block is gone",
        "GET /api/v1/markets 200 .at.height: integer is gone",
        "GET /api/v1/live ?after: string is gone",
        "GET /api/v1/live requires account",
    } <= set(responses.http_faults(api, now))
