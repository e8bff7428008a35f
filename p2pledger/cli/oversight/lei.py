"""p2pledger party lei: read GLEIF's files, and onboard parties from them."""

from __future__ import annotations

import shlex
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from p2pledger.cli.options import Common, CsvOption, JsonOption
from p2pledger.cli.output import command, echo, one_format
from p2pledger.cli.shared.report_options import print_lines
from p2pledger.primitives.errors import InvalidInput


@command
def read(
    file: Annotated[Path, typer.Argument(help="A file of LEI or relationship records: XML or JSON, plain or zipped.")],
    lei: Annotated[list[str] | None, typer.Option("--lei", help="Only this LEI; may be repeated.")] = None,
    flagged: Annotated[bool, typer.Option("--flagged", help="Only records that are not in good standing.")] = False,
    as_json: JsonOption = False,
    as_csv: CsvOption = False,
) -> None:
    """List the records of a GLEIF file. It needs no ledger.

    \b
    Example: p2pledger party lei read golden-copy.json.zip --flagged --csv
    """
    from itertools import chain

    from p2pledger.services.importing.gleif import Entity, Relationship, read_gleif

    def is_wanted(each: Entity | Relationship) -> bool:
        own, is_bad = (each.lei, each.flag) if isinstance(each, Entity) else (each.child, not each.is_in_force)
        return (not leis or own in leis) and (not flagged or bool(is_bad))

    form, leis, records = one_format(as_json, as_csv), {each.strip().upper() for each in lei or ()}, read_gleif(file)
    first = next(records, None)
    kind = Relationship if isinstance(first, Relationship) else Entity
    lines = (each for each in chain([first], records) if isinstance(each, kind) and is_wanted(each))
    print_lines(form, f"party.lei.{kind.__name__.lower()}", {}, kind, lines)


@command
def onboard(
    files: Annotated[list[Path], typer.Argument(help="Files of LEI and relationship records, the oldest first.")],
    by: Annotated[str, typer.Option("--by", metavar="NAME", help="The depository, operator or regulator that signs.")],
    register: Annotated[
        list[str] | None,
        typer.Option("--register", metavar="LEI[=KEY]", help="An LEI to register, with a public key; may be repeated."),
    ] = None,
    roles: Annotated[str, typer.Option("--roles", help="The roles of the new parties.")] = "investor",
    accept_lapsed: Annotated[bool, typer.Option("--accept-lapsed", help="Register lapsed LEIs too.")] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Show the result; send nothing.")] = False,
    *,
    common: Common,
    as_csv: CsvOption = False,
) -> None:
    """Match parties with GLEIF's files by LEI, and record their flags and parents.

    A new party gets its name and country from the files. Without a public key, a key is made in the directory.
    Exit code 1 while a new party has yet to sign its registration.

    \b
    Example: p2pledger party lei onboard lei2.xml.zip rr.xml.zip --by CSDC
    """
    import trio

    from p2pledger.services.importing import onboarding

    form = one_format(common.as_json, as_csv)
    keys = {lei.strip().upper(): key for lei, _, key in (each.partition("=") for each in register or ())}
    if not keys and (accept_lapsed or roles != "investor"):
        raise InvalidInput("--roles and --accept-lapsed need --register", code="usage")
    run = partial(onboarding.onboard, register=keys, roles=roles, accept_lapsed=accept_lapsed, dry_run=dry_run)
    lines = trio.run(partial(run, files, common.directory, by, node=common.node))
    print_lines(form, "party.lei.onboard", {"is_dry_run": dry_run}, onboarding.Onboarded, lines)
    flagged, absent = sum(bool(each.flag) for each in lines), sum(not each.legal_name for each in lines)
    echo(f"parties with an LEI: {len(lines):,}; flagged: {flagged:,}; not in the files: {absent:,}")
    if unsigned := sum(each.match == onboarding.UNSIGNED for each in lines):
        echo(
            f"not registered until they sign: {unsigned:,}\n"
            f"next: 'p2pledger draft list {shlex.quote(by)}' shows the ID and the missing ACCOUNT of each\n"
            "  p2pledger draft sign ID ACCOUNT --draft FILE\n"
            "  p2pledger draft sign FILE --key KEYFILE       (the party, on its own machine)\n"
            "  p2pledger draft send FILE\n"
            "Then run this command again, to record their flags and parents."
        )
        if not dry_run:
            raise SystemExit(1)
