import FHIRDatabase
import FHIRSearch
import FHIRServer
import HTTPTypes
import JSON
import Logging
import Primitives
import RecordModel
import Testing

@Suite struct UniqueParameterTests {
    private static func define(
        unique: String = "true", _ rule: String = "'type':'token','expression':'Patient.identifier'"
    ) -> String {
        "PUT SearchParameter/u {'resourceType':'SearchParameter','id':'u','url':'urn:u','status':'active','code':'u','base':['Patient'],\(rule),"
            + "'extension':[{'url':'http://hapifhir.io/fhir/StructureDefinition/sp-unique','valueBoolean':\(unique)}]}"
    }

    private static func body(_ id: String, _ values: [String]) -> String {
        let listed = values.map { "{'system':'urn:n','value':'\($0)'}" }.joined(separator: ",")
        return "{'resourceType':'Patient','id':'\(id)','identifier':[\(listed)]}"
    }

    private static func put(_ id: String, _ values: String...) -> String {
        "PUT Patient/\(id) \(body(id, values))"
    }

    /// A guard without clauses would conflict with every write of a Patient.
    @Test func aKeptValueIsGuardedByItsTermWhileTheIndexIsIncomplete() async throws {
        try await withAccess(storing: []) { fhir, _ in
            try await fhir.expect("201 \(Self.define())\n201 \(Self.put("a", "1"))")
            try await fhir.index()
            let view = try SearchView(fhir.service.reader())
            view.ignoreIndex()
            let unique = try #require(try UniqueParameter.all(in: view, since: .none).first)
            let stored = try #require(try view.resource(Bytes("Patient/a".utf8)))
            var check = UniquenessCheck(
                view, writing: [(stored.record.key, stored.tree)], deleting: [])
            let duplicate = try check.duplicate(of: unique, isNew: false)
            let guarded: [[[TermRange]]] = check.guards.map(\.clauses)
            let terms: [TermRange] = try unique.terms(in: stored.tree).map(TermRange.exact)
            #expect(duplicate == nil && guarded == [[terms]])
        }
    }

    @Test func aTypeThatDoesNotFitItsPathIsRefused() async throws {
        func composite(_ expression: String) -> String {
            let definition = "'definition':'http://hl7.org/fhir/SearchParameter/"
            return
                "'type':'composite','expression':'Patient','component':[{\(definition)Patient-identifier','expression':'identifier'},"
                + "{\(definition)individual-birthdate','expression':'\(expression)'}]"
        }
        @Sendable func rule(_ type: String, _ path: String) -> String {
            "'type':'\(type)','expression':'Patient.\(path)'"
        }
        let unfit: [String] = [
            rule("string", "identifier"), rule("uri", "identifier"),
            rule("reference", "identifier"),
            rule("token", "name"), rule("token", "managingOrganization"), rule("string", "telecom"),
            rule("token", "contact"), rule("string", "active"), composite("name"),
        ]
        let fit: [String] = [
            rule("string", "identifier.value"), rule("uri", "identifier.system"),
            rule("string", "name"), rule("reference", "managingOrganization"),
            rule("token", "telecom"), rule("token", "extension"), composite("birthDate"),
        ]
        try await withAccess(storing: []) { fhir, _ in
            for text in unfit {
                for unique in ["true", "false"] {
                    let reply = try await fhir.run(Self.define(unique: unique, text))
                    #expect(reply.status == 422 && reply.says("has no value for"), "\(text)")
                }
            }
            let partly: String = rule("token", "identifier | Patient.name")
            try await fhir.expect(
                "422 \(Self.define(partly))\n201 \(Self.define(unique: "false", partly))")
            try await fhir.expect("422 " + Self.define(unique: "false", rule("date", "gender")))
            try await fhir.expect(
                "422 " + Self.define(unique: "false", rule("number", "birthDate")))
            for text in fit { try await fhir.expect("200 " + Self.define(text)) }
        }
    }

    @Test(arguments: 1...3) func generatedWritesAgreeWithAModel(seed: Int) async throws {
        // The last two differ only beyond the length of an index term.
        let values = ["1", "2", "3"] + ["a", "b"].map { String(repeating: "x", count: 300) + $0 }
        try await withAccess(storing: []) { fhir, _ in
            try await fhir.expect("201 " + Self.define())
            var (random, model, statuses) = (
                SeededGenerator(seed: UInt64(seed)), [String: [String]](), Set<Int>()
            )
            for step in 0..<80 {
                var after = model
                let entries: [String] = ["a", "b", "c", "d"].shuffled(using: &random).prefix(2).map
                { id in
                    let own = Array(
                        values.shuffled(using: &random).prefix(
                            Int.random(in: 0...2, using: &random)))
                    after[id] = own
                    return own.isEmpty
                        ? "DELETE Patient/\(id)" : "PUT Patient/\(id) \(Self.body(id, own))"
                }
                let used = Array(after.values.joined())
                let reply = try await fhir.run(
                    "POST / " + bundleText("transaction", entries[0], entries[1]))
                try #require(
                    reply.status == (Set(used).count == used.count ? 200 : 409),
                    "step \(step): \(reply.issue)")
                if reply.status == 200 { model = after }
                statuses.insert(reply.status)
                if step > 20 { try await fhir.index(steps: 1, recordsMax: 1) }
            }
            #expect(statuses == [200, 409])
        }
    }

    @Test func anotherNodeFollowsTheDefinitionAtOnce() async throws {
        try await withIndexedFHIR({ $0.validation = .off }) { first in
            var settings = first.settings
            settings.caches = FHIRCaches()
            let client = DirectClient(first.service, settings: settings)
            let second = FHIRClient(client: client, service: first.service)
            try await second.expect("201 " + Self.put("a", "1"))
            try await first.expect("201 " + Self.define())
            try await second.expect("409 " + Self.put("b", "1"))
            try await first.expect("204 DELETE SearchParameter/u")
            try await second.expect("201 " + Self.put("b", "1"))
            let refused = try await first.run(Self.define())
            #expect(
                refused.status == 409
                    && refused.issue.diagnostics?.contains("Patient/a and Patient/b") == true)
        }
    }

    @Test(arguments: [("1", 409), ("2", 201)], [false, true])
    func aWriteBetweenTheCheckAndTheCommit(other: (value: String, status: Int), isIndexed: Bool)
        async throws
    {
        try await withAccess(storing: []) { fhir, _ in
            try await fhir.expect("201 " + Self.define())
            if isIndexed { try await fhir.index() }
            let value = Array(Self.body("b", [other.value]).replacing("'", with: "\"").utf8)
            fhir.service.interfere {
                _ = try? $0.apply(
                    TxnRequest(success: [
                        .put(PutRequest(key: Array("Patient/b".utf8), value: value))
                    ]))
            }
            try await fhir.expect(
                """
                \(other.status) PUT Patient/a If-None-Match:* \(Self.body("a", ["1"]))
                412 PUT Patient/b If-None-Match:* \(Self.body("b", ["3"]))
                """)
        }
    }

    @Test func aLargeTypeIsIndexedFirstAndThenCompared() async throws {
        try await withAccess(storing: [], { $0.limits.search.unindexedMax = 2 }) { fhir, _ in
            for id in ["a", "b", "c"] { try await fhir.expect("201 " + Self.put(id, "1")) }
            try await fhir.expect("400 \(Self.define())\n201 \(Self.define(unique: "false"))")
            try await fhir.index()
            try await fhir.expect(
                """
                409 \(Self.define())
                200 \(Self.put("b", "2"))
                409 \(Self.define())
                200 \(Self.put("c", "3"))
                200 \(Self.define())
                409 \(Self.put("d", "1"))
                409 \(Self.put("b", "3"))
                """)
        }
    }

    @Test(arguments: [("a", 409), ("d", 200)])
    func aWriteBetweenTheSurveyAndTheCommit(other: (value: String, status: Int)) async throws {
        try await withAccess(storing: [], { $0.limits.search.unindexedMax = 2 }) { fhir, _ in
            for id in ["a", "b", "c"] { try await fhir.expect("201 " + Self.put(id, id)) }
            try await fhir.expect("201 " + Self.define(unique: "false"))
            try await fhir.index()
            let value = Array(Self.body("d", [other.value]).replacing("'", with: "\"").utf8)
            fhir.service.interfere {
                _ = try? $0.apply(
                    TxnRequest(success: [
                        .put(PutRequest(key: Array("Patient/d".utf8), value: value))
                    ]))
            }
            try await fhir.expect("\(other.status) \(Self.define())\n200 GET Patient/d")
        }
    }

    @Test func aCombinationInHAPIsForm() async throws {
        let parts = ["family", "birthdate"].map {
            "{'definition':'http://hl7.org/fhir/SearchParameter/individual-\($0)','expression':'Patient'}"
        }
        try await withAccess(storing: []) { fhir, _ in
            try await fhir.expect(
                "201 "
                    + Self.define(
                        "'type':'composite','expression':'Patient','component':[\(parts[0]),\(parts[1])]"
                    ))
            try await fhir.index()
            for (status, family, year) in [
                (201, "Ash", 1980), (201, "Ash", 1981), (201, "Ashe", 1980), (409, "ASH", 1980),
            ] {
                try await fhir.expect(
                    "\(status) POST Patient {'resourceType':'Patient','name':[{'family':'\(family)'}],'birthDate':'\(year)-01-01'}"
                )
            }
        }
    }

    @Test func aDefinitionOfAnEarlierReleaseStaysDormant() async throws {
        try await withAccess(storing: []) { fhir, _ in
            let old = Self.define().drop { $0 != "{" }.replacing("'id':'u'", with: "'id':'old'")
                .replacing("'", with: "\"")
            try fhir.service.apply(
                TxnRequest(success: [
                    .put(PutRequest(key: Array("SearchParameter/old".utf8), value: Array(old.utf8)))
                ]))
            try await fhir.expect("201 " + Self.define().replacing("Patient", with: "Device"))
            try await fhir.expect("201 \(Self.put("a", "1"))\n201 \(Self.put("b", "1"))")
        }
    }

    @Test func refusalsAndScopes() async throws {
        try await withAccess(storing: []) { admin, _ in
            try await admin.expect("422 " + Self.define(unique: "'yes'"))
            try await admin.expect(
                "422 " + Self.define("'type':'date','expression':'Patient.birthDate'"))
            try await admin.with("system/SearchParameter.cruds").expect("403 " + Self.define())
            try await admin.expect("201 \(Self.define())\n201 \(Self.put("hidden", "1"))")
            let shadow = Self.define(unique: "false").replacing(
                "PUT SearchParameter/u", with: "POST SearchParameter")
            try await admin.expect("409 " + shadow)
            let reply = try await admin.run(Self.put("b", "1"))
            #expect(reply.status == 409 && reply.issue.diagnostics?.contains("hidden") == false)
        }
    }
}
