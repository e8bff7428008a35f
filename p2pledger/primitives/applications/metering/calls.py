"""The guard of calls. The application's own functions count their steps themselves, and so does the ledger.

Any other function is charged before it runs, for reading its arguments and its receiver. The tables here name the
functions that cost less, those that are refused, and those that call others. ``prices.py`` has those that cost more.

Functions are known by module and name, and methods by name. So no module is imported for the sake of a table, and it
does not matter whether a version of Python has written a function in C.
"""

from __future__ import annotations

import codecs
import decimal
import functools
import operator
import re
import string
from collections import ChainMap, deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from random import Random, SystemRandom, random
from types import FunctionType, MethodDescriptorType, MethodType, ModuleType, WrapperDescriptorType
from typing import Any, Final, SupportsAbs

from p2pledger.primitives.applications.metering.addresses import require_no_address
from p2pledger.primitives.applications.metering.floats import PORTABLE_FUNCTIONS, PORTABLE_RESULTS
from p2pledger.primitives.applications.metering.meter import LOADING, LimitExceeded, Meter, active_meter, state_error
from p2pledger.primitives.applications.metering.patterns import charge_pattern, compiling_steps
from p2pledger.primitives.applications.metering.precision import require_precision_of_call
from p2pledger.primitives.applications.metering.prices import FUNCTION_PRICES, METHOD_PRICES, price_format
from p2pledger.primitives.applications.metering.sets import SortedFrozenSet, SortedSet, with_order
from p2pledger.primitives.applications.metering.sizes import (
    SETS,
    TEXTS,
    UNCOUNTED_MARK,
    copying_steps,
    is_model,
    operand_steps,
    reading_steps,
)
from p2pledger.primitives.applications.metering.time_formats import require_portable_call, require_portable_format
from p2pledger.primitives.applications.read_only import ReadOnlyDict, ReadOnlyList, read_only_error
from p2pledger.primitives.applications.workers import WORKERS


def _names(**by_module: str) -> frozenset[str]:
    return frozenset(f"{module}.{name}" for module, names in by_module.items() for name in names.split())


CALL_STEPS: Final = 30
_ITEM_STEPS: Final = 8
_COMPARISON_STEPS: Final = 500
"""The limit of one run of a method such as ``__eq__``, besides ``_OPERAND_FACTOR`` times the size of its operands."""
_OPERAND_FACTOR: Final = 8
_SELF_METERED: Final = ("p2pledger.", "p2pledger_")
"""The beginnings of the names of the ledger's modules, and of an application's."""
_PYTHON_FUNCTIONS: Final = (FunctionType, MethodType)
_FREE: Final = _names(
    builtins="bool breakpoint callable dir getattr globals hasattr isinstance issubclass len locals range sentinel "
    "slice super type vars",
    bisect="bisect_left bisect_right",
    collections="namedtuple",
    typing="cast",
)
"""These take constant time, or read their caller's frame."""
_COPYING: Final = _names(
    builtins="all any dict enumerate filter frozendict list map reversed tuple zip",
    collections="OrderedDict defaultdict deque",
    copy="copy",
    dataclasses="replace",
    functools="partial",
    itertools="islice",
)
_CHANGING: Final = _names(
    builtins="delattr next setattr",
    bisect="insort_left insort_right",
    heapq="heapify heappop heappush heappushpop heapreplace "
    "heapify_max heappop_max heappush_max heappushpop_max heapreplace_max",
    operator="delitem iadd iconcat ior setitem",
)
"""These change their first argument, and read little of it."""
_CHANGED_POSITIONS: Final = {
    **dict.fromkeys(_CHANGING | _names(operator="iand imul isub ixor"), 0),
    **dict.fromkeys(("pack_into", "readinto", "readinto1", "shuffle"), 0),
    "struct.pack_into": 1,
}
"""The position of the argument that a function changes."""
_LEADING_PARAMETERS: Final[dict[str, tuple[str, ...]]] = {
    **dict.fromkeys(_names(bisect="insort_left insort_right"), ("a", "x")),
    **dict.fromkeys(_names(builtins="enumerate", collections="deque"), ("iterable",)),
    **dict.fromkeys(_names(heapq="nlargest nsmallest"), ("n", "iterable")),
    **dict.fromkeys(_names(itertools="accumulate batched groupby"), ("iterable",)),
    **dict.fromkeys(_names(itertools="combinations combinations_with_replacement permutations"), ("iterable",)),
    **dict.fromkeys(_names(re="sub subn"), ("pattern", "repl")),
    "copy.copy": ("x",),
    "decimal.localcontext": ("ctx",),
    "functools.cmp_to_key": ("mycmp",),
    "shuffle": ("x",),
    "strftime": ("format",),
}
"""The guards find these arguments by position, and a caller may give them by keyword."""
_SELECTING: Final = _names(
    builtins="max min next",
    heapq="heappop heappushpop heapreplace heappop_max heappushpop_max heapreplace_max",
    operator="getitem",
) | {"choice", "get", "pop", "setdefault"}
"""These return an existing item. A sorted copy of a set would lose the changes that are then made to it."""
_UNBOUNDED: Final = _names(
    itertools="combinations combinations_with_replacement count cycle permutations product repeat"
) | {"from_iterable"}
_CONSUMING: Final = _names(builtins="sorted sum", math="prod") | {"join"}
"""The price of these depends on all items of their first argument, which may be an iterator."""
_FORMATTING: Final = _names(builtins="ascii format repr str", pprint="pformat saferepr") | frozenset(
    ("__format__", "__repr__", "__str__", "format", "format_map", "safe_substitute", "substitute")
)
_CALLBACK_POSITIONS: Final = {
    **dict.fromkeys(_names(builtins="filter map", functools="reduce", operator="call"), 0),
    **dict.fromkeys(_names(itertools="dropwhile filterfalse starmap takewhile"), 0),
    **dict.fromkeys(_names(itertools="accumulate groupby"), 1),
    **dict.fromkeys(_names(heapq="nlargest nsmallest"), 2),
}
_TAKING_KEYS: Final = _names(
    builtins="max min sorted",
    bisect="insort_left insort_right",
    heapq="merge nlargest nsmallest",
    itertools="groupby",
) | {"sort"}
_CALLBACK_KEYWORDS: Final = {
    **dict.fromkeys(_TAKING_KEYS, ("key",)),
    "itertools.accumulate": ("func",),
    **dict.fromkeys(_names(json="dump dumps"), ("default",)),
    **dict.fromkeys(_names(json="load loads"), ("array_hook", "object_hook", "object_pairs_hook")),
}
"""Any other function may keep such an argument as a value, as ``dict`` does."""
_TAKING_FACTORIES: Final = _names(collections="defaultdict", dataclasses="field", pydantic="Field PrivateAttr")
_NEEDED_WHILE_LOADING: Final = {
    *_CALLBACK_POSITIONS,
    *_TAKING_FACTORIES,
    *PORTABLE_FUNCTIONS,
    *PORTABLE_RESULTS,
} | _names(builtins="frozenset set", functools="cmp_to_key partial", operator="methodcaller")
_READS_CLOCK: Final = "differs between validators: use ctx.time_ms"
_READS_ZONE: Final = "uses the validator's own time zone: use a datetime with a zone, such as UTC"
_UNREPEATABLE: Final = {
    **dict.fromkeys(
        _names(time="clock_gettime clock_gettime_ns monotonic monotonic_ns perf_counter perf_counter_ns time time_ns")
        | _names(time="process_time process_time_ns thread_time thread_time_ns", datetime="now today utcnow"),
        _READS_CLOCK,
    ),
    **dict.fromkeys(_names(time="ctime localtime mktime"), _READS_ZONE),
    **dict.fromkeys(
        _names(posix="getrandom urandom", uuid="getnode uuid1 uuid4 uuid6 uuid7")
        | _names(secrets="randbelow token_bytes token_hex token_urlsafe"),
        "differs between validators: count in ctx.store, or let the caller give the value",
    ),
    **dict.fromkeys(
        "betavariate binomialvariate expovariate gammavariate gauss lognormvariate normalvariate paretovariate "  # noqa: SIM905
        "vonmisesvariate weibullvariate".split(),
        "depends on the validator's C library and processor: compute it from random() and math.log",
    ),
}
_TIME_POSITIONS: Final = {"time.asctime": 0, "time.gmtime": 0, "time.strftime": 1}
"""Without an argument at this position, these read the clock."""
_ZONE_POSITIONS: Final = {"astimezone": 0, "fromtimestamp": 1}
"""Without an argument at this position, these use the local time zone."""
_ONLY_FOR_COMPARING: Final = {
    **dict.fromkeys(("builtins.hash", "__hash__"), "hash() differs between validators: use hashlib"),
    "builtins.id": "id() differs between validators: count in ctx.store, or compare with 'is'",
}
_CHECKED_WHILE_LOADING: Final = {
    *_UNREPEATABLE,
    *_TIME_POSITIONS,
    *_ZONE_POSITIONS,
    *_ONLY_FOR_COMPARING,
    *_FORMATTING,
    *_names(builtins="setattr", decimal="Context localcontext setcontext", time="strptime"),
    *("__init__", "__setattr__", "format_field", "strftime", "strptime", "timestamp", "vformat"),
    "codecs.encode",
    "random.Random",
    "uuid.uuid8",
}
_REFUSALS: Final = {
    **dict.fromkeys(_names(time="sleep", builtins="input"), "would hold up every block: use ctx.wake_at"),
    **dict.fromkeys(_names(builtins="eval exec"), "runs code whose steps are not counted"),
}

_CONSTANT_METHODS: Final = frozenset(
    "add append appendleft discard get items keys move_to_end pop popitem popleft setdefault values".split()  # noqa: SIM905
)
_PARTIAL_METHODS: Final = frozenset("choice endswith extend extendleft insert startswith update".split())  # noqa: SIM905
"""These read little of their receiver."""
_CHANGING_METHODS: Final = frozenset(
    "__delattr__ __delitem__ __setattr__ __setitem__ add append appendleft clear difference_update discard extend "  # noqa: SIM905
    "extendleft insert intersection_update move_to_end pop popitem popleft put remove resize reverse rotate setdefault "
    "sort subtract symmetric_difference_update take_bytes update "
    "__iadd__ __iand__ __imul__ __ior__ __isub__ __ixor__ byteswap clear_traps frombytes fromlist fromunicode".split()
)
_LASTING: Final = (type, ModuleType, type(SupportsAbs[int]))
"""Classes, modules, and an alias such as ``Box[int]``, which passes each assignment on to its class."""
_COPYING_CONTEXT: Final = _names(copy="copy deepcopy", decimal="localcontext setcontext")
_CONTAINERS: Final = (dict, frozendict, list, set, deque)
_BUILT_FROM_ITEMS: Final = (*_CONTAINERS, tuple, frozenset, *TEXTS)
_PATTERN_FUNCTIONS: Final = {
    **dict.fromkeys(("findall", "finditer", "fullmatch", "match", "prefixmatch", "scanner", "search", "split"), 1),
    **dict.fromkeys(("sub", "subn"), 2),
}
"""The position of the text among the arguments of each function of ``re``. ``re.match`` is named ``prefixmatch``."""
_GUARDED_SPEC: Final = re.compile(r"[{%]|\d{3}")
"""A format specification with a nested field, a directive for a time, or a long number."""
_COMPARING: Final = _names(builtins="max min sorted", operator="contains eq ge gt le lt ne") | frozenset(
    ("count", "index", "remove", "sort")
)
"""These compare their arguments or their items, unless they get a key."""
_SHARED_RANDOM: Final = random.__self__  # type: ignore[attr-defined]


def guard_call(function: Any) -> Any:
    """Return the function that the application calls in place of this one."""
    if type(function) in _PYTHON_FUNCTIONS and f"{function.__module__}"[:10] in _SELF_METERED:
        return function  # The most frequent case.
    if type(function) is type and function.__base__ is object and f"{function.__module__}"[:10] in _SELF_METERED:
        return functools.partial(_construct, function) if is_model(function) else function  # Most dataclasses.
    if isinstance(function, type) and function.__init__ is Random.__init__:  # type: ignore[misc]
        receiver, name = None, "random.Random"
    elif isinstance(function, type) and function.__init__ is decimal.Context.__init__:  # type: ignore[misc]
        receiver, name = None, "decimal.Context"
    elif _counts_itself(function):
        is_charged = isinstance(function, type) and (issubclass(function, _BUILT_FROM_ITEMS) or is_model(function))
        return functools.partial(_construct, function) if is_charged else function
    else:
        receiver, name = _identify(function)
    meter = active_meter()
    if name == "builtins.breakpoint" and WORKERS:
        return lambda *_, **__: None
    if function is len and meter:
        return _count_length
    if name in _FREE or (meter is None and not _needs_guard_outside_run(receiver, name)):
        return function
    if name in _CONSTANT_METHODS and isinstance(receiver, _CONTAINERS) and not isinstance(receiver, SETS):
        if meter and name in _CHANGING_METHODS:
            _require_changeable(meter, receiver)
        return function
    return functools.partial(_call, function, receiver, name)


def _count_length(value: Any, /) -> int:
    """Stand in for ``len``. It runs ``__len__`` once in every Python, so that run has the method's steps."""
    method: Any = getattr(type(value), "__len__", None)
    if type(method) is not FunctionType or method.__globals__ is not globals():  # It is no wrapper of ``uncounted``.
        return len(value)
    if (length := operator.index(method.__wrapped__(value))) < 0:  # type: ignore[attr-defined]
        raise ValueError("__len__() should return >= 0")
    return length


def _needs_guard_outside_run(receiver: Any, name: str) -> bool:
    names = {name, name.rpartition(".")[2]}  # It may be an unbound method.
    if LOADING.get() and (names & _CHECKED_WHILE_LOADING or isinstance(receiver, Random)):
        return True
    return bool(names & _NEEDED_WHILE_LOADING) or isinstance(receiver, SETS)


def _counts_itself(function: object) -> bool:
    return str(getattr(function, "__module__", ""))[:10] in _SELF_METERED or not callable(function)


def _identify(function: Any) -> tuple[Any, str]:
    """Return the receiver and the name of a method, or None and the name of a function with its package."""
    receiver = None if isinstance(function, type) else getattr(function, "__self__", None)
    name = getattr(function, "__name__", "")
    if isinstance(receiver, type) and name in ("now", "today", "utcnow"):
        return None, f"datetime.{name}"
    if receiver is not None and not isinstance(receiver, ModuleType):
        return receiver, name
    return None, f"{str(getattr(function, '__module__', '')).partition('.')[0].lstrip('_')}.{name}"


def _guard_callback(function: Any) -> Any:
    """Return a function that is guarded each time that a library calls it, which may be in a later call."""
    if _counts_itself(function):
        return function
    return functools.partial(_call_guarded, function)  # Sealing looks into a partial.


class _GuardedPartial(functools.partial[Any]):
    """The application's ``partial``. It is guarded each time that it is called, and ``func`` is the given function."""

    def __call__(self, /, *arguments: Any, **options: Any) -> Any:
        return functools.partial(guard_call(self.func), *self.args, **self.keywords)(*arguments, **options)


def _call_guarded(function: Any, /, *arguments: Any, **options: Any) -> Any:
    return guard_call(function)(*arguments, **options)


def _call_method(name: str, arguments: tuple[Any, ...], options: dict[str, Any], receiver: object, /) -> Any:
    """Stand in for the result of ``operator.methodcaller``."""
    return guard_call(getattr(receiver, name))(*arguments, **options)


def _call(function: Any, receiver: Any, name: str, /, *given: Any, **options: Any) -> Any:
    if given and given[0] is not None and _is_unbound_method(function, given[0]):
        return guard_call(function.__get__(given[0]))(*given[1:], **options)  # Such as str.ljust(text, 9).
    arguments = list(given)
    for parameter in _LEADING_PARAMETERS.get(name, ())[len(arguments) :] if options else ():
        if parameter not in options:
            break
        arguments.append(options.pop(parameter))
    if not _takes_single_items(name, arguments):
        arguments = list(map(with_order, arguments))
    if name == "pop" and isinstance(receiver, set):
        return SortedSet.pop(receiver)  # type: ignore[arg-type]
    _guard_callbacks(name, arguments, options)
    if (meter := active_meter()) or LOADING.get():
        _require_repeatable(receiver, name, arguments, options)
        require_portable_call(receiver, name, arguments)
        require_precision_of_call(receiver, name, arguments, options)
        if name in _ONLY_FOR_COMPARING and not (meter and meter.is_comparing):
            raise RuntimeError(_ONLY_FOR_COMPARING[name])
    if meter:
        _require_allowed(meter, receiver, name, arguments, options)
        if name in _CONSUMING and arguments and isinstance(arguments[0], Iterator):
            arguments[0] = list(arguments[0])
        _charge(meter, receiver, name, arguments, options)
        if name in _COPYING_CONTEXT and arguments:
            arguments[0] = _drop_old_flags(meter, arguments[0])
        elif name == "copy" and isinstance(receiver, decimal.Context):
            function = _drop_old_flags(meter, receiver).copy
    if type(receiver) is string.Formatter and name in ("format", "vformat"):
        function = getattr(_ChargedFormatter(), name)  # Only it sees a specification with its nested fields filled.
    if name in ("format", "format_map") and isinstance(receiver, str) and _has_guarded_spec(receiver):
        values = (arguments, options) if name == "format" else ((), *arguments)
        function, arguments, options = _ChargedFormatter().vformat, [receiver, *values], {}
    if function is functools.partial:
        return _GuardedPartial(*arguments, **options)
    result = PORTABLE_FUNCTIONS.get(name, function)(*arguments, **options)
    if function is operator.methodcaller:  # In a class, a bare partial would get ``self``.
        return staticmethod(functools.partial(_call_method, arguments[0], tuple(arguments[1:]), options))
    if make_portable := PORTABLE_RESULTS.get(name):
        return make_portable(result, *([] if receiver is None else [receiver]), *arguments, **options)
    if name in _FORMATTING:
        require_no_address(result, receiver, arguments, options)
    if name in _UNBOUNDED or (name == "builtins.iter" and len(arguments) == 2):
        return map(_charge_item, result)
    return result if name in _SELECTING else with_order(result)


def _is_unbound_method(function: object, first: object) -> bool:
    if type(function) is FunctionType:
        return any(vars(kind).get(function.__name__) is function for kind in type(first).__mro__)
    return isinstance(function, MethodDescriptorType | WrapperDescriptorType)


def _drop_old_flags(meter: Meter, value: Any) -> Any:
    """Return a copy without flags for a sealed decimal context, whose flags remain from earlier runs."""
    if isinstance(value, decimal.Context) and id(value) in meter.sealed:
        value = value.copy()
        value.clear_flags()
    return value


def _takes_single_items(name: str, arguments: list[Any]) -> bool:
    """Return whether a function keeps or returns the sets among its arguments, and goes through none."""
    return name in _CHANGING or name == "insert" or (name in _SELECTING and len(arguments) > 1)


def _construct(kind: Any, /, *arguments: Any, **options: Any) -> Any:
    """Create an application's own model, or kind of list, tuple or text. Its constructor goes through the arguments."""
    if meter := active_meter():
        meter.spend(CALL_STEPS)
        _require_unsealed_iterators(meter, arguments, options)
        for each in (*arguments, *options.values()):
            meter.spend(reading_steps(each, meter.left) if is_model(kind) else _iterating_steps(each))
        if issubclass(kind, bytes | bytearray):
            meter.spend(FUNCTION_PRICES["builtins.bytes"](*arguments, **options))
    keeps_arguments = isinstance(kind.__init__, FunctionType) or isinstance(kind.__new__, FunctionType)
    return kind(*(arguments if keeps_arguments else map(with_order, arguments)), **options)


def _guard_callbacks(name: str, arguments: list[Any], options: dict[str, Any]) -> None:
    if name == "collections.defaultdict":
        arguments[:1] = map(_guard_factory, arguments[:1])
    elif name in _TAKING_FACTORIES and "default_factory" in options:
        options["default_factory"] = _guard_factory(options["default_factory"])
    elif name == "functools.cmp_to_key":
        arguments[:1] = map(uncounted, arguments[:1])
    elif (position := _CALLBACK_POSITIONS.get(name, len(arguments))) < len(arguments):
        arguments[position] = _guard_callback(arguments[position])
    for keyword in _CALLBACK_KEYWORDS.get(name, ()):
        if keyword in options:
            options[keyword] = _guard_callback(options[keyword])


def _guard_factory(factory: object) -> object:
    if not isinstance(factory, type) or factory is Random:
        return _guard_callback(factory)
    return SortedSet if factory is set else SortedFrozenSet if factory is frozenset else factory


def _require_repeatable(receiver: Any, name: str, arguments: list[Any], options: dict[str, Any]) -> None:
    """Raise for a call that reads a clock, the local time zone, or random numbers without a seed."""
    why = _UNREPEATABLE.get(name)
    if name in _TIME_POSITIONS and arguments[_TIME_POSITIONS[name] :] in ([], [None]):
        why = _READS_CLOCK
    elif _uses_local_zone(receiver, name, arguments, options):
        why = _READS_ZONE
    elif name == "uuid.uuid8" and sum(each is not None for each in (*arguments, *options.values())) < 3:
        why = "differs between validators unless it gets all three numbers"
    elif name == "codecs.encode" and _is_zlib_codec(*arguments, **options):
        why = "compresses data, whose bytes differ between validators: let the caller compress it"
    if why:
        raise RuntimeError(f"{name.rpartition('.')[2]}() {why}")
    takes_seed = name == "random.Random" or (name in ("__init__", "seed") and isinstance(receiver, Random))
    is_unseeded = takes_seed and all(each is None for each in (*arguments, *options.values()))
    if is_unseeded or receiver is _SHARED_RANDOM or type(receiver) is SystemRandom:
        raise RuntimeError("random numbers differ between validators: use Random(seed), with a seed from the state")


def _is_zlib_codec(obj: object = None, encoding: str = "utf-8", *_: object, **__: object) -> bool:
    return codecs.lookup(encoding).name == "zlib"


def _uses_local_zone(receiver: Any, name: str, arguments: list[Any], options: dict[str, Any]) -> bool:
    if name in ("astimezone", "timestamp") and getattr(receiver, "tzinfo", True) is None:
        return True
    return name in _ZONE_POSITIONS and (arguments[_ZONE_POSITIONS[name] :] or [options.get("tz")])[0] is None


def _require_allowed(meter: Meter, receiver: Any, name: str, arguments: list[Any], options: dict[str, Any]) -> None:
    """Raise for a call that a method may not make, or that would change a sealed object."""
    if why := _REFUSALS.get(name):
        raise RuntimeError(f"{name.partition('.')[2]}() {why}")
    changes_receiver = name in _CHANGING_METHODS or (name == "__init__" and isinstance(receiver, _CONTAINERS))
    if changes_receiver or (id(receiver) in meter.sealed and isinstance(receiver, Iterator | Random)):
        _require_changeable(meter, receiver)
    if (position := _CHANGED_POSITIONS.get(name, len(arguments))) < len(arguments):
        require_writable(arguments[position])
    _require_unsealed_iterators(meter, arguments, options)


def _require_unsealed_iterators(meter: Meter, arguments: Sequence[Any], options: dict[str, Any]) -> None:
    for each in (*arguments, *options.values()):
        if id(each) in meter.sealed and isinstance(each, Iterator):
            meter.require_unsealed(each)


def require_writable(target: Any) -> Any:
    """Return an object whose attribute or item is about to change. Raises TypeError if that would outlive the call."""
    if meter := active_meter():
        if isinstance(target, _LASTING):
            raise state_error(target.__name__)
        _require_changeable(meter, target)
    return target


def _require_changeable(meter: Meter, target: object) -> None:
    """Raise TypeError if the object is sealed or stored, or if it passes each change on to such an object."""
    meter.require_unsealed(target)
    if (kind := type(target)) is dict or kind is list:
        return  # The most frequent case.
    if kind is ReadOnlyDict or kind is ReadOnlyList:
        raise read_only_error()
    if isinstance(target, memoryview):
        _require_changeable(meter, target.obj)
    elif ChainMap in kind.__mro__:  # ``isinstance`` is slow for a class with an abstract base.
        for first in vars(target).get("maps", ())[:1]:
            _require_changeable(meter, first)


def _charge(meter: Meter, receiver: Any, name: str, arguments: list[Any], options: dict[str, Any]) -> None:
    meter.spend(CALL_STEPS)
    if name in _CONSTANT_METHODS and isinstance(receiver, SETS):
        return
    if name == "builtins.iter":
        meter.spend(sum(copying_steps(each) for each in arguments if isinstance(each, (range, *SETS))))
    elif name in _COPYING or name == "copy":
        meter.spend(sum(map(_iterating_steps, (receiver, *arguments))))
    elif name in _CHANGING:
        meter.spend(sum(map(copying_steps, arguments[1:])))
    else:
        reads_receiver = name not in _PARTIAL_METHODS and not (name == "remove" and isinstance(receiver, SETS))
        is_compared = name in _COMPARING and options.get("key") is None
        for each in (receiver if reads_receiver else None, *arguments, *options.values()):
            meter.spend(reading_steps(each, meter.left, is_compared=is_compared))
    # Arguments that a price cannot handle are wrong, and the function itself says why.
    with suppress(TypeError, ValueError, AttributeError, LookupError, re.error):
        if name.startswith("re.") or type(receiver) is re.Pattern:
            _charge_regular_expression(meter, receiver, name.removeprefix("re."), arguments, options)
        elif price := FUNCTION_PRICES.get(name):
            meter.spend(price(*arguments, **options))
        elif price := METHOD_PRICES.get(name):
            meter.spend(price(receiver, *arguments, **options))


def _iterating_steps(value: object) -> int:
    return len(value) // 4 if isinstance(value, TEXTS) else copying_steps(value)


def _charge_item(item: object) -> object:
    if meter := active_meter():
        meter.spend(_ITEM_STEPS + reading_steps(item, meter.left))
    return item


def _charge_regular_expression(
    meter: Meter, pattern: Any, name: str, arguments: list[Any], options: dict[str, Any]
) -> None:
    is_method = pattern is not None
    if is_method:
        arguments = [pattern, *arguments]
    elif name == "compile" or name in _PATTERN_FUNCTIONS:
        pattern = arguments[0] if arguments else options["pattern"]
        if isinstance(pattern, str | bytes):
            meter.spend(compiling_steps(pattern))
    if name not in _PATTERN_FUNCTIONS:
        return
    text, *further = arguments[_PATTERN_FUNCTIONS[name] :] or [options["string"]]
    has_count = name in ("split", "sub", "subn")
    first = 0
    if not is_method:
        pattern = re.compile(pattern, (further[has_count:] or [options.get("flags", 0)])[0])
    elif not has_count:
        text = text[: max(0, (further[1:] or [options.get("endpos", len(text))])[0])]
        first = min(max(0, (further or [options.get("pos", 0)])[0]), len(text))
    if name in ("sub", "subn") and len(arguments) > 1 and isinstance(arguments[1], TEXTS):
        meter.spend(len(text) * len(arguments[1]) // 256)
    charge_pattern(meter, pattern, text, range(first, (first if name.endswith("match") else len(text)) + 1))


def _has_guarded_spec(template: str) -> bool:
    return any(_GUARDED_SPEC.search(spec or "") for _, _, spec, _ in _ChargedFormatter().parse(template))


class _ChargedFormatter(string.Formatter):
    """Formats like ``str.format``, charges for each field's width and precision, and checks its directives."""

    def format_field(self, value: Any, format_spec: str) -> Any:
        if meter := active_meter():
            meter.spend(CALL_STEPS + price_format(value, format_spec))
        require_portable_format(value, format_spec)
        return format(value, format_spec)


def uncounted(function: Callable[..., Any]) -> Callable[..., Any]:
    """Give each run of a function steps of its own.

    How often a set or a sort compares its items depends on the hash seed and on the version of Python. So the
    operation pays for each such object instead (``sizes.py``). A limit on the sum of the runs would end a call on some
    validators only. The limit of one run depends on nothing but its operands.
    """
    if getattr(function, "__name__", "") == "__del__":
        raise TypeError("__del__ runs at another time on each validator: clean up with 'with' or 'finally'")

    @functools.wraps(function)
    def run(*arguments: Any, **options: Any) -> Any:
        if (meter := active_meter()) is None:
            token = LOADING.set("")  # It may use ``hash`` and ``id``.
            try:
                return function(*arguments, **options)
            finally:
                LOADING.reset(token)
        if meter.is_comparing or meter.left < 0:
            return function(*arguments, **options)
        left = meter.left
        meter.left, meter.is_comparing = _COMPARISON_STEPS + _OPERAND_FACTOR * sum(map(operand_steps, arguments)), True
        try:
            return function(*arguments, **options)
        except LimitExceeded:
            raise LimitExceeded(f"a run of {run.__name__} may take only about {_COMPARISON_STEPS} steps") from None
        finally:
            meter.left, meter.is_comparing = left if meter.left >= 0 else -1, False

    setattr(run, UNCOUNTED_MARK, True)
    return run
