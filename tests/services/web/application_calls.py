"""Drafts, signs and submits a call of an application over HTTP."""

import json

from tests.services.web.conftest import bearer, keypair


def call(cluster, web, status=200, by="alice", **body):
    key = keypair(cluster, by)
    draft = web.post("application/calls", json.dumps({"by": by, **body}).encode(), status, **bearer(web, key))
    if status != 200:
        return draft
    signature = key.sign(bytes.fromhex(draft["message"]))
    web.post(f"drafts/{draft['id']}/signatures?key={key.public_key.hex()}&signature={signature.hex()}")
    return web.post(f"drafts/{draft['id']}/submission")
