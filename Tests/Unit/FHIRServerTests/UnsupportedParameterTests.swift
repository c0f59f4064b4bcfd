import FHIRCore
import HTTPTypes
import JSON
import Testing

/// A parameter that R4 defines is applied or rejected, never ignored.
@Suite struct UnsupportedParameterTests {
    private static let allergy: JSONValue = [
        "resourceType": "AllergyIntolerance", "id": "a", "identifier": [["value": "1"]],
        "patient": ["reference": "Patient/p"],
    ]

    @Test(arguments: [
        "patient:Device=other", "patient.nothing=x", "identifier.x=1", "identifier:exact=1",
        "_has:Flag:nothing:code=x",
        "_lastUpdated=soon", "_query=x", "_filter=x", "_type=Patient", "_sort=nothing",
        "_include=Nothing:x",
        "_summary=some", "_total=some", "_elements=nothing", "_contained=true",
        "_containedType=contained", "_since=soon",
        "_at=soon", "_count:x=1", "patient=", "subject=other", "Patient=other", "%20patient=other",
        "patinet=other", "patinet.name=x", "clinicalStatus=active", "_cuont=1", "_sumary=true",
    ])
    func isRejectedByEveryInteraction(parameter: String) async throws {
        try await withFHIR { fhir in
            let type = "AllergyIntolerance"
            let allergy = Self.allergy
            _ = try await fhir.put("\(type)/a", allergy)
            let criteria = "identifier=1&\(parameter)"
            let lenient = ["Prefer": "handling=lenient"]
            let form = ["Content-Type": "application/x-www-form-urlencoded"]
            let referring: JSONValue = [
                "resourceType": "Basic", "subject": ["reference": .string("\(type)?\(criteria)")],
            ]
            var replies = [
                try await fhir.get("\(type)?\(parameter)", lenient),
                try await fhir.get("\(type)?\(criteria)", lenient),
                try await fhir.send(.post, "\(type)/_search", form, bytes: Array(criteria.utf8)),
                try await fhir.get("\(type)/a?\(parameter)", lenient),
                try await fhir.get("\(type)/a/_history?\(parameter)", lenient),
                try await fhir.post(type, allergy, ["If-None-Exist": criteria]),
                try await fhir.post("\(type)?\(parameter)", allergy, lenient),
                try await fhir.put("\(type)?\(criteria)", allergy, lenient),
                try await fhir.delete("\(type)?\(criteria)", lenient),
                try await fhir.delete("\(type)/a?\(parameter)", lenient),
            ]
            let writes = [
                entry("POST", "Basic", referring), entry("PUT", "\(type)?\(criteria)", allergy),
                entry("POST", type, allergy, [("ifNoneExist", criteria)]),
                entry("DELETE", "\(type)/a?\(parameter)"),
            ]
            for write in writes {
                replies.append(try await fhir.post("", bundle("transaction", [write])))
            }
            for (index, reply) in replies.enumerated() {
                #expect(reply.status == 400 && reply.issue.code != nil, "request \(index)")
            }
            for kind in ["batch", "transaction"] {
                let reads = [
                    entry("GET", "\(type)?\(parameter)"),
                    entry("POST", "\(type)/_search?\(parameter)"),
                ]
                let statuses = try await fhir.post("", bundle(kind, reads), lenient).entries.map {
                    $0["response"]?["status"]?.string
                }
                #expect(statuses == ["400 Bad Request", "400 Bad Request"], "\(kind)")
            }
            #expect(fhir.service.executed == 1)
        }
    }

    /// Search parameters are for searches and criteria, and result parameters are not criteria.
    @Test func validParametersAreRejectedWhereTheyDoNotApply() async throws {
        try await withFHIR { fhir in
            _ = try await fhir.put("AllergyIntolerance/a", Self.allergy)
            let replies = [
                try await fhir.get("AllergyIntolerance/a?patient=other"),
                try await fhir.get("AllergyIntolerance/_history?patient=other"),
                try await fhir.delete("AllergyIntolerance/a?patient=other"),
                try await fhir.delete("AllergyIntolerance?identifier=1&_sort=date"),
                try await fhir.delete("AllergyIntolerance?_include=*"),
            ]
            #expect(replies.allSatisfy { $0.status == 400 })
            #expect(fhir.service.executed == 1)
        }
    }

    @Test func anUndefinedParameterIsIgnoredWithAWarningIfLenient() async throws {
        try await withFHIR { fhir in
            _ = try await fhir.put("Patient/p", patient("p"))
            let name = try #require(HTTPField.Name("Warning"))
            let lenient = ["Prefer": "handling=lenient"]
            let reply = try await fhir.get("Patient?shoe-size=9&%22%0A=1", lenient)
            #expect(reply.entries.map { $0["search"]?["mode"] } == ["match", "outcome"])
            #expect(
                reply.headers[name] == "299 - \"Ignored unknown parameters: shoe-size, %22%0A\"")
            #expect(try await fhir.get("Patient?_id=p&_count=1&_pretty=true").headers[name] == nil)
            let entries = [
                entry("GET", "Patient?x=1"), entry("PUT", "Patient/p?x=1", patient("p")),
            ]
            let answers = try await fhir.post("", bundle("transaction", entries), lenient).entries
            let severities = answers.map {
                $0["response"]?["outcome"]?["issue"]?.array?.first?["severity"]?.string
            }
            #expect(severities == ["warning", "warning"])
        }
    }

    @Test(arguments: [
        ("Observation?patinet=ada", "patient"), ("Observation?patients:missing=true", "patient"),
        ("Patient?birthDate=1970", "birthdate"), ("Patient?birth_date=1970", "birthdate"),
        ("Patient?idnetifer=1", "identifier"), ("Patient?id=1", "_id"),
        ("Patient?_Count=1", "_count"), ("Patient?_cout=1", "_count"),
        ("Patient?lastUpdated=2024", "_lastUpdated"), ("Patient?patinet=ada", "patient"),
        ("Patient/ada/Observation?cdoe=1", "code"), ("?_tpye=Patient", "_type"),
        ("Patient/_history?_snice=2024", "_since"),
    ])
    func aNearMissIsRejectedWithASuggestion(query: String, meant: String) async throws {
        try await withFHIR { fhir in
            let reply = try await fhir.get(query, ["Prefer": "handling=lenient"])
            #expect(reply.status == 400)
            #expect(reply.issue.diagnostics?.contains("Did you mean '\(meant)'?") == true)
        }
    }

    @Test(arguments: [false, true])
    func aResultParameterWithoutItsUnderscoreGetsAWarning(isIndexed: Bool) async throws {
        try await withFHIR { fhir in
            if isIndexed { try await fhir.index() }
            try await fhir.store("Patient/p\nPatient/q\nDocumentReference/d")
            let header = try #require(HTTPField.Name("Warning"))
            let lenient = ["Prefer": "handling=lenient"]
            for item in [
                "count=1", "format=json", "pretty=true", "summary=true", "total=none",
                "elements=id",
            ] {
                let name = item.prefix { $0 != "=" }
                for path in ["Patient", "Patient/p", "Patient/_history"] {
                    let warning =
                        try await fhir.get("\(path)?\(item)", lenient).headers[header] ?? ""
                    #expect(warning.contains("\(name) (did you mean _\(name)?)"), "\(path)")
                }
                #expect(try await fhir.ids("Patient?\(item)", lenient) == "p q outcome")
                try await fhir.expect(
                    "400 GET Patient?\(item)\n400 DELETE Patient?_id=p&\(item) Prefer:handling=lenient"
                )
            }
            for item in ["county=5", "count=Kent", "format=urn:x", "sort=-birthdate", "include=*"] {
                try await fhir.expect("400 GET Patient?\(item) Prefer:handling=lenient")
            }
            #expect(try await fhir.ids("DocumentReference?format=json") == "")
        }
    }

    @Test(arguments: ["_", "page", "limit", "nocache", "utm_source", "api-key"])
    func anUnrelatedNameIsNoNearMiss(name: String) async throws {
        try await withFHIR { fhir in
            let found = try await fhir.ids("Observation?\(name)=1", ["Prefer": "handling=lenient"])
            #expect(found == "outcome")
        }
    }

    @Test func criteriaBeforeAQuestionMarkAreNotDropped() async throws {
        try await withFHIR { fhir in
            _ = try await fhir.put("Patient/p", patient("p"))
            let dropped = ["If-None-Exist": "name=other?_id=p"]
            #expect(
                try await fhir.post("Patient", patient(family: "other?_id=p"), dropped).status
                    == 201)
            let prefixed = ["If-None-Exist": "Patient?_id=p"]
            #expect(try await fhir.post("Patient", patient(), prefixed).status == 200)
        }
    }

    @Test func aSearchEntryTakesParametersOnlyFromItsURL() async throws {
        try await withFHIR { fhir in
            _ = try await fhir.put("Patient/p", patient("p"))
            let entries = [
                entry("POST", "Patient/_search", ["resourceType": "Parameters"]),
                entry("POST", "Patient/_search?_id=p"),
            ]
            let answers = try await fhir.post("", bundle("batch", entries)).entries
            #expect(answers[0]["response"]?["status"]?.string == "400 Bad Request")
            #expect(answers[1]["resource"]?["entry"]?.array?.count == 1)
        }
    }
}
