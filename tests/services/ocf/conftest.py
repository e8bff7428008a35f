import json

import pytest

from tests.services.ocf.packages import documents


@pytest.fixture(scope="session")
def validate(shared_data):
    """Checks every file of a package against the standard's schema for its type."""
    from jsonschema import Draft7Validator
    from referencing import Registry, Resource

    schemas = [json.loads(path.read_text()) for path in (shared_data / "ocf/schema").rglob("*.json")]
    registry = Registry().with_resources((each["$id"], Resource.from_contents(each)) for each in schemas).crawl()
    by_type = {}
    for schema in (each for each in schemas if "/primitives/" not in each["$id"]):
        properties = schema.get("properties", {})
        kind = properties.get("file_type") or properties.get("object_type") or {}
        by_type |= dict.fromkeys(kind.get("enum") or [kind.get("const")], schema)

    def against(kind, value):
        Draft7Validator(by_type[kind], registry=registry, format_checker=Draft7Validator.FORMAT_CHECKER).validate(value)

    def check(folder):
        for document in documents(folder):
            # A file's schema tries each item against 35 others, so it gets only one item of each type.
            for item in (items := document.get("items", [])):
                against(item["object_type"], item)
            sample = {"items": [*{each["object_type"]: each for each in items}.values()]} if items else {}
            against(document["file_type"], {**document, **sample})

    return check
