"""Keeps the released names of renamed classes, functions, constants, methods and attributes working.

To rename a released name, list it in ``renamed.py``, take it out of ``__all__``, and end its module with::

    add_released_names(__name__)

The aliases are ordinary entries of modules and classes, so the present names are as fast as before. Type checkers do
not see them, which keeps the package from using them. A subclass may override a member under either name.

An alias cannot cover a parameter, a dataclass field, an enum member, a method that users supply without inheriting it,
or a name that is sent, stored or printed. Do not rename those, or the names that the manual teaches.
The one renamed parameter needs a wrapper around each function (``block_parameter.py``).
"""

import sys
from collections.abc import Callable, Mapping
from types import FunctionType
from typing import Any

from p2pledger._compat.block_parameter import accept_place
from p2pledger._compat.renamed import NOT_EXPORTED, RENAMED


def add_released_names(module: str) -> None:
    """Give a module and its classes the aliases that ``RENAMED`` lists for it."""
    accept_place(sys.modules[module])
    namespace = vars(sys.modules[module])
    members: dict[str, dict[str, str]] = {}
    for released, new in RENAMED.get(module, {}).items():  # ``python -m`` runs a module under another name.
        owner, _, old = released.rpartition(".")
        if owner:
            members.setdefault(owner, {})[old] = new
        else:
            namespace[old] = namespace[new]
            if (module, old) not in NOT_EXPORTED:
                namespace.get("__all__", []).append(old)
    for owner, names in members.items():
        alias_members(namespace[owner], names)


def alias_members(base: type[Any], names: Mapping[str, str]) -> None:
    """Make each old name stand for its new one, in a class and in all its present and future subclasses."""
    own_hook = vars(base).get("__init_subclass__")

    def link_all(cls: type[Any]) -> None:
        # A member may have two old names. The one that this class overrides has to be linked first.
        for old, new in sorted(names.items(), key=lambda pair: pair[0] not in vars(cls)):
            _link(cls, old, new, _package_name(base))
        for subclass in cls.__subclasses__():
            link_all(subclass)

    def init_subclass(cls: type[Any], /, **options: object) -> None:
        hook = own_hook.__get__(None, cls) if own_hook else super(base, cls).__init_subclass__
        hook(**options)
        link_all(cls)

    link_all(base)
    base.__init_subclass__ = classmethod(init_subclass)  # type: ignore[assignment]


def find_poll(peer: object) -> Callable[[int], Any] | None:
    """Return a peer's ``poll`` method. A user's peer that inherits from none of our classes has no alias for it.

    The most derived definition wins, and within one class a released name. The instance is asked last, since it may
    forward unknown names to a ``Peer`` that it wraps.
    """
    names = ("look_around", "settle", "poll")
    defined = [name for cls in type(peer).__mro__ for name in names if name in vars(cls)]
    return next((getattr(peer, name) for name in (*defined, *names) if hasattr(peer, name)), None)


def _package_name(cls: type[Any]) -> str:
    return cls.__module__.partition(".")[0]


def _link(cls: type[Any], old: str, new: str, package: str) -> None:
    """Give both names to the definition that comes first in a class's method resolution order."""
    for owner in cls.__mro__:
        if defined := [vars(owner)[name] for name in (old, new) if name in vars(owner)]:
            break
    else:
        setattr(cls, old, _AttributeAlias(new))  # Only instances have the attribute.
        return
    member = defined[0]
    if len(defined) == 2 or isinstance(member, _AttributeAlias):
        return
    if new in vars(owner) and _package_name(owner) != package:
        return  # A released subclass may have a member of its own by the new name, which calls the old one.
    # A method is not looked up by its new name: ``super().old()`` would then call the override again.
    is_method = isinstance(member, FunctionType | property | classmethod | staticmethod)
    setattr(cls, new, member)
    setattr(cls, old, member if is_method else _AttributeAlias(new))


class _AttributeAlias:
    """A descriptor that reads, writes and deletes another attribute of the same object."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __get__(self, instance: object, owner: type[Any] | None = None) -> object:
        return getattr(owner, self._name, self) if instance is None else getattr(instance, self._name)

    def __set__(self, instance: object, value: object) -> None:
        setattr(instance, self._name, value)

    def __delete__(self, instance: object) -> None:
        delattr(instance, self._name)
