import FHIRPath
import Foundation
import JSON
import Testing

/// One operation, in the notation of `json`.
private func operation(_ type: String, _ path: String, _ parts: String...) -> String {
    let all =
        [part("type", "'valueCode':'\(type)'"), part("path", "'valueString':'\(path)'")] + parts
    return part("operation", "'part':[\(all.joined(separator: ","))]")
}

private func part(_ name: String, _ content: String) -> String { "{'name':'\(name)',\(content)}" }
private func index(_ name: String, _ value: Int) -> String { part(name, "'valueInteger':\(value)") }
private func delete(_ path: String) -> String { operation("delete", path) }

private func add(_ path: String, _ name: String, _ value: String) -> String {
    operation("add", path, part("name", "'valueString':'\(name)'"), part("value", value))
}

private func replace(_ path: String, _ value: String) -> String {
    operation("replace", path, part("value", value))
}

private func insert(_ path: String, at position: Int) -> String {
    operation("insert", path, index("index", position), part("value", "'valueString':'x'"))
}

private func move(_ path: String, _ source: Int, _ destination: Int) -> String {
    operation("move", path, index("source", source), index("destination", destination))
}

private func parameters(_ operations: String) -> String {
    "{'resourceType':'Parameters','parameter':[\(operations)]}"
}

private let patient = """
    {'resourceType':'Patient','contained':[{'resourceType':'Organization','id':'o','name':'O'}],
     'name':[{'id':'n','given':['a','b'],'_given':[null,{'id':'i'}]},{'given':['c','d']}],
     'gender':'male','_gender':{'id':'g'},'_birthDate':{'extension':[{'url':'u','valueCode':'c'}]},
     'deceasedBoolean':true,'contact':[{'name':{'text':'t'}}],'text':{'div':'d'},
     'generalPractitioner':[{'reference':'Practitioner/p'}],'managingOrganization':{'reference':'#o'}}
    """

@Suite struct FHIRPathPatchTests {
    private func apply(_ operations: String) throws -> JSONValue {
        try FHIRPathPatch(json(parameters(operations))).applied(to: json(patient))
    }

    private static func given(_ members: String) -> String {
        "'name':[{'id':'n',\(members)},{'given':['c','d']}]"
    }

    private static let extensionParts =
        "'part':[{'name':'url','valueString':'v'},{'name':'value','valueDecimal':1.50}]"

    /// An operation and the members that it changes; null for a removed one.
    private static let successes: [(String, String)] = [
        (add("Patient", "active", "'valueBoolean':true"), "'active':true"),
        (add("Patient", "multipleBirth", "'valuePositiveInt':2"), "'multipleBirthInteger':2"),
        (add("Patient", "multipleBirthInteger", "'valueInteger':2"), "'multipleBirthInteger':2"),
        (add("Patient", "photo", "'valueAttachment':{'title':'t'}"), "'photo':[{'title':'t'}]"),
        (
            add("Patient", "contained", "'resource':{'resourceType':'Basic'}"),
            "'contained':[{'resourceType':'Organization','id':'o','name':'O'},{'resourceType':'Basic'}]"
        ),
        (
            add("Patient.gender", "extension", extensionParts),
            "'_gender':{'id':'g','extension':[{'url':'v','valueDecimal':1.50}]}"
        ),
        (
            add(
                "Patient", "contact",
                "'part':[{'name':'name','part':[{'name':'given','valueString':'x'},"
                    + "{'name':'given','_valueString':{'id':'y'}}]}]"),
            "'contact':[{'name':{'text':'t'}},{'name':{'given':['x',null],'_given':[null,{'id':'y'}]}}]"
        ),
        (
            insert("name[0].given", at: 0),
            given("'given':['x','a','b'],'_given':[null,null,{'id':'i'}]")
        ),
        (
            insert("name[0].given", at: 2),
            given("'given':['a','b','x'],'_given':[null,{'id':'i'},null]")
        ),
        (move("name[0].given", 0, 1), given("'given':['b','a'],'_given':[{'id':'i'},null]")),
        (delete("name.given.where($this = `b`)"), given("'given':['a']")),
        (delete("name[0].given[1].id"), given("'given':['a','b']")),
        (delete("Patient.gender"), "'gender':null,'_gender':null"),
        (delete("Patient.birthDate.extension(`u`)"), "'_birthDate':null"),
        (delete("Patient.contact.name.text"), "'contact':null"),
        (delete("Patient.address.city"), ""),
        (replace("Patient.gender", "'valueString':'other'"), "'gender':'other','_gender':null"),
        (
            replace("Patient.birthDate", "'valueDate':'1970'"),
            "'birthDate':'1970','_birthDate':null"
        ),
        (replace(#"Patient.text.\u0060div\u0060"#, "'valueString':'e'"), "'text':{'div':'e'}"),
        (
            replace("Patient.deceased", "'valueDateTime':'2020'"),
            "'deceasedBoolean':null,'deceasedDateTime':'2020'"
        ),
        (
            replace("managingOrganization.resolve().name", "'valueString':'P'"),
            "'contained':[{'resourceType':'Organization','id':'o','name':'P'}]"
        ),
    ]

    @Test(arguments: successes) func applies(operation: String, changes: String) throws {
        var expected = try #require(try json(patient).object)
        for member in try json("{\(changes)}").object?.members ?? [] {
            expected[member.name] = member.value == .null ? nil : member.value
        }
        #expect(try apply(operation).canonical == JSONValue.object(expected).canonical)
    }

    private static let inapplicable: [(String, String)] = [
        (add("Patient", "gender", "'valueCode':'other'"), "already exists"),
        (add("Patient", "deceased", "'valueDateTime':'2020'"), "already exists"),
        (add("Patient", "nickname", "'valueString':'x'"), "no element 'nickname'"),
        (add("Patient", "active", "'valueString':'true'"), "cannot hold type string"),
        (add("Patient", "multipleBirth", "'valueDecimal':1"), "cannot hold type decimal"),
        (add("Patient", "multipleBirth", extensionParts), "do not determine the type"),
        (add("Patient", "contact", "'valueHumanName':{'text':'t'}"), "cannot hold type HumanName"),
        (add("Patient.address", "city", "'valueString':'x'"), "selects 0"),
        (add("name[0].id", "extension", extensionParts), "cannot have children"),
        (replace("name[0].id", "'_valueString':{'id':'x'}"), "cannot have an id"),
        (replace("Patient.active", "'valueBoolean':true"), "selects 0"),
        (delete("Patient.name"), "selects 2"),
        (delete("Patient"), "the resource itself"),
        (delete("Patient.deceasedBoolean"), "deceased.ofType(boolean)"),
        (delete("Patient.name.count()"), "computed value"),
        (delete("generalPractitioner.resolve().name"), "another resource"),
        (insert("name[0].given", at: 3), "at most 2"),
        (insert("name.given", at: 0), "all items of one list"),
        (insert("name[0].given[0]", at: 0), "all items of one list"),
        (insert("name[0].given[0] | name[1].given[1]", at: 0), "all items of one list"),
        (insert("gender", at: 0), "cannot repeat"),
        (insert("address", at: 0), "use add"),
        (move("name", 2, 0), "'source' is 2"),
        (move("name", 0, 2), "'destination' is 2"),
    ]

    @Test(arguments: inapplicable) func doesNotApply(operation: String, phrase: String) {
        let error = #expect(throws: PatchError.self) {
            try apply(delete("photo") + "," + operation)
        }
        #expect(error?.kind == .notApplicable && error?.message.hasPrefix("operation 1: ") == true)
        #expect(error?.message.contains(phrase) == true)
    }

    private static let malformed: [(String, String)] = [
        ("{'resourceType':'Patient'}", "Parameters resource"),
        ("{'resourceType':'Parameters','parameters':[]}", "cannot have 'parameters'"),
        (parameters(part("op", "'part':[]")), "named 'operation'"),
        (parameters(operation("merge", "name")), "unknown type 'merge'"),
        (parameters(operation("replace", "name")), "'value' is missing"),
        (parameters(operation("delete", "name", index("index", 1))), "not used by delete"),
        (parameters(delete("name.(")), "invalid path"),
        (parameters(move("name", -1, 0)), "at least 0"),
        (parameters(replace("gender", "'valueCode':'a','valueId':'b'")), "only one of"),
        (parameters(replace("gender", "'valueCode':['a']")), "wrong JSON type"),
        (parameters(replace("gender", "'value':'a'")), "cannot have 'value'"),
    ]

    @Test(arguments: malformed) func isMalformed(text: String, phrase: String) throws {
        let document = try json(text)
        let error = #expect(throws: PatchError.self) { try FHIRPathPatch(document) }
        #expect(error?.kind == .malformed && error?.message.contains(phrase) == true)
    }

    @Test func operationsAreLimited() {
        let many = Array(repeating: delete("photo"), count: PatchLimits.operationsMax + 1)
        let error = #expect(throws: PatchError.self) { try apply(many.joined(separator: ",")) }
        #expect(error?.kind == .tooCostly)
    }

    @Test(arguments: [
        delete("name.given[0]"), add("Patient", "name", "'valueHumanName':{'text':'x'}"),
    ])
    func workIsSharedBetweenOperations(operation: String) throws {
        let wide = JSONValue.array(Array(repeating: ["given": ["a"]], count: 10_001))
        let many = Array(repeating: operation, count: PatchLimits.operationsMax)
        let patch = try FHIRPathPatch(json(parameters(many.joined(separator: ","))))
        let error = #expect(throws: PatchError.self) {
            try patch.applied(to: ["resourceType": "Patient", "name": wide])
        }
        #expect(error?.kind == .tooCostly)
    }

    @Test func nestingIsLimitedToWhatJSONCanStore() async throws {
        func nested(_ levels: Int) -> String {
            (1..<levels).reduce("'part':[{'name':'url','valueUri':'u'}]") { inner, _ in
                "'part':[\(part("extension", inner))]"
            }
        }
        func adding(_ levels: Int, below depth: Int) -> String {
            add(
                "Patient" + String(repeating: ".extension", count: depth), "extension",
                nested(levels))
        }
        let first = adding(23, below: 0) + "," + adding(23, below: 23) + ","
        let inputs = try [3, 4, 24].map { try json(parameters(first + adding($0, below: 46))) }
        let resource = try json(patient)
        let outcomes = await onSmallStack {
            inputs.map { input -> String in
                do throws(PatchError) {
                    let result = try FHIRPathPatch(input).applied(to: resource)
                    return (try? JSONParser.parse(result.serialized())) == nil ? "unreadable" : "ok"
                } catch {
                    return error.message
                }
            }
        }
        #expect(
            outcomes == [
                "ok", "operation 2: the nesting exceeds the limit of 100 levels",
                "operation 2: parts are nested deeper than 24 levels",
            ])
    }

    @Test func damagedInput() throws {
        var generator = SplitMix(state: 1)
        let seeds = try Self.successes.map { try json("[\(parameters($0.0)),\(patient)]") }
        for round in 0..<2_000 {
            #expect(
                fuzzPatch(generator.damage(seeds[round % seeds.count]).serialized()), "\(round)")
        }
    }
}
