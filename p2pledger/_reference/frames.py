"""Makes the limit on recursion independent of how often code has run.

Python specialises an instruction after its first runs, and then enters frames in another way. The call of a class takes
two levels instead of one, and a property, a subscript or a generator is entered without a check of the limit. With a
frame evaluator (PEP 523) it takes none of these shortcuts. The evaluator also takes no level for a frame of a tracer,
a profiler or an audit hook, which only some nodes have.

Only C can install one. So this core changes nothing, and ``require_compiled_core`` keeps it out of an application's
network.
"""


def begin_exact_levels() -> None:
    """Let each frame take one level and check the limit, in all threads. Calls of Python functions become slower."""


def end_exact_levels() -> None:
    """Undo one call of ``begin_exact_levels``."""
