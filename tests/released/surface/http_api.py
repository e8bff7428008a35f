"""Lists what an OpenAPI description promises to a client."""

from collections.abc import Iterator


def routes(api: dict) -> dict[str, dict]:
    return {f"{method.upper()} {path}": each for path, item in api["paths"].items() for method, each in item.items()}


def required_parameters(operation: dict) -> set[str]:
    return {parameter["name"] for parameter in operation["parameters"] if parameter.get("required")}


def promises(api: dict) -> Iterator[tuple[str, str, str]]:
    """Yield ``(route, place, detail)``. A place is a parameter or a field, and a detail its type or one of its values.

    The detail is empty for the promise that the place exists.
    """

    def of_schema(place: str, schema: dict, inside: tuple[str, ...] = ()) -> Iterator[tuple[str, str]]:
        yield place, ""
        if (name := schema.get("$ref")) and name not in inside:
            yield from of_schema(place, api["components"]["schemas"][name.rpartition("/")[2]], (*inside, name))
        kinds = schema.get("type", [])
        yield from ((place, kind) for kind in ([kinds] if isinstance(kinds, str) else kinds) if kind != "null")
        values = [schema["const"]] if "const" in schema else schema.get("enum", ())
        yield from ((place, repr(value)) for value in values if value is not None)
        for field, part in schema.get("properties", {}).items():
            yield from of_schema(f"{place}.{field}", part, inside)
        for part in *schema.get("anyOf", ()), *schema.get("oneOf", ()), *schema.get("allOf", ()):
            yield from of_schema(place, part, inside)
        for part in schema.get("items"), schema.get("additionalProperties"), *schema.get("prefixItems", ()):
            if isinstance(part, dict):
                yield from of_schema(f"{place}[]", part, inside)

    for route, operation in routes(api).items():
        found = [("", "")]
        for parameter in operation["parameters"]:
            found += of_schema(parameter["name"], parameter["schema"])
        for part, body in {**operation["responses"], "request": operation.get("requestBody", {})}.items():
            for media_type, content in body.get("content", {}).items():
                found += [(part, media_type), *of_schema(part, content.get("schema", {}))]
        yield from ((route, *each) for each in found)
