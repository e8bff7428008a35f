"""The CPU levels, of which the reference has one (native/dispatch.c)."""


def levels() -> list[str]:
    """The CPU levels that this implementation can run at here, slowest first."""
    return ["reference"]


def level() -> str:
    """The CPU level in use."""
    return "reference"


def set_level(name: str) -> None:
    """Forces a CPU level; for tests and measurements. ValueError if it is not one of `levels()`."""
    if name not in levels():
        raise ValueError(f"level must be one of {levels()}, not {name!r}")


def compiler() -> str:
    """Return the name and version of the core's compiler; empty for the reference core."""
    return ""
