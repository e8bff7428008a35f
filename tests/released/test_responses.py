"""The HTTP routes of each release and the fields of its JSON output remain. More may always be added."""

import json
import lzma
from copy import deepcopy

import pytest

from tests.released import responses
from tests.released.history import RECORDED, RELEASED

BUILT_ELSEWHERE = {
    f"p2pledger.{name}/1" for name in ("tx", "market", "proof.verify", "verify.certificate", "verify.export")
}
"""The schemas whose fields come from a shared function, where ``command_fields`` does not see them."""


def recorded(commit: str) -> dict:
    return json.loads(lzma.decompress((RECORDED / commit / "responses.json.xz").read_bytes()))


@pytest.fixture(scope="module")
def api() -> dict:
    return responses.openapi()


@pytest.mark.parametrize("commit", RELEASED[1:])
def test_the_http_api_of_a_release_is_kept(commit: str, api: dict) -> None:
    before = recorded(commit)["openapi"]
    assert len(before["paths"]) > 50
    assert list(responses.http_faults(before, api)) == []


def test_the_json_fields_of_released_commands_are_kept() -> None:
    now = responses.command_fields()
    fields = {commit: recorded(commit)["command fields"] for commit in RELEASED}
    before = {(schema, key) for each in fields.values() for schema, keys in each.items() for key in keys}
    assert len(before) > 400
    missing = {(schema, key) for schema, key in before if key not in now.get(schema, ())}
    assert sorted(each for each in missing if each[0] not in BUILT_ELSEWHERE) == []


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
