"""Every feature is declared completely, once, and in its own folder."""

import ast
import inspect
import pkgutil
from collections import Counter
from dataclasses import MISSING, fields, replace
from importlib import import_module
from pathlib import Path

import pytest

from p2pledger import market
from p2pledger.engine import ledger
from p2pledger.engine.ledger.books import Books, RowWritten
from p2pledger.engine.ledger.tables import PartRow, Table, TableRow
from p2pledger.market import features
from p2pledger.market.catalogue import CATALOGUE, check_invariants
from p2pledger.market.feature import Feature, NotApplicable, StatusEvents
from p2pledger.market.holdings.due import Due, DueKind
from p2pledger.market.overview.views import VIEWS
from p2pledger.primitives.chain.transactions import OPERATIONS
from p2pledger.primitives.responses.history import DealingKind
from tests.market.market_world import founded

FOLDER = Path(features.__file__).parent
QUESTIONS = ("encumbrancers", "tasks", "statement", "exposure", "cash_ladder", "retention", "reorganisation")
FEATURES = tuple(CATALOGUE)
each_feature = pytest.mark.parametrize("feature", FEATURES, ids=lambda feature: feature.name)


def folder_of(feature):
    return FOLDER / feature.name.replace(" ", "_")


def unanswered(feature):
    """An answer is a contribution, or a reason of some words why there is none."""
    answers = {name: getattr(feature, name) for name in QUESTIONS}
    return [
        name
        for name, answer in answers.items()
        if (len(answer.why.split()) < 3 if isinstance(answer, NotApplicable) else not answer)
    ]


def repeated(items):
    return [item for item, count in Counter(items).items() if count > 1]


@each_feature
def test_a_feature_answers_for_every_report(feature):
    assert unanswered(feature) == [], "contribute, or give the reason in NotApplicable"


@pytest.mark.parametrize("question", QUESTIONS)
@pytest.mark.parametrize("evasion", [(), None, NotApplicable(""), NotApplicable("TODO")], ids=repr)
def test_an_empty_answer_is_found(question, evasion):
    assert unanswered(replace(FEATURES[-1], **{question: evasion})) == [question]


def test_no_report_can_be_left_out():
    optional = {each.name for each in fields(Feature) if (each.default, each.default_factory) != (MISSING, MISSING)}
    assert optional == {"identifiers", "runs_in_stop", "explorer"}


def test_the_catalogue_lists_every_folder_once():
    folders = sorted(path.parent for path in FOLDER.glob("*/__init__.py"))
    assert sorted(map(folder_of, FEATURES)) == folders, "list each feature in market/catalogue.py"


def test_each_operation_task_and_view_has_one_feature():
    assert Counter(kind for feature in FEATURES for kind in feature.rules) == Counter(OPERATIONS.values())
    assert Counter(kind for feature in FEATURES for kind in feature.scheduled_tasks) == Counter(list(DueKind))
    declared = [view for feature in FEATURES for view in feature.views]
    assert repeated(view.name for view in declared) == []
    assert all(VIEWS[view.name][1] is view.respond for view in declared)


def test_each_row_has_one_feature_and_its_own_keys():
    found = [each for part in (ledger, market) for each in pkgutil.walk_packages(part.__path__, f"{part.__name__}.")]
    modules = [import_module(each.name) for each in found]
    classes = {each for module in modules for each in vars(module).values() if inspect.isclass(each)}
    rows = {each for each in classes if issubclass(each, TableRow) and "__dataclass_fields__" in vars(each)}
    declared = [row for feature in FEATURES for row in feature.rows]
    assert rows - {*declared, Due} == set(), "list each row in Feature.rows"
    assert repeated((row.table, row.kind if issubclass(row, PartRow) else None) for row in declared) == []
    shared = {row.table for row in declared if issubclass(row, PartRow)} - {Table.CREDIT}  # Limits have four kinds.
    assert all(issubclass(row, PartRow) for row in declared if row.table in shared)


@each_feature
def test_a_feature_keeps_its_rules_tasks_and_views_in_its_folder(feature):
    parts = [
        *(type(getattr(each, "current", each)) for each in feature.rules.values()),
        *(getattr(each, "func", each) for each in feature.scheduled_tasks.values()),
    ]
    parts = [inspect.unwrap(part) for part in (*parts, *(view.respond for view in feature.views))]
    elsewhere = {part.__name__ for part in parts if folder_of(feature) not in Path(inspect.getfile(part)).parents}
    assert not elsewhere


@pytest.mark.quick_cases("faults")
@each_feature
def test_a_feature_imports_only_from_those_before_it(feature):
    later = {folder_of(each).name for each in FEATURES[FEATURES.index(feature) + 1 :]}
    for path in folder_of(feature).rglob("*.py"):
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.ImportFrom) and node.module.startswith(f"{features.__name__}."):
                assert node.module.split(".")[3] not in later, f"{path}:{node.lineno}"


def test_status_events_have_a_wire_number_and_name_their_transaction():
    answers = [feature.statement for feature in FEATURES if not isinstance(feature.statement, NotApplicable)]
    tables = sorted(each.row.table for answer in answers for each in answer if isinstance(each, StatusEvents))
    assert tables == sorted(DealingKind)
    with founded().version.branch() as branch:
        books = Books(branch)
        for table in Table:
            books.write(table, bytes(table.key_width), b"row")
        books.post(branch)
    assert books.report_entries == [RowWritten(table, bytes(32)) for table in tables]


def test_an_invariant_names_its_feature():
    world = founded()
    assert check_invariants(world.version) == []
    with world.version.branch() as branch:
        branch.delete(Table.HOLDINGS, branch.scan(Table.HOLDINGS, limit=1)[0][0])
        assert any(finding.startswith("accounts: ") for finding in check_invariants(branch))
