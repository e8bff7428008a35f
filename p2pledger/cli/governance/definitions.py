"""p2pledger network definitions: write the proposal that puts message definitions into the rulebook."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.output import command
from p2pledger.primitives.errors import BadConfiguration, InvalidInput

if TYPE_CHECKING:
    from p2pledger.primitives.market.definitions import Definition


@command
def definitions(
    files: Annotated[
        list[Path], typer.Argument(metavar="FILE...", help="ISO 20022 schemas (.xsd) and QuickFIX dictionaries.")
    ],
) -> None:
    """Print a proposal that names message definitions by version and SHA-256.

    Give all files of a standard, since the proposal replaces its list. Submit it with 'network proposal make',
    which refuses to drop a listed version.

    \b
    Example: p2pledger network definitions FIX44.xml xsd/sese.*.xsd > definitions.toml
    """
    from p2pledger.primitives.market.definitions import FIX_BYLAW, ISO20022_BYLAW
    from p2pledger.services.iso20022.schemas import identify_schema

    schemas = [path for path in files if path.suffix.lower() == ".xsd"]
    bylaws = {
        ISO20022_BYLAW: set(map(identify_schema, schemas)),
        FIX_BYLAW: {_identify_dictionary(path) for path in files if path not in schemas},
    }
    print('title = "Message definitions"')
    for name, found in bylaws.items():
        if found:
            entries = "\n".join(map(str, sorted(found)))
            print(f'\n[[change]]\ndo = "set_bylaw"\nname = "{name}"\ntext = """\n{entries}"""')


def _identify_dictionary(path: Path) -> Definition:
    """Here a dictionary is an argument and no setting, so its faults are reported like those of a schema."""
    from p2pledger.engine.storage.files import read_input
    from p2pledger.services.fix.quickfix import identify_dictionary

    read_input(path)
    try:
        return identify_dictionary(path)
    except BadConfiguration as error:
        hint = "Give QuickFIX dictionaries, and ISO 20022 schemas whose names end in .xsd"
        raise InvalidInput(error.what, where=error.where, why=error.why, hint=hint, code="bad_message") from None
