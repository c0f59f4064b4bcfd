import Cryptography
import FHIRDatabase
import FHIRServer
import HTTPTypes
import JSON
import Primitives
import Synchronization
import Testing

private let (former, current, stranger, unknown) = (
    "9000000017", "9000000009", "9000000025", "9000000033"
)
private let keyBytes = Bytes(1...32)
private let key: String = " X-Pseudonym-Key:" + Hex.encode(keyBytes)

private func identifier(_ number: String) -> String {
    "{'system':'https://fhir.nhs.uk/Id/nhs-number','value':'\(number)'}"
}

private func pseudonym(_ name: String) throws -> String {
    Hex.encode(try Crypto.hmacSHA256(key: keyBytes, Bytes(name.utf8)))
}

private func view(_ path: String, of type: String = "AllergyIntolerance") -> String {
    "{'resource':'\(type)','select':[{'column':[{'name':'id','path':'id'},{'name':'c','path':'\(path)'},{'name':'marks','path':'meta.tag.code.join()'}]}]}"
}

/// A base beside PDS, or PDS's own. PDS has three patients.
private struct Site {
    let admin: FHIRClient
    let gatekeeper: TestGatekeeper
    let url: String

    static func run(_ layout: ServiceLayout, _ test: @Sendable (Site) async throws -> Void)
        async throws
    {
        try await withServices(layout) {
            $0.limits.exportChunkWorkMax = 500
        } _: { admin, gatekeeper, bases in
            for number in [former, current, stranger] {
                try await admin.store("Patient/\(number) 'identifier':[\(identifier(number))]")
            }
            try await test(Site(admin: admin, gatekeeper: gatekeeper, url: bases.records))
        }
    }

    func store(_ type: String, _ id: String, _ members: String) async throws {
        try await admin.expect(
            "201 PUT \(url)\(type)/\(id) {'resourceType':'\(type)','id':'\(id)',\(members)}")
    }

    /// A Patient, and an allergy with the same id.
    func local(_ id: String, _ members: String = "'active':true") async throws {
        try await store("Patient", id, members)
        try await store("AllergyIntolerance", id, "'patient':{'reference':'Patient/\(id)'}")
    }

    func merge(_ source: String, into target: String, at base: String = "", verb: String = "merge")
        async throws
    {
        try await admin.expect(
            "200 POST \(base)Patient/$\(verb)?source-patient=Patient/\(source)&target-patient=Patient/\(target)"
        )
    }

    func send(_ view: String, _ more: String = "", as client: FHIRClient? = nil) async throws
        -> FHIRReply
    {
        try await (client ?? admin).run("POST \(url)$sql-run?_format=json\(more) \(view)")
    }

    /// By the id of an allergy. A null has no entry.
    func column(_ function: String, _ more: String = "", as client: FHIRClient? = nil) async throws
        -> [String: String]
    {
        let reply = try await send(view("patient.\(function)()"), more, as: client)
        var cells: [String: String] = [:]
        for row in try #require(reply.body.array, "\(reply.issue)") {
            cells[row["id"]?.string ?? ""] = row["c"]?.string
        }
        return cells
    }

    /// - Parameter names: numbers, and `Patient/ID` for a patient who has none.
    func expect(
        _ names: [String: String], as client: FHIRClient? = nil,
        at place: SourceLocation = #_sourceLocation
    ) async throws {
        let numbers = try await column("getCurrentNhsNumber", as: client)
        #expect(numbers == names.filter { !$0.value.hasPrefix("Patient/") }, sourceLocation: place)
        let (pseudonyms, expected) = (
            try await column("getPseudonym", key, as: client), try names.mapValues(pseudonym)
        )
        #expect(pseudonyms == expected, sourceLocation: place)
    }
}

/// `getCurrentNhsNumber()` and `getPseudonym()` (docs/reference/fhir-views.md).
@Suite struct ViewPatientTests {
    @Test(arguments: ServiceLayout.allCases) func everyFormOfReferenceFollowsAMerge(
        layout: ServiceLayout
    ) async throws {
        try await Site.run(layout) { site in
            let forms: [String: String] = [
                "id": "'reference':'Patient/\(former)'",
                "number": "'identifier':\(identifier(former))",
                "url":
                    "'reference':'https://api.service.nhs.uk/personal-demographics/FHIR/R4/Patient/\(former)'",
            ]
            let others: [String: String] = [
                "current": current, "stranger": stranger, "unknown": unknown,
            ]
            for (id, form) in forms.merging(
                others.mapValues { "'identifier':\(identifier($0))" }, uniquingKeysWith: { $1 })
            {
                try await site.store("AllergyIntolerance", id, "'patient':{\(form)}")
            }
            try await site.store(
                "AllergyIntolerance", "none",
                "'patient':{'reference':'https://other.example/Patient/\(former)'}")
            try await site.local("copy", "'identifier':[\(identifier(former))]")
            func all(_ number: String) -> [String: String] {
                others.merging(["id": number, "number": number, "url": number]) { $1 }
                    // In PDS's own base, the second Patient with the number is not known to be the same person.
                    .merging(["copy": layout == .shared ? "Patient/copy" : number]) { $1 }
            }
            try await site.expect(all(former))
            try await site.merge(former, into: current)
            try await site.expect(all(current))
            try await site.merge(former, into: current, verb: "unmerge")
            try await site.expect(all(former))
            try await site.merge(former, into: current)
            try await site.admin.expect("204 DELETE Patient/\(former)")
            #expect(try await site.column("getCurrentNhsNumber")["number"] == current)
        }
    }

    @Test(arguments: [ServiceLayout.separate, .partitioned]) func mergesInTheBaseAndInPDSAddUp(
        layout: ServiceLayout
    ) async throws {
        try await Site.run(layout) { site in
            for id in ["a", "b", "walk-in"] { try await site.local(id) }
            try await site.local("known", "'identifier':[\(identifier(former))]")
            for id in ["x", "y"] {
                try await site.local(
                    id, "'identifier':[\(identifier(stranger))],'name':[{'family':'\(id)'}]")
            }
            try await site.merge("a", into: "b", at: site.url)
            try await site.merge("walk-in", into: "known", at: site.url)
            try await site.merge(former, into: current)
            let unnumbered: [String: String] = [
                "a": "Patient/b", "b": "Patient/b", "x": "Patient/x", "y": "Patient/y",
            ]
            try await site.expect(
                unnumbered.merging(["walk-in": current, "known": current]) { $1 })
            try await site.admin.store(
                "Patient/\(current) 'identifier':[\(identifier(current))],'meta':{'security':[{'system':'http://terminology.hl7.org/CodeSystem/v3-Confidentiality','code':'REDACTED'}]}"
            )
            try await site.expect(unnumbered)
        }
    }

    @Test(arguments: ServiceLayout.allCases) func manyPatientsSpanChunksAndLookups(
        layout: ServiceLayout
    ) async throws {
        try await Site.run(layout) { site in
            let ids: [String] = (0..<120).map { "p\($0)" }
            for id in ids {
                try await site.store(
                    "AllergyIntolerance", id, "'patient':{'reference':'Patient/\(id)'}")
            }
            try await site.expect(
                Dictionary(uniqueKeysWithValues: ids.map { ($0, "Patient/\($0)") }))
            #expect(try await site.column("getPseudonym", "&_limit=70" + key).count == 70)
        }
    }

    @Test(arguments: ServiceLayout.allCases) func aCallerLearnsOnlyNumbersThatItCouldRead(
        layout: ServiceLayout
    ) async throws {
        try await Site.run(layout) { site in
            try await site.local(
                "hidden", "'identifier':[\(identifier(unknown))],'meta':{'security':[{'code':'V'}]}"
            )
            try await site.expect(["hidden": unknown])
            try await site.expect([:], as: site.admin.with("user/*.rs"))
            for scopes in [
                "system/AllergyIntolerance.rs",
                "system/AllergyIntolerance.rs system/Patient.rs?gender=male",
            ] {
                for path in ["patient.getCurrentNhsNumber()", "patient.getPseudonym()"] {
                    #expect(
                        try await site.send(view(path), key, as: site.admin.with(scopes)).status
                            == 403)
                }
            }
            let sent: String =
                "{'resourceType':'Parameters','parameter':[{'name':'subjectResource','resource':\(view("getPseudonym()", of: "Patient"))},{'name':'resource','resource':{'resourceType':'Patient','id':'hidden'}}]}"
            #expect(try await site.send(sent, key).says("cannot be used with resource"))
        }
    }

    @Test func theKeyIsTheCallersAndAnExtractShowsNoNumber() async throws {
        try await Site.run(.shared) { site in
            try await site.store(
                "AllergyIntolerance", "a", "'patient':{'reference':'Patient/\(former)'}")
            try await site.merge(former, into: current)
            let masked: String = view("patient.getPseudonym()")
            for (more, saying) in [
                ("", "needs your key"), (" X-Pseudonym-Key:secret", "64 random"),
                (" X-Pseudonym-Key:" + String(repeating: "ab", count: 32), "64 random"),
                ("&_since=2020-01-01T00:00:00Z" + key, "without _since"),
            ] {
                let reply = try await site.send(masked, more)
                #expect(
                    reply.status == 400 && reply.says(saying) && !reply.says("secret"),
                    "\(reply.issue)")
            }
            let other = try await site.column(
                "getPseudonym", " X-Pseudonym-Key:" + Hex.encode(Bytes(2...33)))
            #expect(try other["a"]?.count == 64 && other["a"] != pseudonym(current))
            for revealing in [
                view("patient.reference"), view("patient.getCurrentNhsNumber()"),
                view("getPseudonym()", of: "Patient"),
            ] {
                #expect(try await site.send(revealing, key).says("would show an NHS number"))
            }
            let removals: String = "&_since=2020-01-01T00:00:00Z&removals=true" + key
            #expect(try await site.send(view("id"), removals).says("removals lists ids"))
            site.gatekeeper.state.withLock { ($0.audits, $0.events) = (true, []) }
            let started = try await site.admin.run(
                "POST $sql-export?_format=json {'resourceType':'Parameters','parameter':[{'name':'subject','part':[{'name':'subjectResource','resource':\(masked)}]}]}"
            )
            let status = try #require(started.headers[.contentLocation])
            let result = try #require(try await site.admin.get(status).location)
            let output = try await site.admin.get(result).body["parameter"]?.array?.last
            let file = try #require(output?["part"]?.array?.last?["valueUri"]?.string)
            #expect(try await site.admin.get(file).status == 400)
            let (cell, expected) = (
                try await site.admin.run("GET \(file)\(key)").body.array?.first?["c"]?.string,
                try pseudonym(current)
            )
            #expect(cell == expected)
            let events = site.gatekeeper.state.withLock { $0.events }
            #expect(Set(events.flatMap(\.patients)).isSuperset(of: [former, current]))
            #expect(!"\(events)".contains(Hex.encode(keyBytes)))
        }
    }
}
