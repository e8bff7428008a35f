"""The view ``present_terms``: the current terms that a client needs to fill in a partial amendment."""

from __future__ import annotations

from p2pledger.market.conditions.certificates import class_of
from p2pledger.market.conditions.claims import Claim, topic_key
from p2pledger.market.conditions.instruments import holds_until
from p2pledger.market.features.links.rules import Link, link_key
from p2pledger.market.features.repo.rows import AgreementRow
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.codec import Fields, encode
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.cap_table import SetShareClass
from p2pledger.primitives.market.links import AgreeLink
from p2pledger.primitives.market.parties import IssueClaim
from p2pledger.primitives.market.repos import AgreeRepoTerms
from p2pledger.primitives.responses.amendments import MAX_OPERATION_BYTES, PresentTerms
from p2pledger.primitives.schema.forms import Operation


def present_terms(read: Reading, fields: Fields) -> PresentTerms:
    """Return the current terms that an amending operation would replace; empty if there are none."""
    books, scope, now_ms = read.books, read.scope, read.block.time_ms
    match asked := decode_operation(fields.binary("amendment", most=MAX_OPERATION_BYTES)):
        case SetShareClass() if share_class := class_of(books, asked.asset):
            if not scope.may_read(share_class.company, asked.asset):
                raise scope.refusal("this share class")
            return _stated(share_class.terms)
        case AgreeRepoTerms():
            scope.require("the master agreement of", [asked.by, asked.other])
            if agreement := books.row(AgreementRow, AgreementRow.key(asked.id)):
                return _stated(agreement.terms)
        case AgreeLink():
            link = books.row(Link, link_key(asked.source, asked.target, asked.instrument))
            if link is not None and link.is_open and holds_until(link.until_ms, now_ms):
                return _stated(replace(asked, until_ms=link.until_ms))
        case IssueClaim():
            scope.require("the claim between", [asked.issuer, asked.subject])
            if claim := books.row(Claim, asked.subject + topic_key(asked.topic) + asked.issuer):
                until_ms = claim.until_ms if holds_until(claim.until_ms, now_ms) else asked.until_ms
                return _stated(replace(asked, value=claim.value, until_ms=until_ms))
    return PresentTerms(b"")


def _stated(terms: Operation) -> PresentTerms:
    return PresentTerms(encode(terms.values()))
