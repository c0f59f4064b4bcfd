"""Questionnaires with responses, and what validation must say of each."""

CORE = "http://hl7.org/fhir/StructureDefinition/"
SDC = "http://hl7.org/fhir/uv/sdc/StructureDefinition/"
UCUM = "http://unitsofmeasure.org"
GENDER = "http://hl7.org/fhir/administrative-gender"
GENDERS = "http://hl7.org/fhir/ValueSet/administrative-gender"


def ext(name, **value):
    return {"url": (SDC if name.startswith("sdc-") else CORE) + name} | value


def ask(kind, *extensions, link="a", **more):
    return {"linkId": link, "type": kind} | ({"extension": list(extensions)} if extensions else {}) | more


def say(kind, *values, link="a", **more):
    return {"linkId": link, "answer": [{f"value{kind}": value} | more for value in values]}


def group(*items, link="g"):
    return {"linkId": link} | ({"item": list(items)} if items else {})


def code(value, system="urn:test:codes", **more):
    return {"system": system, "code": value} | more


def amount(value, unit, **more):
    return {"value": value} | code(unit, UCUM, **more)


def options(kind, *values):
    return [{f"value{kind}": value} for value in values]


def when(operator, question="a", **answer):
    return {"question": question, "operator": operator} | answer


def path(text, **more):
    return {"language": "text/fhirpath", "expression": text} | more


def rule(text, severity="error"):
    return ext("questionnaire-constraint", extension=[
        {"url": "key", "valueId": "k"}, {"url": "severity", "valueCode": severity}, {"url": "expression", "valueString": text},
        {"url": "human", "valueString": "Too many"}])


def follow_up(*conditions, **more):
    return ask("string", link="b", required=True, enableWhen=list(conditions), **more)


def resource(kind, status, content):
    """`content` is an item, a list of items, or the resource's elements."""
    content = [content] if "linkId" in content else content
    elements = content if isinstance(content, dict) else {"item": content} if content else {}
    return {"resourceType": kind, "status": status} | elements


def pair(url, form, response):
    return (resource("Questionnaire", "active", form) | {"url": url},
            {"questionnaire": url} | resource("QuestionnaireResponse", "completed", response))


TEXT, B, YES, NO = say("String", "x"), say("String", "x", link="b"), say("Boolean", True), say("Boolean", False)
TYPES = {"boolean": ("Boolean", True), "decimal": ("Decimal", 1.5), "integer": ("Integer", 1), "date": ("Date", "2020"),
         "dateTime": ("DateTime", "2020"), "time": ("Time", "09:00:00"), "string": ("String", "x"), "text": ("String", "x\ny"),
         "url": ("Uri", "urn:x:y"), "choice": ("Coding", code("x")), "open-choice": ("String", "x"), "quantity": ("Quantity", amount(1, "m")),
         "attachment": ("Attachment", {"title": "x"}), "reference": ("Reference", {"reference": "Patient/p"})}
CONTAINED = [
    {"resourceType": "ValueSet", "id": "outer", "status": "active", "compose": {"include": [{"valueSet": ["#inner"]}]}},
    {"resourceType": "ValueSet", "id": "inner", "status": "active", "compose": {"include": [{"system": "urn:test:codes"}]}},
    {"resourceType": "CodeSystem", "url": "urn:test:codes", "status": "active", "content": "complete", "concept": [{"code": "x"}]}]

# A Questionnaire, then responses with a part of their only issue. "?" marks a warning, and "" no issue.
RULES = [
    *((ask(kind), (say(*value), ""), (TEXT if kind == "boolean" else YES, "takes a value of type")) for kind, value in TYPES.items()),
    ([ask("string", text="Why?"), ask("string", link="b")], ([TEXT, B], ""), ([], ""), ([B, TEXT], "must precede"),
     ([TEXT, TEXT], "does not repeat"), (say("String", "x", "y"), "does not repeat"), (say("String", "x", link="c"), "not in the Questionnaire"),
     (TEXT | {"text": "Why?"}, ""), (TEXT | {"text": "How?"}, "has the text"), (say("String", "x", item=[B]), "at the top level")),
    (ask("display"), (group(link="a"), ""), (TEXT, "takes no answer")),
    (ask("string", required=True), ([], "is required"), (group(link="a"), "is required"), ({"status": "amended"}, "is required"),
     ({"status": "in-progress"}, "?is required")),
    (ask("group", link="g", required=True, item=[ask("string")]), (group(TEXT), ""), (group(), "is required"),
     (group(group(link="a")), "is required"), ([group(TEXT), TEXT], "within item"), ([group(TEXT)] * 2, "does not repeat")),
    (ask("group", link="g", item=[ask("string", required=True), ask("string", link="b")]), ([], ""), (group(B), "is required")),
    (ask("boolean", item=[follow_up(when("=", answerBoolean=True))]), (NO, ""), (YES, "is required"), (say("Boolean", True, item=[B]), ""),
     (say("Boolean", False, item=[B]), "is disabled"), (group(B, link="a"), "within an answer")),
    (ask("integer", ext("questionnaire-minOccurs", valueInteger=2), ext("questionnaire-maxOccurs", valueInteger=3), repeats=True),
     (say("Integer", 1), "at least 2"), (say("Integer", 1, 2), ""), (say("Integer", 1, 2, 3), ""), (say("Integer", 1, 2, 3, 4), "at most 3"),
     ([], ""), (group(link="a"), "at least 2"), ({"status": "in-progress", "item": [group(link="a")]}, "?at least 2")),
    (ask("string", ext("minLength", valueInteger=2), ext("regex", valueString="[aé]+"), maxLength=3), (say("String", "ééé"), ""),
     (say("String", "a"), "at least 2"), (say("String", "aaaa"), "at most 3"), (say("String", "aab"), "that matches")),
    (ask("string", ext("regex", valueString="(")), (TEXT, "?could not be checked")),
    (ask("decimal", ext("minValue", valueInteger=1), ext("maxValue", valueDecimal=2.5), ext("maxDecimalPlaces", valueInteger=1), repeats=True),
     (say("Decimal", 1.0, 2.5), ""), (say("Decimal", 0.9), "at least 1"), (say("Decimal", 2.6), "at most 2.5"), (say("Decimal", 1.25), "places")),
    (ask("date", ext("minValue", valueDate="2020-06-01")), (say("Date", "2020-06-01"), ""), (say("Date", "2020"), "?cannot be compared")),
    (ask("quantity", ext("sdc-questionnaire-minQuantity", valueQuantity=amount(2, "kg"))), (say("Quantity", amount(3, "kg")), ""),
     (say("Quantity", amount(2000, "g")), ""), (say("Quantity", amount(1999, "g")), "at least"), (say("Quantity", amount(3, "m")), "a unit"),
     (say("Quantity", amount(3, "kg", comparator="<")), "?cannot be compared")),
    (ask("quantity", ext("questionnaire-unitOption", valueCoding=code("kg", UCUM)), ext("maxValue", valueDecimal=5)),
     (say("Quantity", amount(5, "kg")), ""), (say("Quantity", amount(6, "kg")), "at most"), (say("Quantity", amount(1, "g")), "of the units")),
    (ask("attachment", ext("mimeType", valueCode="image/*"), ext("maxSize", valueDecimal=2)),
     *((say("Attachment", {"contentType": kind, "data": data}), issue) for kind, data, issue in (
         ("image/png", "AAA=", ""), ("image/png", "AAAA", "at most 2 bytes"), ("text/plain", "AAA=", "content types")))),
    (ask("choice", repeats=True, answerOption=[*options("Coding", code("x"), code("y")), {
        "valueCoding": code("none"), "extension": [ext("questionnaire-optionExclusive", valueBoolean=True)]}]),
     (say("Coding", code("x", display="X"), code("y")), ""), (say("Coding", code("none")), ""), (TEXT, "its options"),
     (say("Coding", code("x", "urn:other:codes")), "its options"), (say("Coding", code("x"), code("none")), "no other answer")),
    (ask("open-choice", answerOption=options("Coding", code("y"))), (TEXT, ""), (say("Coding", code("x")), "its options")),
    (ask("choice", answerOption=options("Integer", 1, 10)), (say("Integer", 10), ""), (say("Integer", 100), "its options")),
    (ask("choice", answerValueSet=GENDERS), (say("Coding", code("male", GENDER, display="male")), ""), (say("Coding", code("male")), "a code of"),
     (say("Coding", code("male", GENDER, display="Female")), "means"),
     ({"language": "cy", "item": [say("Coding", code("male", GENDER, display="Gwryw"))]}, "?means")),
    ({"contained": CONTAINED, "item": [ask("choice", answerValueSet="#outer")]},
     (say("Coding", code("x")), ""), (say("Coding", code("y")), "a code of")),
    ([ask("integer", repeats=True), follow_up(when("!=", answerInteger=1))], (say("Integer", 2), "is required"),
     ([say("Integer", 1), B], "is disabled"), ([], ""), (B, ""), (say("Integer", 1, 2), ""), ([say("Integer", 1, 2), B], "")),
    ([follow_up(when("=", answerCoding=code("x"))), ask("group", link="g", item=[ask("choice")])],
     (group(say("Coding", code("x"))), "is required"), ([B, group(say("Coding", code("y")))], "is disabled")),
    ({"extension": [ext("variable", valueExpression=path("item.where(linkId='a').answer.value", name="smokes"))],
      "item": [ask("boolean"), ask("string", ext("sdc-questionnaire-enableWhenExpression", valueExpression=path("%smokes")), link="b", required=True)]},
     (NO, ""), ([YES, B], ""), (YES, "is required"), ([NO, B], "is disabled")),
    (ask("integer", rule("answer.value <= %questionnaire.item.count()")), (say("Integer", 1), ""), (say("Integer", 2), "Too many")),
    (ask("string", rule("false", "warning")), (TEXT, "?Too many")),
    (ask("string", rule("%patient.active")), (TEXT, "?could not be checked")),
    (ask("string", rule("answer.(")), (TEXT, "?could not be checked")),
    ({"status": "retired"}, ([], "?retired")),
    ({"effectivePeriod": {"start": "2020", "end": "2021"}, "subjectType": ["Patient"]}, ({"authored": "2021-06-01"}, ""),
     ({"authored": "2019"}, "?effective only"), ({"authored": "2022"}, "?effective only"), ({"subject": {"reference": "Group/g"}}, "?type Group")),
]

COUNTRIES, ITEM_TYPES = "http://hl7.org/fhir/ValueSet/jurisdiction", "http://hl7.org/fhir/ValueSet/item-type"
MISNAMED = say("Coding", code("string", "http://hl7.org/fhir/item-type", display="Australia"))

# Whether HL7's Java validator accepts a case of FHIR/fhir-test-cases, validator/questionnaire/brianpos. The verdicts are the
# published ones in validator/outcomes/java. The inputs are not the published files: each is rebuilt from the verdict's messages.
JAVA = {
    "abstract-question-type-included": (False, ask("question"), TEXT),
    "choice-async": (False, ask("choice", answerValueSet=COUNTRIES), say("Coding", code("BD", "urn:iso:std:iso:3166", display="Australia"))),
    "choice-gender-coding-async": (False, ask("choice", answerValueSet=ITEM_TYPES), MISNAMED),
    "choice-invalid-type": (True, ask("choice"), TEXT),
    "choice-invalid-value-set-async": (True, ask("choice", answerValueSet="urn:test:absent"), say("Coding", code("x"))),
    "date-min-max": (False, ask("date", ext("maxValue", valueDate="2022")), say("Date", "2023")),
    "date-time-min-max": (False, ask("dateTime", ext("minValue", valueDateTime="2020")), say("DateTime", "1998")),
    "open-choice-gender-coding-async": (False, ask("open-choice", answerValueSet=ITEM_TYPES), MISNAMED),
    "open-choice-invalid-type": (False, ask("open-choice"), say("Code", "x")),
    "quantity-units-not-in-value-set": (
        False, ask("quantity", ext("questionnaire-unitValueSet", valueCanonical=COUNTRIES)), say("Quantity", amount(10, "km"))),
    "questionnaire-not-resolved": (True, [], {"questionnaire": "urn:test:absent"}),
    "reference-invalid-resource-type": (False, ask("reference"), say("Reference", {"reference": "https://example.org/Chicken/example"})),
    "reference-invalid-url": (False, ask("reference"), say("Reference", {"reference": "ht sdtps://example.org/Chicken/example"})),
    "reference-unconstrained-resource-type": (
        False, ask("reference", ext("questionnaire-referenceResource", valueCode="Patient")), say("Reference", {"reference": "Organization/example"})),
    "string-vs-text": (True, ask("string"), say("String", "x\ny")),
    "string-with-coding-async": (False, ask("string", answerValueSet=COUNTRIES), say("String", "Australia")),
    "time": (False, ask("time", answerOption=options("Time", "10:00:00")), say("Time", "09:00:00")),
    "url-value": (False, ask("url"), say("Uri", "urn:uuid:c757873d-ec9a-4326-a141-556f43239520asdf")),
}
DISAGREEMENTS = {
    "choice-async": "ISO 3166 is not built in, so this is a warning",
    "string-with-coding-async": "The same",
    "choice-invalid-type": "Java accepts free text for a choice without options; only open-choice allows it",
    "reference-invalid-resource-type": "An absolute reference need not end in a type and an id",
}
