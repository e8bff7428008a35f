"""p2pledger account recovery: appoint guardians, and replace the lost or stolen keys of an account."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, JsonOption, NodeOption, Only
from p2pledger.cli.output import command, counted
from p2pledger.cli.shared.names import account_named_by, read_policy_cards
from p2pledger.cli.shared.risks import AcceptRiskOption, risk_scope
from p2pledger.cli.shared.sending import Sending
from p2pledger.cli.shared.views import LookOption, WhoArgument, emit_response, read_view, time_text, who_text
from p2pledger.cli.trading.market import send_operation
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.keys import KeyLine, Recovery


app = typer.Typer(help="Replace lost or stolen keys.", no_args_is_help=True)

_Sending = Annotated[Sending, Only("directory", "node", "timeout", "draft", "as_json", "for_approval")]
ByOption = Annotated[list[str], typer.Option("--by", metavar="WHO", help="A signer; may be repeated.")]
NewKeyOption = Annotated[
    list[str],
    typer.Option(
        "--new-key", metavar="KEY", help="A key file, a card, or a key with its check digits; may be repeated."
    ),
]
NeededOption = Annotated[
    int | None,
    typer.Option("--keys-needed", min=1, help="The number of new keys that must sign; required if there are several."),
]
HoursOption = Annotated[
    int, typer.Option("--lock-hours", min=0, help="The time lock, in hours, before new keys take effect.")
]


@app.command()
@command
def show(
    who: WhoArgument,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    reader: LookOption = "",
    as_json: JsonOption = False,
) -> None:
    """Show an account's keys, guardians and latest recovery.

    \b
    Example: p2pledger account recovery show broker-1
    """
    answer, names = _read(who, directory, node, reader)
    if as_json:
        emit_response("recovery", answer)
    else:
        print(_text(answer.statement, names))


@app.command("set")
@command
def set_guardians(
    who: WhoArgument,
    guardian: Annotated[
        list[str] | None, typer.Option("--guardian", metavar="WHO", help="A guardian; may be repeated.")
    ] = None,
    threshold: Annotated[
        int | None,
        typer.Option("--threshold", min=0, help="The number of guardians that must agree; at first more than half."),
    ] = None,
    lock_hours: Annotated[
        int | None, typer.Option("--lock-hours", min=0, help="The hours before new keys take effect; at first 48.")
    ] = None,
    may_suspend: Annotated[
        bool | None,
        typer.Option("--may-suspend/--no-suspend", help="Let the guardians suspend your keys during the time lock."),
    ] = None,
    none: Annotated[bool, typer.Option("--none", help="Remove all guardians.")] = False,
    *,
    sending: _Sending,
    accept_risk: AcceptRiskOption = None,
) -> None:
    """Set the guardians of an account. A later change takes effect only after the current time lock.

    A change keeps the terms that are not given. Other guardians need their --threshold.
    With --guardian, give all guardians, or 'without NAME' to remove one.

    \b
    Example: p2pledger account recovery set broker-1 --guardian CCDC --guardian CSDC --guardian ICBC
    """
    given = {"threshold": threshold, "lock_hours": lock_hours, "may_suspend": may_suspend}
    fields = {name: str(value) for name, value in given.items() if value is not None}
    if (none and guardian) or not (none or guardian or fields):
        raise InvalidInput("no guardians are given", hint="Give --guardian, or --none", code="usage")
    if none:
        fields = {"threshold": "0", "lock_hours": "48", "may_suspend": "off", **fields, "guardians": ""}
    elif guardian:
        fields["guardians"] = _listed(guardian)
    with risk_scope(accept_risk):
        _send("set_recovery", who, fields, sending, threshold=str(len(guardian or ()) // 2 + 1))


@app.command()
@command
def start(
    who: WhoArgument,
    new_key: NewKeyOption,
    by: ByOption,
    keys_needed: NeededOption = None,
    suspend: Annotated[bool, typer.Option("--suspend", help="Suspend the current keys immediately.")] = False,
    *,
    sending: _Sending,
    accept_risk: AcceptRiskOption = None,
) -> None:
    """As guardians, replace an account's keys. The new keys take effect after the account's time lock.

    \b
    Example: p2pledger account recovery start broker-1 --new-key new.json --by CCDC --by CSDC
    """
    fields = {"guardians": _listed(by), "policy": _policy(new_key, keys_needed), "suspend": str(suspend)}
    with risk_scope(accept_risk):
        _send("start_recovery", who, fields, sending)


@app.command()
@command
def order(
    who: WhoArgument,
    new_key: NewKeyOption,
    by: ByOption,
    document: Annotated[
        Path, typer.Option("--document", metavar="FILE", help="The legal basis. Only its SHA-256 hash is sent.")
    ],
    keys_needed: NeededOption = None,
    lock_hours: HoursOption = 72,
    *,
    sending: _Sending,
    accept_risk: AcceptRiskOption = None,
) -> None:
    """As two regulators, replace an account's keys. The new keys take effect after a time lock.

    \b
    Example: p2pledger account recovery order broker-1 --new-key new.json --by CSRC --by court --document ruling.pdf
    """
    from hashlib import file_digest

    if len(by) != 2:
        raise InvalidInput("a regulatory order needs two regulators", hint="Give --by twice", code="usage")
    with document.open("rb") as file:
        digest = file_digest(file, "sha256").hexdigest()
    fields = {"authority": by[0], "approver": by[1], "document": digest, "lock_hours": str(lock_hours)}
    fields["policy"] = _policy(new_key, keys_needed)
    with risk_scope(accept_risk):
        _send("order_recovery", who, fields, sending)


@app.command()
@command
def cancel(who: WhoArgument, by: ByOption, sending: _Sending) -> None:
    """Cancel a pending recovery.

    The signers are the account and one guardian, or the threshold of guardians, or two regulators.

    \b
    Example: p2pledger account recovery cancel broker-1 --by broker-1 --by ICBC
    """
    latest = _read(who, sending.directory, sending.node)[0].statement.latest
    if not latest or latest[0].status != "pending":
        why = f"the latest one is {latest[0].status}" if latest else ""
        raise InvalidInput(f"{who} has no pending recovery", why=why, code="no_recovery")
    fields = {"number": str(latest[0].number), "by": _listed(by)}
    _send("cancel_recovery", who, fields, sending)


def _send(operation: str, who: str, fields: dict[str, str], sending: Sending, **first_terms: str) -> None:
    send_operation(operation, {"account": who, **fields}, None, **asdict(sending), first_terms=first_terms)
    if not (sending.draft or sending.for_approval or sending.as_json):
        show(who, sending.directory, sending.node)


def _read(who: str, directory: Path, node: str, reader: str = "") -> tuple[Viewed[Recovery], Names]:
    return read_view(directory, node, lambda client, names: client.recovery(account_named_by(names, who)), reader)


def _listed(names: Sequence[str]) -> str:
    import json

    return json.dumps(list(names))  # A name may have a comma in it.


def _policy(keys: Sequence[str], needed: int | None) -> str:
    """Return the policy of these keys. Its keys are checked when the operation is built."""
    from p2pledger.client.access.keyfiles import KeyFile
    from p2pledger.primitives.keys import parse_public_key

    if needed is None and len(keys) > 1:
        what = f"it is not stated how many of the {len(keys)} new keys must sign"
        raise InvalidInput(what, hint="Give --keys-needed", code="missing_field")
    found = []
    for key in keys:
        if key.endswith(".toml"):
            found.append(read_policy_cards(key)[0])
        elif Path(key).exists() or not re.fullmatch("[0-9a-fA-F-]+", key):
            found.append(KeyFile.load(Path(key)).keypair.checked_public_key)
        else:
            parse_public_key(key)
            found.append(key)
    return f"{needed or 1} of {', '.join(found)}"


def _text(reported: Recovery, names: Names) -> str:
    from p2pledger.client.api.drafting.drafts import format_columns

    def keys(threshold: int, lines: Sequence[KeyLine]) -> str:
        return f"{threshold} of " + ", ".join(one.key.hex() + f":{one.weight}" * (one.weight > 1) for one in lines)

    def named(accounts: Sequence[bytes]) -> str:
        return ", ".join(who_text(names, one) for one in accounts)

    rows = [("keys", keys(reported.threshold, reported.keys) + " (suspended)" * reported.is_suspended)]
    if all(policy.effective_ms for policy in reported.policies):
        rows.append(("guardians", "none"))
    for policy in reported.policies:
        stated = f"{policy.threshold} of {named(policy.guardians)}; time lock {counted(policy.lock_hours, 'hour')}"
        stated = stated + "; they may suspend the keys" * policy.may_suspend if policy.guardians else "none"
        when = time_text(policy.effective_ms)
        rows.append(("next guardians", f"{stated}; not before {when}") if when else ("guardians", stated))
    for line in reported.latest:
        how = f"ordered by {named(line.by)}" if line.document else f"started by {named(line.by)}"
        rows += [(f"recovery {line.number}", f"{line.status}, {how}"), ("new keys", keys(line.threshold, line.keys))]
        rows += [("document", line.document.hex())] if line.document else []
        rows.append(("end of time lock", time_text(line.effective_ms)))
    return format_columns(rows)
