"""Builds the commands of ``layout.py`` on demand: a run imports only the modules of the command that it names.

The help of a group imports all its commands, so heavy imports go inside their functions.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cached_property
from importlib import import_module
from typing import Annotated, Any, Final

import typer
from typer.core import TyperGroup

from p2pledger import __version__
from p2pledger.cli import marks
from p2pledger.cli.layout import GUESSES, MAIN_COMMANDS, ROOT, SECTIONS, Entry, entries_below, members_of
from p2pledger.cli.options import JsonOption
from p2pledger.cli.output import command, emit
from p2pledger.cli.usage import Commands, narrowed

_MAX_SUGGESTIONS: Final = 6
_SIBLING_SIMILARITY: Final = 0.85
"""A command of the same group that is this similar, such as a plural, comes before an exact name in a subgroup."""


class Group(TyperGroup):
    """A command group of ``layout.py``: its Typer's commands, and its other members."""

    entry = ROOT

    @cached_property
    def path(self) -> str:
        return next((path for path, entry in entries_below(operations=False) if entry is self.entry), "")

    def members(self) -> dict[str, Entry]:
        """Return the group's entries by name. For any group but the top level, this imports all operations."""
        entries = members_of(self.entry, self.path) if self.path else self.entry.members or ()
        return {entry.name: entry for entry in entries}

    def visible(self) -> list[str]:
        own = _built(_load(self.entry.target)).commands if self.entry.target else {}
        names = [*(name for name, found in own.items() if not found.hidden), *self.members()]
        main = MAIN_COMMANDS.get(self.path, ())
        return sorted(names, key=lambda name: main.index(name) if name in main else len(main))

    def list_commands(self, ctx: Any) -> list[str]:
        return self.visible()

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        if cmd_name not in self.commands and (found := self._build(cmd_name)):
            self.commands[cmd_name] = found
        return self.commands.get(cmd_name)

    def _build(self, name: str) -> Any:
        """Build the named command, or return None.

        Operations are searched last, since importing them slows start-up.
        """
        if entry := next((each for each in self.entry.members or () if each.name == name), None):
            return _command_of(entry)
        if self.entry.target and (own := _built(narrowed(_load(self.entry.target), [name])).commands.get(name)):
            return own
        if entry := self.members().get(name):
            return _command_of(entry)
        return None

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        name = args[0]
        if not (ctx.resilient_parsing or name.startswith("-") or self.get_command(ctx, name)):
            paths = self._nearest(name)
            near = " or ".join(map(repr, paths[:_MAX_SUGGESTIONS]))
            if len(paths) > _MAX_SUGGESTIONS:
                near += f", or one of {len(paths) - _MAX_SUGGESTIONS} more with that name"
            ctx.fail(f"No such command {name!r}." + (f" Did you mean {near}?" if near else ""))
        return super().resolve_command(ctx, args)

    def _nearest(self, typo: str) -> list[str]:
        """Return the commands whose name is closest to a mistyped one. ``market`` also knows operations' names."""
        from difflib import get_close_matches

        if meant := GUESSES.get(f"{self.path} {typo}".lstrip()):
            return [f"p2pledger {path}" for path in meant]
        spellings: dict[str, list[str]] = {}
        paths = _paths_below(self.entry, self.path)
        for path in sorted(paths, key=lambda path: (not path.startswith("tx "), path.count(" "))):
            if self.path or not path.startswith("tx raw "):  # Each has a simpler command.
                spellings.setdefault(path.rpartition(" ")[2], []).append(f"p2pledger {path}")
        if self.path == "market":
            operations = (
                (entry.operation.replace("_", "-"), path) for path, entry in entries_below() if entry.operation
            )
            spellings |= {name: [f"p2pledger {path}"] for name, path in operations}
        spellings |= {name: [name] for name in self.visible()}
        names = get_close_matches(typo, self.visible(), n=1, cutoff=_SIBLING_SIMILARITY)
        names += get_close_matches(typo, spellings, n=1)
        return [each for name in dict.fromkeys(names) for each in spellings[name]]

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        names = self.visible()
        room = formatter.width - 4 - max(map(len, names))
        summaries = {name: entry.summary for name, entry in self.members().items()}
        rows = [(name, summaries.get(name) or self.get_command(ctx, name).get_short_help_str(room)) for name in names]
        main = [row for row in rows if row[0] in MAIN_COMMANDS.get(self.path, ())]
        with formatter.section("Commands"):
            formatter.write_dl(main or rows)
        if main:
            with formatter.section("More commands"):
                formatter.write_dl(rows[len(main) :])


class Root(Commands, Group):
    """The top level, whose help fits one screen."""

    def format_help(self, ctx: Any, formatter: Any) -> None:
        self.format_usage(ctx, formatter)
        widest = max(map(len, self.visible()))
        for number, (heading, entries) in enumerate(SECTIONS.items()):
            formatter.write_heading(heading if number else f"{self.help} {heading}")
            with formatter.indentation():
                formatter.write_dl([(entry.name.ljust(widest), entry.summary) for entry in entries])
        formatter.write_text("Options: --help, --version, --install-completion, --allow-stale (old state).")


def build_app() -> typer.Typer:
    """Return the app. Its commands are built when they are looked up."""
    app = typer.Typer(
        name="p2pledger",
        cls=Root,
        help="A peer-to-peer ledger for securities markets.",
        no_args_is_help=True,
        rich_markup_mode=None,
        pretty_exceptions_enable=False,
        context_settings={"help_option_names": ["-h", "--help"]},
    )
    app.callback()(root)
    return app


def _paths_below(group: Entry, group_path: str) -> Iterator[str]:
    """Yield the paths of all visible commands and groups below a group. It imports them all."""
    for path, entry in entries_below(group, group_path):
        yield path
        if entry.target and isinstance(app := _load(entry.target), typer.Typer):
            yield from _paths_in_app(app, path)


def _paths_in_app(app: typer.Typer, path: str) -> Iterator[str]:
    for info in app.registered_commands:
        if info.callback is not None and not info.hidden:
            yield f"{path} {info.name or typer.main.get_command_name(info.callback.__name__)}"
    for group in app.registered_groups:
        if group.typer_instance is not None and not group.hidden:
            yield f"{path} {group.name}"
            yield from _paths_in_app(group.typer_instance, f"{path} {group.name}")


def _command_of(entry: Entry) -> Any:
    if entry.operation:
        from p2pledger.cli.trading.market import operation_command

        found = operation_command(entry.operation)
    elif entry.members is not None:
        found = Group(help=entry.summary, no_args_is_help=True, rich_markup_mode=None)
        found.entry = entry
    elif isinstance(target := _load(entry.target), typer.Typer):
        found = _built(target)
    else:
        single = typer.Typer()
        single.command(entry.name)(target)
        found = _built(single).commands[entry.name]
    found.name, found.short_help = entry.name, entry.summary or None
    return found


def _built(app: typer.Typer) -> Any:
    """Return the group that a Typer describes, with plain help."""
    parent = typer.Typer(add_completion=False, rich_markup_mode=None)
    parent.add_typer(app, name="group")
    return typer.main.get_group(parent).commands["group"]


def _load(target: str) -> Any:
    module, _, attribute = target.partition(":")
    return getattr(import_module(f"p2pledger.cli.{module}"), attribute)


def _show_version(wanted: bool) -> None:
    if wanted:
        print(f"p2pledger {__version__}")
        raise typer.Exit


def root(
    context: typer.Context,
    version: Annotated[
        bool, typer.Option("--version", help="Show the version and exit.", callback=_show_version, is_eager=True)
    ] = False,
    allow_stale: Annotated[
        bool,
        typer.Option(
            marks.OPTION,
            envvar="P2PLEDGER_ALLOW_STALE",
            help="If no node is current, answer from an old state, with a warning. It may follow any command.",
        ),
    ] = False,
) -> None:
    """A peer-to-peer ledger for securities markets."""
    context.with_resource(marks.allowing(allow_stale))


@command
def version(as_json: JsonOption = False) -> None:
    """Show the versions of the package, its core and Python."""
    import platform

    from p2pledger import core

    values = {
        "version": __version__,
        "core": {"compiled": core.compiled, "level": core.level(), "description": core.description()},
        "python": platform.python_version(),
        "platform": platform.platform(),
    }
    if as_json:
        emit("p2pledger.version/1", values)
    else:
        print(f"p2pledger {__version__}\n{core.description()}\nPython {values['python']} on {values['platform']}")
