"""Finds the mutants of a module, which are small changes to its functions, and applies one to the running process.

    kind        example                      a test can notice it only where
    boundary    a < b     ->  a <= b         a equals b
    clause      a and b   ->  a              b is false; or b is the result, and not True
    branch      if a:     ->  if False:      a is true
    filter      for x in y if a  ->  no if   a is false
    term        a + b     ->  a              b is not zero or empty
    limit       min(a, b) ->  a              b is smaller than a
    statement   f(x)      ->  pass           it runs

The last column is the mutant's *trigger*. A probe reports the trigger and changes no result, so one run of the tests
with all probes tells which tests are worth running for each mutant.

Assertions, the arguments of exceptions, version gates and code that only frozen rules run are left alone.
"""

import ast
import gc
import operator
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from types import CodeType, FunctionType

_OTHER_BOUNDARY = {ast.Lt: ast.LtE, ast.LtE: ast.Lt, ast.Gt: ast.GtE, ast.GtE: ast.Gt}
_SYMBOLS = {ast.Lt: "<", ast.LtE: "<=", ast.Gt: ">", ast.GtE: ">="}
_PROBES = "__mutation_probes__"
"""The global by which a probed module reaches its ``Probes``."""


@dataclass(frozen=True)
class Mutant:
    path: Path
    number: int
    """Its position among the mutants of the file."""
    line: int
    kind: str
    change: str

    def __str__(self):
        return f"{self.path}:{self.line}: {self.kind}: {self.change}"


@dataclass(frozen=True)
class _Slot:
    """The place of a node in its parent."""

    parent: ast.AST
    field: str
    index: int | None = None

    def get(self):
        value = getattr(self.parent, self.field)
        return value if self.index is None else value[self.index]

    def set(self, node):
        if self.index is None:
            setattr(self.parent, self.field, node)
        else:
            getattr(self.parent, self.field)[self.index] = node


@dataclass(frozen=True)
class _Site:
    line: int
    kind: str
    describe: Callable[[], str]
    mutate: Callable[[], None]
    probe: Callable[[int], None]
    """Inserts the probe that reports this number."""


class Probes:
    """Collects the numbers of one file's mutants whose triggers have occurred."""

    def __init__(self):
        self.triggered = set()
        self._left = {}

    def reached(self, number):
        self.triggered.add(number)

    def truth(self, number, trigger, value):
        if bool(value) is trigger:
            self.triggered.add(number)
        return value

    def other_value(self, number, forced, value):
        if value is not forced:
            self.triggered.add(number)
        return value

    def left(self, number, value):
        self._left[number] = value
        return value

    def right(self, number, comparison, value):
        if getattr(operator, comparison)(self._left.pop(number, value), value):
            self.triggered.add(number)
        return value


def _probe_call(method, constants, *values):
    function = ast.Attribute(ast.Name(_PROBES), method)
    return ast.Call(function, [*map(ast.Constant, constants), *values])


def _probe_pair(left, right, comparison):
    def probe(number):
        left.set(_probe_call("left", [number], left.get()))
        right.set(_probe_call("right", [number, comparison], right.get()))

    return probe


def _probe_truth(slot, trigger):
    return lambda number: slot.set(_probe_call("truth", [number, trigger], slot.get()))


def _pick(nodes, index):
    """Return ``(a, b)[index]``. A dropped operand is still evaluated, since it may assign a name."""
    return ast.Subscript(ast.Tuple(nodes), ast.Constant(index))


def _force(slot, kind, value, *, is_result=False):
    """Replace a condition by ``value``. If it ``is_result``, its caller sees more than its truth."""
    node = slot.get()

    def probe_value(number):
        slot.set(_probe_call("other_value", [number, value], slot.get()))

    return _Site(
        node.lineno,
        kind,
        lambda: f"`{ast.unparse(node)}` is always {value}",
        lambda: slot.set(_pick([node, ast.Constant(value)], 1)),
        probe_value if is_result else _probe_truth(slot, not value),
    )


def _move_boundary(node, index):
    other = _OTHER_BOUNDARY[type(node.ops[index])]
    left = _Slot(node, "comparators", index - 1) if index else _Slot(node, "left")
    right = _Slot(node, "comparators", index)
    return _Site(
        node.lineno,
        "boundary",
        lambda: (
            f"`{ast.unparse(left.get())} {_SYMBOLS[type(node.ops[index])]} {ast.unparse(right.get())}` "
            f"uses {_SYMBOLS[other]}"
        ),
        lambda: _Slot(node, "ops", index).set(other()),
        _probe_pair(left, right, "eq"),
    )


def _drop_operand(slot, kind, operands, dropped, probe):
    node = slot.get()
    return _Site(
        operands[dropped].lineno,
        kind,
        lambda: f"`{ast.unparse(node)}` lacks `{ast.unparse(operands[dropped])}`",
        lambda: slot.set(_pick(operands, 1 - dropped)),
        probe,
    )


def _remove_statement(slot):
    node = slot.get()
    return _Site(
        node.lineno,
        "statement",
        lambda: f"`{ast.unparse(node)}` is skipped",
        lambda: slot.set(ast.If(ast.Constant(False), [node])),
        lambda number: slot.set(ast.If(ast.Constant(True), [ast.Expr(_probe_call("reached", [number])), node])),
    )


def _under_newest_rules(node):
    """Return the truth of a condition if the version gates alone decide it, and otherwise None."""
    match node:
        case ast.Call(ast.Attribute(attr="has"), [ast.Attribute(ast.Name("Gate"))]) | ast.Call(
            ast.Attribute(ast.Attribute(ast.Name("Gate")), "applies")
        ):
            return True
        case ast.UnaryOp(ast.Not(), operand):
            value = _under_newest_rules(operand)
            return None if value is None else not value
        case ast.BoolOp(kind, operands):
            deciding = isinstance(kind, ast.Or)
            values = set(map(_under_newest_rules, operands))
            return deciding if deciding in values else None if None in values else not deciding
    return None


def _is_literal(node):
    return isinstance(node, ast.Constant | ast.Tuple | ast.List | ast.Dict)


def _own_sites(slot) -> Iterator[_Site]:
    match node := slot.get():
        case ast.Compare():
            for index, comparison in enumerate(node.ops):
                if type(comparison) in _OTHER_BOUNDARY:
                    yield _move_boundary(node, index)
        case ast.BoolOp():
            is_condition = slot.field in ("test", "ifs") or isinstance(slot.parent, ast.BoolOp | ast.UnaryOp)
            for index, clause in enumerate(node.values):
                if _under_newest_rules(clause) is None and not _is_literal(clause):
                    is_result = not is_condition and clause is node.values[-1]
                    forced = isinstance(node.op, ast.And)
                    yield _force(_Slot(node, "values", index), "clause", forced, is_result=is_result)
        case ast.If() | ast.IfExp() if _under_newest_rules(node.test) is None:
            yield _force(_Slot(node, "test"), "branch", False)
            if isinstance(node, ast.IfExp):
                yield _force(_Slot(node, "test"), "branch", True)
        case ast.comprehension():
            for index, condition in enumerate(node.ifs):
                if _under_newest_rules(condition) is None:
                    yield _force(_Slot(node, "ifs", index), "filter", True)
        case ast.BinOp(left, ast.Add() | ast.Sub(), right):
            yield _drop_operand(slot, "term", [left, right], 1, _probe_truth(_Slot(node, "right"), True))
        case ast.Call(ast.Name("min" | "max" as name), [_, _] as operands, []):
            if not any(isinstance(operand, ast.Starred) for operand in operands):
                for dropped, comparison in enumerate(("lt", "gt") if name == "min" else ("gt", "lt")):
                    probe = _probe_pair(_Slot(node, "args", 0), _Slot(node, "args", 1), comparison)
                    yield _drop_operand(slot, "limit", operands, dropped, probe)
        case ast.Expr(ast.Call()) | ast.AugAssign():
            yield _remove_statement(slot)


def _ends_block(statement):
    """Return whether the newest rules never get past a statement."""
    if isinstance(statement, ast.If) and _under_newest_rules(statement.test):
        return _ends_block(statement.body[-1])
    return isinstance(statement, ast.Return | ast.Raise | ast.Continue | ast.Break)


def _children(node) -> Iterator[_Slot]:
    """Yield the parts of a node that the newest rules can run."""
    skipped = {"annotation", "returns", "decorator_list", "type_params"}
    if isinstance(node, ast.FunctionDef):
        skipped.add("args")
    if isinstance(node, ast.If | ast.IfExp) and (value := _under_newest_rules(node.test)) is not None:
        skipped.add("orelse" if value else "body")
    for field, child in ast.iter_fields(node):
        if field in skipped:
            continue
        if isinstance(child, ast.AST):
            yield _Slot(node, field)
        elif isinstance(child, list):
            for index, item in enumerate(child):
                if isinstance(item, ast.AST):
                    yield _Slot(node, field, index)
                if _ends_block(item):
                    break


def _find_sites(parent, in_function=False) -> Iterator[_Site]:
    for slot in _children(parent):
        node = slot.get()
        if isinstance(node, ast.Assert | ast.Raise) or _under_newest_rules(node) is not None:
            continue
        if in_function:
            yield from _own_sites(slot)
        yield from _find_sites(node, in_function or isinstance(node, ast.FunctionDef))


def _parse(path):
    tree = ast.parse(path.read_bytes(), path)
    return tree, list(_find_sites(tree))


def find_mutants(path):
    _, sites = _parse(path)
    return [Mutant(path, number, site.line, site.kind, site.describe()) for number, site in enumerate(sites)]


def _outer_functions(code) -> Iterator[CodeType]:
    """Yield the code of a module's functions and methods. An inner function is part of its outer one."""
    for constant in code.co_consts:
        if isinstance(constant, CodeType) and "<locals>" not in constant.co_qualname:
            yield constant
            yield from _outer_functions(constant)


class LoadedCode:
    """Replaces the code of imported functions in place, so that every reference to them sees the change."""

    def __init__(self):
        gc.unfreeze()
        self._functions = defaultdict(list)
        for function in gc.get_objects():
            if type(function) is FunctionType:
                self._functions[function.__code__.co_filename].append(function)
        gc.freeze()

    def apply(self, mutant):
        tree, sites = _parse(mutant.path)
        sites[mutant.number].mutate()
        self._replace(mutant.path, tree)

    def probe(self, path):
        """Insert the probes of all the file's mutants, and return their collector."""
        tree, sites = _parse(path)
        for number, site in enumerate(sites):
            site.probe(number)
        probes = Probes()
        for function in self._replace(path, tree):
            function.__globals__[_PROBES] = probes
        return probes

    def _replace(self, path, tree):
        filename = str(path.absolute())
        module = compile(ast.fix_missing_locations(tree), filename, "exec", dont_inherit=True)
        codes = {(code.co_qualname, code.co_firstlineno): code for code in _outer_functions(module)}
        for function in self._functions[filename]:
            old = function.__code__
            if not old.co_name.startswith(("<", "__annotate__")):
                function.__code__ = codes.get((old.co_qualname, old.co_firstlineno), old)
        return self._functions[filename]
