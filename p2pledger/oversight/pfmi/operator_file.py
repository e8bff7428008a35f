"""The TOML file in which the operator states the facts that a ledger cannot know."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Final

from p2pledger.engine.storage.files import read_bounded
from p2pledger.oversight.pfmi.principles import PRINCIPLES
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.saved_text import decode_text, parse_toml_file
from p2pledger.primitives.text.toml_tables import TomlTable

QUESTIONS: Final[Mapping[str, str]] = {
    "institution": "The responding institution.",
    "jurisdictions": "The jurisdictions in which it operates.",
    "authorities": "The authorities that regulate, supervise or oversee it.",
    "contact": "Where to ask for further information.",
    "summary": "The main points of this disclosure.",
    "changes": "Changes outside the ledger since the last disclosure.",
    "background": "The markets served, the organisation, and the legal and regulatory framework.",
    "resources": "Public documents, such as the legal rulebook and annual reports.",
    **{f"principle_{each.number}": each.question for each in PRINCIPLES},
}


def template() -> str:
    """Return a file with every question, and no answers."""
    return "\n".join(f'# {question}\n{key} = ""\n' for key, question in QUESTIONS.items())


def read_answers(path: Path) -> dict[str, str]:
    """Return the answers that are not blank.

    Raises InvalidInput for a missing file, an unknown key or a value that is not text.
    """
    if not path.is_file():
        raise InvalidInput(f"there is no file {path}", hint="'report pfmi --template' prints one", code="no_file")
    found = parse_toml_file(decode_text(read_bounded(path), str(path)), str(path), "the operator's file")
    TomlTable(found, str(path)).check_types(dict.fromkeys(QUESTIONS, str))
    return {key: value.strip() for key, value in found.items() if value.strip()}
