"""The names by which code reaches outside the ledger, and the stand-ins that a metered version gets for them.

Files, the environment and other machines differ between validators, and no step is counted in another thread.
``engine/directory/application_effects.py`` finds these names in a source. The stand-ins refuse the uses that it cannot
see, such as a name that another module has imported, or ``getattr``.

A library keeps the real names. It may read a file once and cache it, so a refusal there would differ between a node
that has run for long and one that has just started.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from types import ModuleType
from typing import Any, Final, NoReturn


@dataclass(frozen=True, slots=True)
class Effect:
    """A kind of refused code. ``names`` has its modules and their members, separated by spaces."""

    action: str
    why: str
    hint: str
    names: str


def _pydantic_types(names: str) -> str:
    return " ".join(f"{module}.{name}" for module in ("pydantic", "pydantic.types") for name in names.split())


FILES: Final = Effect(
    "reads a file",
    "its hash does not cover files",
    "Put the data into a module, and report with ctx.emit",
    "builtins.open bz2.open codecs.open configparser dbm fileinput glob gzip.open io.FileIO io.open lzma.open "
    "compression.bz2.open compression.gzip.open compression.lzma.open compression.zstd.open "
    "os.listdir os.open os.path os.scandir os.stat os.walk pathlib shelve shutil sqlite3 tarfile tempfile "
    + _pydantic_types("DirectoryPath FilePath NewPath SocketPath"),
)
_EFFECTS: Final = (
    FILES,
    Effect(
        "depends on its machine",
        "the environment and the process differ between validators",
        "Put a setting into a module, or into ctx.store",
        "ctypes dateutil.tz.tzlocal dotenv gc getpass locale os platform posix pydantic_settings resource signal "
        "sys.argv sys.executable sys.getrefcount sys.getsizeof sys.modules sys.platform sys.set_int_max_str_digits "
        "profiling sys.abi_info sys.get_lazy_imports sys.lazy_modules sys.monitoring sys.remote_exec "
        "sys.set_lazy_imports sys.set_lazy_imports_filter "
        "sys.setrecursionlimit sys.stdin time.altzone time.daylight time.timezone time.tzname tzlocal",
    ),
    Effect(
        "reads its node's release",
        "validators upgrade one at a time, and replay old blocks with a newer release",
        "Use a constant of your own. The network fixes Python's minor version",
        "p2pledger.__version__ sys.hexversion sys.implementation sys.version sys.version_info sysconfig",
    ),
    Effect(
        "reads the clock",
        "the result would differ between validators, and when a node replays the block",
        "Use a date or a datetime, and compare it with ctx.time_ms",
        _pydantic_types("FutureDate FutureDatetime PastDate PastDatetime"),
    ),
    Effect(
        "reads its machine's time zones",
        "their rules differ between validators, and change with updates of the system",
        "Use datetime.timezone with an offset, or pytz, whose version fixes its rules",
        "dateutil.tz.gettz zoneinfo",
    ),
    Effect(
        "computes in its machine's C library",
        "the last digit differs between libraries and processors",
        "Use Decimal, or only sqrt, exp, log, log2, log10 and pow",
        "cmath math.acos math.acosh math.asin math.asinh math.atan math.atan2 math.atanh math.cbrt math.cos math.cosh "
        "math.erf math.erfc math.exp2 math.expm1 math.gamma math.lgamma math.log1p math.sin math.sinh math.tan "
        "math.tanh statistics.NormalDist statistics.geometric_mean statistics.kde statistics.kde_random",
    ),
    Effect(
        "compresses data",
        "the bytes differ between libraries and their versions",
        "Let the caller compress it. Decompression is allowed",
        "gzip.GzipFile gzip.compress lzma.LZMACompressor lzma.LZMAFile lzma.compress zlib.compress zlib.compressobj "
        "compression.gzip.GzipFile compression.gzip.compress compression.lzma.LZMACompressor "
        "compression.lzma.LZMAFile compression.lzma.compress compression.zlib.compress compression.zlib.compressobj "
        "compression.zstd.ZstdCompressor compression.zstd.ZstdFile compression.zstd.compress "
        "zipfile.ZIP_DEFLATED zipfile.ZIP_LZMA zipfile.ZIP_ZSTANDARD",
    ),
    Effect(
        "changes a setting of the whole process",
        "the setting would outlive the call and the version, but not a restart",
        "Use the context of decimal.getcontext, or a calendar.Calendar of your own. Warnings are always ignored",
        "calendar.setfirstweekday decimal.DefaultContext warnings.catch_warnings warnings.filters "
        "warnings.filterwarnings warnings.resetwarnings warnings.simplefilter",
    ),
    Effect(
        "reads its node's paths",
        "a traceback differs between validators",
        "Let the exception pass, or log it with traceback.print_exc()",
        "inspect.stack inspect.trace traceback.extract_stack traceback.extract_tb traceback.format_exc "
        "traceback.format_exception traceback.format_stack traceback.format_tb",
    ),
    Effect(
        "starts or waits for other work",
        "its order differs between validators, and its steps are not counted",
        "Calls run one at a time and need no lock. For later work, use ctx.wake_at",
        "_thread asyncio concurrent multiprocessing queue sched subprocess threading trio",
    ),
    Effect("builds a template string", "the size of one is not metered", "Use an f-string", "string.templatelib"),
    Effect(
        "uses the network",
        "each validator would send the request, and might get another answer",
        "Let a caller bring the data, and let a service act on the events of ctx.emit",
        "aiohttp ftplib http.client httpx requests smtplib socket urllib.request urllib3 xmlrpc",
    ),
)
_EFFECT_OF: Final = {name: effect for effect in _EFFECTS for name in effect.names.split()}
_PURE: Final = re.compile(
    r"os\.(PathLike|fspath|linesep|sep|path\.(basename|dirname|join|normpath|sep|split|splitext))\b.*|pathlib\.Pure.*"
)
"""The members of those modules that only handle text."""
_AFFECTED_PACKAGES: Final = frozenset(name.partition(".")[0] for name in _EFFECT_OF)


def effect_of(name: str) -> Effect | None:
    """Return the effect of the longest listed beginning of a dotted name."""
    return None if _PURE.fullmatch(name) else _longest_listed(name)


def _longest_listed(name: str) -> Effect | None:
    while name and name not in _EFFECT_OF:
        name = name.rpartition(".")[0]
    return _EFFECT_OF.get(name)


class StandIn:
    """Takes the place of a refused name. It can be imported and passed on, and any use raises RuntimeError."""

    __slots__ = ("_sentence",)
    _sentence: str

    def __init__(self, name: str, effect: Effect) -> None:
        sentence = f"the application {effect.action}, with {name}, and {effect.why}. {effect.hint}"
        object.__setattr__(self, "_sentence", sentence)

    def _refuse(self, /, *_: object, **__: object) -> NoReturn:
        raise RuntimeError(self._sentence)

    def __getattr__(self, name: str) -> NoReturn:
        if name.startswith("_"):  # The guards and ``inspect`` look for such names.
            raise AttributeError(name)
        self._refuse()

    __bool__ = __call__ = __contains__ = __eq__ = __getitem__ = __iter__ = __len__ = __repr__ = _refuse
    __setattr__ = __setitem__ = _refuse
    __hash__ = object.__hash__


def hide_effects(module: ModuleType, name: str) -> ModuleType:
    """Return a module as a metered version imports it under this name."""
    if name.partition(".")[0] not in _AFFECTED_PACKAGES:
        return module
    is_module_listed = _longest_listed(name) is not None

    def find_member(member: str) -> Any:
        if member == "__all__" and not hasattr(module, member):
            return [each for each in vars(module) if not each.startswith("_")]
        value, dotted = getattr(module, member), f"{name}.{member}"
        if isinstance(value, ModuleType):
            return hide_effects(value, dotted)
        # Loops use names such as ``decimal.Decimal``, so this is quick. A cache would differ after a restart.
        is_listed = dotted in _EFFECT_OF or (is_module_listed and not member.startswith("__"))
        return StandIn(dotted, effect) if is_listed and (effect := effect_of(dotted)) else value

    view = ModuleType(module.__name__)
    vars(view)["__getattr__"] = find_member
    return view
