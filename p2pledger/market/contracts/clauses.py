"""A contract's legal text: numbered clauses in English and Chinese, and the hashes that bind it to its terms.

    p2pledger contract text
    Terms: HASH          of the network, both accounts, the terms, the publishers and any margin agreement
    Document: HASH       of the parties' own document, or "none"
    Wording: NUMBER      the version of the sentences below

These four lines and ``hash_text`` never change, so that a signed text can be checked by a release with any other
wording. Each clause is one line, and users' text is quoted, so it cannot pose as a clause.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import field, fields
from hashlib import sha256
from typing import Final, NamedTuple

from p2pledger.market.contracts.applicability import APPLIED
from p2pledger.market.contracts.decimals import number_text
from p2pledger.market.contracts.sheets import in_words
from p2pledger.market.contracts.terms import KINDS, Terms
from p2pledger.market.contracts.wording import RULES, SENTENCES, SIDES, SUBJECTS, TITLES, WORDING
from p2pledger.market.contracts.words import ROLES, TERMS, Label
from p2pledger.primitives.codec import Value, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.hashing import CONTRACT_TEXT_TAG, tagged_hash
from p2pledger.primitives.market.contracts import AgreeContract, AgreeMargin
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.display import escape_invisible
from p2pledger.primitives.text.rates import rate_text
from p2pledger.primitives.text.saved_text import choose_encoding

_HEAD: Final = re.compile(
    r"p2pledger contract text\nTerms: ([0-9a-f]{64})\nDocument: (?:([0-9a-f]{64})|none)\nWording: ([1-9][0-9]{0,5})\n"
)
_SECOND_ROLES: Final = ("RPL", "PFL", "PF", "SEL")
_LOANS: Final = ("PAM", "LAM", "NAM", "ANN", "LAX", "CLM", "UMP")
_DERIVATIVES: Final = ("FXOUT", "OPTNS", "FUTUR", "SWPPV", "SWAPS", "CAPFL")
"""The types whose termination price is stated from the creator's side, whatever its role."""
_OUTERMOST: Final = Label("", "")
_DESCRIPTIVE: Final = "marketValueObserved"
_ALWAYS_STATED: Final = ("subject", "deliverySettlement")
"""The topics whose defaults apply even if none of their terms is given."""


@dataclass(frozen=True, slots=True)
class Agreement:
    """The signed operations that a text describes. ``names`` and ``decimals`` only affect its wording."""

    network_id: bytes
    contract: AgreeContract
    margin: AgreeMargin | None = None
    names: Mapping[bytes, str] = field(default_factory=dict)
    decimals: Mapping[bytes, int] = field(default_factory=dict)

    @property
    def accounts(self) -> tuple[bytes, ...]:
        return self.contract.by, self.contract.other, *self.contract.publishers

    @property
    def text_hash(self) -> bytes:
        """The signed hash of the text; empty if there is none."""
        return (self.margin or self.contract).text_hash

    @property
    def terms_hash(self) -> bytes:
        """The hash that heads the text. It leaves out the salt, so that each side can write the same text."""
        contract, margin = self.contract, self.margin
        values: list[Value] = [self.network_id, contract.by, contract.other, contract.terms]
        values += contract.publishers, contract.greatest_age
        if margin is not None:
            eligible = tuple((each.asset, each.haircut) for each in margin.eligible)
            values += margin.contract, margin.money, margin.threshold, margin.minimum_transfer, margin.mark, eligible
        return tagged_hash(CONTRACT_TEXT_TAG, encode(tuple(values)))


class _Clause(NamedTuple):
    title: Label
    items: list[Label]


def render_text(agreement: Agreement, document_hash: bytes = b"", wording: int = WORDING) -> str:
    """Return the text to sign. ``document_hash`` is the SHA-256 of the parties' own document.

    An earlier ``wording`` gives the text as it was signed then.
    """
    terms = Terms.decode(agreement.contract.terms)
    clauses = [
        _Clause(TITLES["parties"], [*_name_parties(agreement), _assign_roles(terms)]),
        *_state_terms(terms),
        _Clause(TITLES["execution"], [_render(each) for each in ("payments", "rounding", "actions", "ending")]),
        _Clause(TITLES["prices"], list(_state_publishers(agreement, wording))),
        _Clause(TITLES["default"], list(_state_default(terms, agreement.margin))),
        _Clause(TITLES["margin"], list(_state_margin(agreement))),
        _Clause(TITLES["whole"], list(_state_documents(agreement, document_hash))),
    ]
    head = f"p2pledger contract text\nTerms: {agreement.terms_hash.hex()}\nDocument: {document_hash.hex() or 'none'}"
    return f"{head}\nWording: {wording}\n\n{_number(clauses)}"


def render_terms(terms: Terms) -> str:
    """Return the clauses of the ACTUS terms alone, for reading before the parties are known."""
    return _number([_Clause(TITLES["parties"], [_render("unnamed"), _assign_roles(terms)]), *_state_terms(terms)])


def normalise_text(data: bytes) -> str:
    """Decode a text that was saved in Unicode. Raises UnicodeDecodeError.

    The mark is dropped, every line end becomes LF, and the text ends with exactly one.
    """
    text = data.decode(choose_encoding(data))
    return text.replace("\r\n", "\n").replace("\r", "\n").rstrip("\n") + "\n"


def hash_text(text: str) -> bytes:
    """Return the hash that both sides sign, for a normalised text."""
    return sha256(text.encode()).digest()


def read_head(text: str) -> tuple[bytes, bytes, int] | None:
    """Return a text's hashes of the terms and the document, and its wording; None if it is no contract's text."""
    found = _HEAD.match(text)
    return (bytes.fromhex(found[1]), bytes.fromhex(found[2] or ""), int(found[3])) if found else None


def strip_names(text: str, agreement: Agreement) -> str:
    """Return a text without the names after its accounts, since a party can change its name."""
    accounts = "|".join(each.hex() for each in agreement.accounts)
    return re.sub(rf'({accounts}) \("(?:[^"\\\n]|\\.)*"\)', r"\1", text)


def _number(clauses: list[_Clause]) -> str:
    lines = []
    for language, title in enumerate(SENTENCES["title"]):
        lines += [title, ""]
        for number, clause in enumerate(clauses, 1):
            lines.append(f"{number}. {clause.title[language]}")
            lines += [f"{number}.{at} {item[language]}" for at, item in enumerate(clause.items, 1)]
            lines.append("")
    return "\n".join(lines)


def _fill(sentence: Label, **values: Label | str) -> Label:
    both = {name: each if isinstance(each, Label) else Label(each, each) for name, each in values.items()}
    return Label(*(sentence[at].format_map({name: each[at] for name, each in both.items()}) for at in (0, 1)))


def _render(key: str, **values: Label | str) -> Label:
    return _fill(SENTENCES[key], **values)


def _quote(text: str) -> str:
    return escape_invisible(json.dumps(text, ensure_ascii=False))


# The ACTUS terms


def _assign_topics() -> dict[str, str]:
    """Return the key in ``TITLES`` of each term."""
    topics, topic = {}, "subject"
    for name in KINDS:
        topic = topics[name] = name if name in TITLES else topic
    return topics


_TOPICS: Final = _assign_topics()
_DEFAULTS: Final = {each.name: each.default for each in fields(Terms) if each.default not in (None, "", ())}


def _name_sides(terms: Terms) -> tuple[Label, Label]:
    first, second = zip(*(each.split(",") for each in SIDES[terms.contractType]), strict=True)
    return Label(*first), Label(*second)


def _assign_roles(terms: Terms) -> Label:
    first, second = _name_sides(terms)
    by, other = (second, first) if terms.contractRole in _SECOND_ROLES else (first, second)
    return _render("roles", by=by, other=other)


def _state_terms(terms: Terms, part: Label = _OUTERMOST) -> Iterator[_Clause]:
    """Yield a clause for each topic that has a term, with the defaults that apply. Inner contracts follow."""
    given, applied = terms.given, APPLIED[terms.contractType]
    topics = {name: topic if name in applied else _DESCRIPTIVE for name, topic in _TOPICS.items()}
    stated = {*_ALWAYS_STATED, *(topic for name, topic in topics.items() if name in given)}
    references = [(_label_reference(terms, at), each) for at, each in enumerate(terms.contractStructure)]
    for topic in filter(stated.__contains__, TITLES):
        names = [x for x in topics if topics[x] == topic and (x in given or (x in applied and x in _DEFAULTS))]
        items = [_state_term(terms, name) for name in names]
        if topic == "subject":
            items += [_pair(label, Label(*[_quote(each.code)] * 2)) for label, each in references if each.code]
        if items:
            yield _Clause(_join(part, TITLES[topic]), [*_state_rule(terms, topic), *items])
    for label, each in references:
        if each.terms is not None:
            yield from _state_terms(each.terms, _join(part, label))


def _label_reference(terms: Terms, at: int) -> Label:
    roles = [each.role for each in terms.contractStructure]
    number = f" {roles[: at + 1].count(roles[at])}" if roles.count(roles[at]) > 1 else ""
    return Label(*(each + number for each in ROLES[roles[at]]))


def _state_rule(terms: Terms, topic: str) -> Iterator[Label]:
    type_, (first, second) = terms.contractType, _name_sides(terms)
    if topic == "subject":
        yield SUBJECTS[type_]
    elif topic == "terminationDate" and type_ in _DERIVATIVES:
        yield RULES["terminationDate/derivative"]
    elif topic == "nominalInterestRate" and type_ in ("CLM", "UMP"):
        yield RULES["nominalInterestRate/account"]
    elif (type_, topic) not in (("CAPFL", "cycleAnchorDateOfRateReset"), ("CEG", "nominalInterestRate")):
        yield _fill(RULES[topic], first=first, second=second)  # A cap has no resets, and a guarantee no interest.
    if topic in ("purchaseDate", "terminationDate") and type_ in (*_LOANS, "SWAPS"):
        yield RULES[f"{topic}/swap" if type_ == "SWAPS" else "price/loan"]
    if topic == "contractPerformance":
        yield from (RULES["late/grace"], RULES["late/penalty"])
        if type_ == "FXOUT" and terms.delivers_both_legs:
            yield RULES["late/forward"]


def _state_term(terms: Terms, name: str) -> Label:
    kind, value = KINDS[name], getattr(terms, name)
    items = value if kind.is_list and isinstance(value, tuple) else (value,)
    words = [in_words(name, item) for item in items]
    if kind.name == "text" or (kind.name == "calendar" and value not in ("NC", "MF")):
        words = [Label(*map(_quote, each)) for each in words]
    if name == "feeRate" and terms.feeBasis == "N":
        percent = number_text(value * 100)
        words = [Label(f"{percent} % a year", f"每年{percent} %")]
    label = Label(f"{TERMS[name].english} ({name})", f"{TERMS[name].chinese}（{name}）")
    return _pair(label, Label("; ".join(each.english for each in words), "；".join(each.chinese for each in words)))


def _pair(label: Label, value: Label) -> Label:
    return Label(f"{label.english}: {value.english}.", f"{label.chinese}：{value.chinese}。")


def _join(part: Label, title: Label) -> Label:
    return Label(f"{part.english}: {title.english}", f"{part.chinese}：{title.chinese}") if part.english else title


# The ledger's terms


def _name_account(agreement: Agreement, account: bytes) -> str:
    name = agreement.names.get(account)
    return f"{account.hex()} ({_quote(name)})" if name else account.hex()


def _name_parties(agreement: Agreement) -> Iterator[Label]:
    yield _render("network", network=agreement.network_id.hex())
    yield _render("by", account=_name_account(agreement, agreement.contract.by))
    yield _render("other", account=_name_account(agreement, agreement.contract.other))


def _state_publishers(agreement: Agreement, wording: int) -> Iterator[Label]:
    if publishers := agreement.contract.publishers:
        yield _render("publishers", accounts=", ".join(_name_account(agreement, each) for each in publishers))
        yield _render("age", days=str(agreement.contract.greatest_age))
        if wording >= 2:
            yield _render("fixing")
    else:
        yield _render("no_publishers")


def _state_default(terms: Terms, margin: AgreeMargin | None) -> Iterator[Label]:
    yield _render("default")
    yield _render("default/margin" if margin else "default/balance")
    if terms.contractType in _LOANS:
        yield _render("default/loan")
    elif margin is None:
        yield _render("default/derivative")
    yield _render("collateral")
    yield _render("obligations")


def _state_margin(agreement: Agreement) -> Iterator[Label]:
    if (margin := agreement.margin) is None:
        yield _render("no_margin")
        return
    money, decimals = asset_text(margin.money), agreement.decimals[margin.money]
    threshold, minimum = (f"{amount_text(x, decimals)} {money}" for x in (margin.threshold, margin.minimum_transfer))
    yield _render("money", money=money)
    yield _render("mark", mark=_quote(margin.mark)) if margin.mark else _render("no_mark")
    yield _render("last_payment", money=money)
    yield _render("threshold", threshold=threshold, minimum=minimum, money=money)
    for each in margin.eligible:
        yield _render("eligible", asset=_quote(asset_text(each.asset)), haircut=rate_text(each.haircut))
    if margin.eligible:
        yield _render("unpriced")
        if not margin.mark:
            yield _render("last_prices")
    yield _render("call", money=money)
    yield _render("deadline")


def _state_documents(agreement: Agreement, document_hash: bytes) -> Iterator[Label]:
    if agreement.margin is not None:
        yield _render("restates", contract=agreement.margin.contract.hex())
        if agreement.contract.text_hash:
            yield _render("earlier", hash=agreement.contract.text_hash.hex())
    yield _render("document", hash=document_hash.hex()) if document_hash else _render("no_document")
    yield _render("precedence")
