"""The part of p2pledger node join that serves people: it makes a client's key, and accepts an invitation."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from p2pledger.cli.output import echo
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.client.access.institution import Institution
    from p2pledger.client.access.invitations import Invitation


def load_or_make_client(directory: Path, name: str, invitation: Invitation | None) -> Institution:
    """Load the institution in a directory. If there is none, make a client with this name."""
    from p2pledger.client.access.cards import InstitutionCard
    from p2pledger.client.access.directory import is_institution
    from p2pledger.client.access.institution import Institution

    if invitation and name not in ("", invitation.name):
        raise InvalidInput(f"the invitation is for {invitation.name!r}", hint="Leave out --name", code="usage")
    if not is_institution(directory):
        if invitation:
            what = f"the invitation is for the key that {invitation.name!r} gave to the inviter"
            raise InvalidInput(what, hint="Name the directory with that key, with --directory", code="no_key")
        if name:
            return Institution.make(directory, InstitutionCard(name, "client"))
    institution, name = Institution.load(directory), invitation.name if invitation else name
    if name and (institution.card.name != name or institution.card.has_node):
        what = f"this directory belongs to the {institution.card.kind} {institution.card.name}, not the client {name!r}"
        raise InvalidInput(what, where=str(directory), hint="Name another one", code="foreign_directory")
    return institution


def accept(invitation: Invitation, institution: Institution) -> str:
    """Accept an invitation, and return the state of the registration."""
    import trio

    from p2pledger.client.access.invitations import accept_invitation
    from p2pledger.primitives.text.dates import time_text

    if deadline_ms := trio.run(accept_invitation, invitation, institution):
        echo(f"you are registered once your sponsor has signed too, by {time_text(deadline_ms)}")
    return "accepted" if deadline_ms else "complete"
