"""The comparison of OpenAPI documents finds each kind of break, and accepts additions."""

from __future__ import annotations

import pytest

from tests.releases.openapi import list_breaks, read_document

TEXT, NUMBER = {"type": "string"}, {"type": "integer"}
OPTIONAL_TEXT = {"anyOf": [TEXT, {"type": "null"}]}


def make_object(*required, **fields):
    return {"type": "object", "properties": fields, "required": list(required)}


def make_document(body=TEXT, response=TEXT, status="200", path="/a/{id}", query=("all",), **extra):
    def describe(name):
        return {"content": {"application/json": {"schema": {"$ref": f"#/x/{name}"}}}}

    operation = {
        "operationId": "A",
        "parameters": [{"name": name, "in": "query", "schema": TEXT} for name in query],
        "requestBody": {**describe("In"), **extra},
        "responses": {status: describe("Out")},
    }
    schemas = {"In": body, "Out": response}
    return {"paths": {path: {"post": operation}}, "components": {"schemas": schemas}}


@pytest.mark.parametrize(
    ("before", "now", "expected"),
    [
        ({}, {"path": "/b"}, "is gone"),
        ({}, {"query": ()}, "parameters.all is gone"),
        ({}, {"status": "201"}, "response 200 is gone"),
        ({}, {"required": True}, "body is newly required"),
        ({}, {"body": NUMBER}, "body was string, and is integer"),
        ({}, {"body": {"enum": ["a"]}}, "body accepts only some values"),
        ({}, {"response": OPTIONAL_TEXT}, "response 200 was string, and is string or null"),
        ({"body": OPTIONAL_TEXT}, {}, "body was string or null, and is string"),
        ({"body": {"enum": ["a", "b"]}}, {"body": {"enum": ["a"]}}, "body has lost the value 'b'"),
        ({"body": make_object()}, {"body": make_object("A", A=TEXT)}, "body.A is newly required"),
        (
            {"response": {"type": "array", "items": make_object(A=TEXT)}},
            {"response": {"type": "array", "items": make_object(B=TEXT)}},
            "response 200[].A is gone",
        ),
        (
            {"response": make_object("A", A=TEXT)},
            {"response": make_object(A=TEXT)},
            "response 200.A is now optional",
        ),
    ],
)
def test_break_is_named(before, now, expected):
    breaks = list_breaks(make_document(**before), make_document(**now))

    assert breaks == [f"POST /a/{{id}} {expected}"]


def test_additions_are_no_breaks():
    tree = {"$ref": "#/x/Out"}
    before = make_document(make_object("A", A=TEXT), make_object(Child=tree))
    now = make_document(
        make_object(A=OPTIONAL_TEXT, B=TEXT),
        make_object("B", Child=tree, B=TEXT),
        path="/a/{name}",
        query=("all", "limit"),
    )

    assert list_breaks(before, now) == []


def test_wrong_body_in_the_fourth_release_is_found():
    breaks = list_breaks(read_document("0.3.0"), read_document("0.4.0"))

    assert "POST /cluster/restore body.Path is gone" in breaks
    assert "POST /cluster/restore body.Volume is newly required" in breaks
