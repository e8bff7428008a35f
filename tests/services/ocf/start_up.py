"""The invented company two years on, with every type of transaction and every field that an import applies."""

from copy import deepcopy

from tests.services.ocf.packages import cancel, grant, lantern, ratio, stock, transaction, yuan

OPTIONS = "EQUITY_COMPENSATION"
WINDOWS = {
    "termination_exercise_windows": [
        {"reason": "VOLUNTARY_OTHER", "period": 3, "period_type": "MONTHS"},
        {"reason": "INVOLUNTARY_WITH_CAUSE", "period": 0, "period_type": "DAYS"},
    ]
}
_SAFE = {
    "type": "SAFE_CONVERSION", "conversion_mfn": False, "conversion_valuation_cap": yuan("8000000"),
    "conversion_discount": ".2", "conversion_timing": "POST_MONEY",
}  # fmt: skip
_NOTE = {
    "type": "CONVERTIBLE_NOTE_CONVERSION", "interest_rates": [{"rate": "0.055", "accrual_start_date": "2024-08-01"}],
    "day_count_convention": "ACTUAL_365", "interest_payout": "DEFERRED", "interest_accrual_period": "DAILY",
    "compounding_type": "SIMPLE",
}  # fmt: skip


def _triggers(kind, mechanism, **more):
    right = {"type": f"{kind}_CONVERSION_RIGHT", "conversion_mechanism": mechanism, **more}
    return [{"type": "ELECTIVE_AT_WILL", "trigger_id": "round", "conversion_right": right}]


def convertible(date, label, holder, amount, kind="SAFE"):
    triggers = _triggers("CONVERTIBLE", _SAFE if kind == "SAFE" else _NOTE, converts_to_future_round=True)
    return transaction(
        "CONVERTIBLE_ISSUANCE", date, label, custom_id=label, stakeholder_id=holder, convertible_type=kind,
        investment_amount=yuan(str(amount)), conversion_triggers=triggers, seniority=2, pro_rata="100",
    )  # fmt: skip


def warrant(date, label, holder, quantity, **more):
    mechanism = {"type": "FIXED_AMOUNT_CONVERSION", "converts_to_quantity": str(quantity)}
    return transaction(
        "WARRANT_ISSUANCE", date, label, custom_id=label, stakeholder_id=holder, quantity=str(quantity),
        exercise_price=yuan("3"), purchase_price=yuan("10"), quantity_source="INSTRUMENT_FIXED",
        exercise_triggers=_triggers("WARRANT", mechanism, converts_to_stock_class_id="common"), **more,
    )  # fmt: skip


def started(security, date="2024-08-01"):
    return transaction("VESTING_START", date, security, vesting_condition_id="start")


def leaves(date, holder="dave", status="TERMINATION_VOLUNTARY_OTHER"):
    event = {"object_type": "CE_STAKEHOLDER_STATUS", "stakeholder_id": holder, "new_status": status}
    return {"id": f"{holder} {status}", "date": date, **event}


def monthly(name, period=(), **more):
    """48 months with a cliff of 12, which ``period`` or ``more`` must state."""
    period = {"type": "MONTHS", "length": 1, "occurrences": 48, "day_of_month": "01", **dict(period)}
    trigger = {"type": "VESTING_SCHEDULE_RELATIVE", "period": period, "relative_to_condition_id": "start"}
    conditions = [
        {"id": "start", "quantity": "0", "trigger": {"type": "VESTING_START_DATE"}, "next_condition_ids": ["months"]},
        {"id": "months", "portion": ratio(1, 48), "trigger": trigger, "next_condition_ids": [], **more},
    ]
    terms = {"allocation_type": "CUMULATIVE_ROUND_DOWN", "vesting_conditions": conditions}
    return {"id": name, "object_type": "VESTING_TERMS", **terms}


def with_dave(items):
    """Add an employee, the terms ``monthly``, and a second plan."""
    items["stakeholders"].append(
        {"id": "dave", "object_type": "STAKEHOLDER", "name": {"legal_name": "Four"}, "current_status": "ACTIVE"}
    )
    items["vesting_terms"].append(monthly("monthly", {"cliff_installment": 12}))
    plan = {"id": "new", "plan_name": "New", "initial_shares_reserved": "1000", "board_approval_date": "2024-07-01"}
    items["stock_plans"].append({"object_type": "STOCK_PLAN", "stock_class_id": "common", **plan})


def _parted(kind, date, label, results=(), balance="", **fields):
    fields |= {"resulting_security_ids": [*results]} if results else {}
    return transaction(kind, date, label, **fields, **({"balance_security_id": balance} if balance else {}))


_DATED = [{"date": "2024-09-01", "amount": "40"}, {"date": "2027-09-01", "amount": "60"}]
_TRANSACTIONS = [
    convertible("2024-08-01", "S-1", "carol", 5_000),
    _parted("CONVERTIBLE_TRANSFER", "2024-09-01", "S-1", ["S-2"], "S-3", amount=yuan("1000")),
    convertible("2024-09-01", "S-2", "bob", 1_000),
    convertible("2024-09-01", "S-3", "carol", 4_000),
    _parted("CONVERTIBLE_CONVERSION", "2024-10-01", "S-3", ["P-9"], "S-4", trigger_id="round", reason_text="Seed"),
    stock("2024-10-01", "P-9", "carol", 300, "preferred"),
    convertible("2024-10-01", "S-4", "carol", 500),
    transaction("CONVERTIBLE_RETRACTION", "2024-10-02", "S-4"),
    convertible("2024-08-01", "N-1", "alice", 900, "NOTE"),
    _parted("CONVERTIBLE_CANCELLATION", "2024-09-01", "N-1", (), "N-2", amount=yuan("300")),
    convertible("2024-09-01", "N-2", "alice", 600, "NOTE"),
    warrant("2024-08-01", "W-2", "carol", 400),
    _parted("WARRANT_TRANSFER", "2024-09-01", "W-2", ["W-3"], "W-4", quantity="100"),
    warrant("2024-09-01", "W-3", "bob", 100, vestings=_DATED),
    warrant("2024-09-01", "W-4", "carol", 300),
    cancel("W-4", 200, "2024-10-01", "WARRANT", balance_security_id="W-5"),
    warrant("2024-10-01", "W-5", "carol", 100),
    _parted("WARRANT_EXERCISE", "2024-11-01", "W-5", ["C-20"], trigger_id="round"),
    stock("2024-11-01", "C-20", "carol", 100),
    warrant("2024-08-01", "W-6", "alice", 48, vesting_terms_id="monthly", warrant_expiration_date="2025-12-31"),
    started("W-6"),
    transaction("WARRANT_RETRACTION", "2024-08-01", "W-1"),
    # A founder's and an employee's shares vest.
    stock("2024-08-01", "C-21", "alice", 4_800, vesting_terms_id="monthly"),
    started("C-21"),
    transaction("VESTING_ACCELERATION", "2025-01-01", "C-21", quantity="100"),
    stock("2024-08-01", "C-22", "dave", 100, vestings=_DATED, stock_plan_id="plan"),
    stock("2024-08-01", "C-23", "bob", 100, vestings=_DATED, stock_plan_id="plan"),
    cancel("C-23", 60, "2024-12-01", balance_security_id="C-24"),
    stock("2024-12-01", "C-24", "bob", 40),
    transaction("STOCK_PLAN_RETURN_TO_POOL", "2024-12-01", "C-23", stock_plan_id="new", quantity="50"),
    stock("2024-12-01", "C-25", "bob", 1),
    transaction("STOCK_CONSOLIDATION", "2024-12-02", security_ids=["C-24", "C-25"], resulting_security_id="C-26"),
    stock("2024-12-02", "C-26", "bob", 41),
    stock("2024-12-02", "C-27", "bob", 5),
    transaction("STOCK_RETRACTION", "2024-12-03", "C-27"),
    grant("2024-08-01", "E-4", "dave", 480, vesting_terms_id="monthly", option_grant_type="ISO", **WINDOWS),
    started("E-4"),
    leaves("2025-10-15"),
    grant("2024-08-01", "E-5", "bob", 96, vesting_terms_id="sample", stock_class_id="common"),
    started("E-5"),
    transaction(f"{OPTIONS}_REPRICING", "2025-09-15", "E-5", new_exercise_price=yuan("0.1")),
    _parted(f"{OPTIONS}_RELEASE", "2024-08-01", "E-3", ["C-28"], quantity="30"),
    stock("2024-08-03", "C-28", "bob", 20),
    grant("2024-08-01", "E-6", "alice", 30, early_exercisable=True),
    _parted(f"{OPTIONS}_TRANSFER", "2024-09-01", "E-6", ["E-7"], "E-8", quantity="10"),
    grant("2024-09-01", "E-7", "carol", 10),
    grant("2024-09-01", "E-8", "alice", 20),
    transaction(f"{OPTIONS}_RETRACTION", "2024-10-01", "E-7"),
    cancel("E-8", 5, "2024-10-01", OPTIONS, balance_security_id="E-9"),
    grant("2024-10-01", "E-9", "alice", 15, vesting_terms_id="dated"),
    transaction("STOCK_CLASS_SPLIT", "2025-06-01", stock_class_id="common", split_ratio=ratio(2)),
]


def start_up(path, change=lambda items: None, **more):
    def complete(items):
        with_dave(items)
        trigger = {"type": "VESTING_SCHEDULE_ABSOLUTE", "date": "2026-01-01"}
        dated = {**monthly("dated"), "vesting_conditions": [{"id": "day", "quantity": "15", "trigger": trigger}]}
        sample = monthly("sample", cliff_condition={"period": {"type": "MONTHS", "length": 12}})
        items["vesting_terms"] += deepcopy([dated, sample])
        items["stock_classes"][1]["board_approval_date"] = "2020-01-02"
        items["stock_classes"][0]["board_approval_date"] = "2021-01-02"
        items["stock_plans"][0]["default_cancellation_behavior"] = "RETURN_TO_POOL"
        change(items)

    return lantern(path, *_TRANSACTIONS, change=complete, **more)
