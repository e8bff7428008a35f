"""The CPU levels, of which the reference has one (native/dispatch.c)."""


def levels() -> list[str]:
    """Return the CPU levels that this implementation can use on this machine, slowest first."""
    return ["reference"]


def level() -> str:
    """Return the CPU level in use."""
    return "reference"


def set_level(name: str) -> None:
    """Force a CPU level, for tests and measurements. Raises ValueError if it is not one of `levels()`."""
    if name not in levels():
        raise ValueError(f"level must be one of {levels()}, not {name!r}")


def compiler() -> str:
    """Return the name and version of the core's compiler; empty for the reference core."""
    return ""
