"""The three settings that decide what a network exposes: who reads, who issues, and whether investors connect."""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput

ACCESS_PARAMETERS: Final = {
    "starts_closed": "Who may read. 0: every member reads everything. 1: each party reads only its own business.",
    "accredited_issuers": "Who may issue securities. 0: anybody whom a register's keeper names. 1: accredited issuers.",
    "party_access": "Whether investors connect. 0: only members connect. 1: so does every registered party.",
}
"""The parameters, each with its explanation in a founding file."""


@dataclass(frozen=True, slots=True)
class AccessSetting:
    """The effect of one setting. ``remedy`` says how a running network changes it, if real use needs that."""

    subject: str
    effect: str
    remedy: str = ""
    is_exposed: bool = False


def access_parameters(choice: str, profile: str) -> dict[str, int]:
    """Return the parameters that ``open`` or ``restricted`` access stands for. Raises InvalidInput."""
    if choice not in ("open", "restricted"):
        raise InvalidInput(f"access is open or restricted, not {choice!r}", code="usage")
    if choice == "restricted" and profile == "public":
        why, hint = "it admits any key", "Choose the profile consortium or private"
        raise InvalidInput("a public network cannot have restricted access", why=why, hint=hint, code="usage")
    return dict.fromkeys(ACCESS_PARAMETERS, int(choice == "restricted"))


def describe_access(profile: str, parameters: Parameters, *, is_closed: bool) -> list[AccessSetting]:
    """Describe who may read, who may issue and whether investors connect."""
    is_public = profile == "public"
    reading = AccessSetting("reading", "each party its own business; nodes, regulators and auditors everything")
    if not is_closed:
        effect = f"{'anybody' if is_public else 'every member'} reads all holdings, cash, trades and posted drafts"
        remedy = "to close it, more than half of the register keepers run 'p2pledger network readers close'"
        reading = AccessSetting("reading", effect, remedy, is_exposed=True)
    issuing = AccessSetting("issuing", "only accredited issuers issue securities")
    if not parameters.accredited_issuers:
        effect = "anybody whom a register's keeper names issues securities, without accreditation"
        remedy = "to require it: p2pledger network proposal make --set accredited_issuers=1"
        issuing = AccessSetting("issuing", effect, remedy, is_exposed=True)
    investors = AccessSetting("investors", "any key connects" if is_public else "connect with their own keys")
    if not parameters.party_access and not is_public:
        remedy = "to admit them: p2pledger network proposal make --set party_access=1"
        investors = AccessSetting("investors", "cannot connect unless they are members", remedy)
    return [reading, issuing, investors]
