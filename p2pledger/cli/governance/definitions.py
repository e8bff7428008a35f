"""p2pledger network definitions: write the proposal that puts message definitions into the rulebook."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from p2pledger.cli.output import command


@command
def definitions(
    files: Annotated[
        list[Path], typer.Argument(metavar="FILE...", help="ISO 20022 schemas (.xsd) and QuickFIX dictionaries.")
    ],
) -> None:
    """Print a proposal that names message definitions by version and SHA-256.

    It replaces all definitions of each standard that has a file here. Submit it with 'network proposal make'.

    \b
    Example: p2pledger network definitions FIX44.xml xsd/sese.*.xsd > definitions.toml
    """
    from p2pledger.primitives.market.definitions import FIX_BYLAW, ISO20022_BYLAW
    from p2pledger.services.fix.quickfix import identify_dictionary
    from p2pledger.services.iso20022.schemas import identify_schema

    schemas = [path for path in files if path.suffix.lower() == ".xsd"]
    bylaws = {
        ISO20022_BYLAW: set(map(identify_schema, schemas)),
        FIX_BYLAW: {identify_dictionary(path) for path in files if path not in schemas},
    }
    print('title = "Message definitions"')
    for name, found in bylaws.items():
        if found:
            entries = "\n".join(map(str, sorted(found)))
            print(f'\n[[change]]\ndo = "set_bylaw"\nname = "{name}"\ntext = """\n{entries}"""')
