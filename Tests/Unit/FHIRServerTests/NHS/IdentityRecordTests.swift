import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import Primitives
import RecordModel
import RecordStore
import Testing

private let (former, current, other) = ("9000000017", "9000000009", "9000000025")
private let system = "https://fhir.nhs.uk/Id/nhs-number"
private let pair = "source-patient=Patient/\(former)&target-patient=Patient/\(current)"
private let link = "'link':[{'type':'replaced-by','other':{'reference':'Patient/\(current)'}}]"
private let counts: [Int?] = [nil, 4]

private func label(_ code: String) -> String {
    "'meta':{'security':[{'system':'http://terminology.hl7.org/CodeSystem/v3-Confidentiality','code':'\(code)'}]}"
}

private func identifier(_ number: String) -> String {
    "'identifier':[{'system':'\(system)','value':'\(number)'}]"
}

private func put(_ id: String, _ members: String = "") -> String {
    "PUT Patient/\(id) {'resourceType':'Patient','id':'\(id)'\(members.isEmpty ? "" : ",")\(members)}"
}

/// PDS's base under an enforced policy. Each of two patients has an allergy and a relative.
private struct Site {
    enum Removal: CaseIterable {
        case delete, expunge, keyValue
    }

    let admin: FHIRClient
    let bases: TestBases
    var nurse: FHIRClient { admin.with("user/*.rs") }
    var db: Database {
        Database(records: admin.replicas[0].0, settings: admin.replicas[0].1.database)
    }

    static func run(_ partitions: Int?, _ test: @Sendable (Site) async throws -> Void) async throws
    {
        try await TestPartitions.$count.withValue(partitions) {
            try await withServices(.shared) { admin, _, bases in
                for number in [former, current] {
                    let patient = "'patient':{'reference':'Patient/\(number)'}"
                    try await admin.store(
                        """
                        Patient/\(number) \(identifier(number))
                        AllergyIntolerance/a\(number) \(patient)
                        RelatedPerson/r\(number) \(patient),'address':[{'city':'Leeds'}]
                        """)
                }
                try await test(Site(admin: admin, bases: bases))
            }
        }
    }

    func store(of id: String) -> TestRecordService {
        admin.replicas[(admin.partitions?.layout.home(of: id) ?? 1) - 1].0
    }

    func remove(_ id: String, by removal: Removal) async throws {
        switch removal {
        case .delete: try await admin.expect("204 DELETE Patient/\(id)")
        case .expunge:
            _ = try await db.expunge("Patient", id)
            try await TestRestorePoint(admin, bases).index()
        case .keyValue:
            let deletion = DeleteRangeRequest(range: .key(Bytes("Patient/\(id)".utf8)))
            try store(of: id).apply(TxnRequest(success: [.deleteRange(deletion)]))
        }
    }

    func locates(_ path: String) async throws -> Bool {
        let reply = try await nurse.get(path)
        try #require(reply.status == 200, "\(path): \(reply.issue)")
        return reply.body["address"] != nil
    }

    func allergies(of id: String) async throws -> Int {
        try await nurse.ids("AllergyIntolerance?patient=\(id)").split(separator: " ").count {
            $0.hasPrefix("a")
        }
    }

    func record(_ id: String) throws -> Record? {
        try store(of: id).reader().record(IdentityRecord.prefix + id.utf8)
    }

    func build() async throws {
        try await IdentityBuilder(
            records: admin.replicas[0].0, settings: admin.replicas[0].1.database
        ).build()
    }
}

@Suite struct IdentityRecordTests {
    @Test(arguments: counts, Site.Removal.allCases)
    fileprivate func aRestrictionOutlivesThePatient(partitions: Int?, removal: Site.Removal)
        async throws
    {
        try await Site.run(partitions) { site in
            try await site.build()
            let (relative, copy) = ("RelatedPerson/r\(current)", "Patient/copy")
            try await site.admin.store(
                "\(copy) \(identifier(current)),'address':[{'city':'Leeds'}]")
            #expect(try await [site.locates(relative), site.locates(copy)] == [true, true])
            try await site.admin.store("Patient/\(current) \(label("R"))")
            try await site.remove(current, by: removal)
            #expect(try await [site.locates(relative), site.locates(copy)] == [false, false])
            // A new Patient with the number inherits it, and only a request that names it lifts it.
            try await site.admin.expect("201 \(put(current))")
            #expect(try await !site.locates(relative))
            try await site.admin.expect(
                "200 POST Patient/\(current)/$meta-delete {'resourceType':'Parameters','parameter':[{'name':'meta','value\(label("R").replacing("'meta'", with: "Meta'"))}]}"
            )
            try await site.remove(current, by: removal)
            #expect(try await [site.locates(relative), site.locates(copy)] == [true, true])
        }
    }

    @Test(arguments: counts, Site.Removal.allCases)
    fileprivate func aMergeOutlivesBothPatients(partitions: Int?, removal: Site.Removal)
        async throws
    {
        for order in [[former, current], [current, former]] {
            try await Site.run(partitions) { site in
                if order[0] == former { try await site.build() }
                try await site.admin.expect("200 POST Patient/$merge?\(pair)")
                for id in order {
                    try await site.remove(id, by: removal)
                    #expect(
                        try await [site.allergies(of: current), site.allergies(of: former)] == [
                            2, 2,
                        ])
                    let left: [String] = id == order[0] ? [order[1]] : []
                    #expect(
                        try await site.admin.ids(
                            "Patient?_has:AllergyIntolerance:patient:_id=a\(id)") == left.joined())
                    let person = try await site.db.identity(of: former)
                    #expect(person?.ids == [current, former] && person?.isInvalidated == false)
                }
                #expect(try await site.admin.get("Patient/$merge-review").body["parameter"] == nil)
                try await site.admin.expect(
                    """
                    422 POST Patient/$unmerge?\(pair)
                    422 \(put(former))
                    201 \(put(current))
                    201 \(put(former, link))
                    200 POST Patient/$unmerge?\(pair)
                    """)
                #expect(
                    try await [site.allergies(of: current), site.allergies(of: former)] == [1, 1])
            }
        }
    }

    @Test(arguments: counts)
    func aDeathAndAnInvalidationOutliveThePatient(partitions: Int?) async throws {
        try await Site.run(partitions) { site in
            try await site.admin.expect(
                """
                200 \(put(current, "'deceasedDateTime':'2020-01-01'"))
                422 \(put(current))
                204 DELETE Patient/\(current)
                422 \(put(current))
                200 \(put(former, label("REDACTED")))
                204 DELETE Patient/\(former)
                """)
            #expect(try await site.db.identity(of: current)?.isDead == true)
            #expect(try await site.db.identity(of: former)?.isInvalidated == true)
            // Not even the date is kept.
            #expect(
                try site.record(current)?.value
                    == Bytes(#"{"patient":{"deceasedBoolean":true}}"#.utf8))
            try await site.admin.expect("201 \(put(other))\n204 DELETE Patient/\(other)")
            #expect(try await site.db.identity(of: other) == nil)
            #expect(try site.record(other) == nil)
        }
    }

    @Test(arguments: counts)
    func aRestrictionStaysWithAFormerNumber(partitions: Int?) async throws {
        try await Site.run(partitions) { site in
            let address = "'address':[{'city':'Leeds'}]"
            try await site.admin.store(
                """
                Patient/ada \(label("R")),\(identifier(other))
                RelatedPerson/mum 'patient':{'identifier':{'system':'\(system)','value':'\(other)'}},\(address)
                Patient/ada \(identifier(current))
                """)
            #expect(try await !site.locates("RelatedPerson/mum"))
            // The second number is another person's, who gets nothing of hers.
            try await site.admin.store("Patient/\(current) \(identifier(current)),\(address)")
            try await site.remove("ada", by: .delete)
            #expect(
                try await [site.locates("RelatedPerson/mum"), site.locates("Patient/\(current)")]
                    == [false, true])
        }
    }

    @Test(arguments: counts)
    func aDeletedPatientsNumberStillLeadsToTheSurvivor(partitions: Int?) async throws {
        try await Site.run(partitions) { site in
            // With so many patients, a search lists the merges instead of looking up each patient's.
            let many: [String] = (0..<101).map {
                "Flag/f\($0) 'subject':{'reference':'Patient/p\($0)'}"
            }
            try await site.admin.store(
                """
                \(many.joined(separator: "\n"))
                Patient/new
                Patient/p0 \(identifier(other)),'link':[{'type':'replaced-by','other':{'reference':'Patient/new'}}]
                AllergyIntolerance/a 'patient':{'identifier':{'system':'\(system)','value':'\(other)'}}
                """)
            try await site.remove("p0", by: .delete)
            #expect(try await site.allergies(of: "new") == 1)
            #expect(
                try await site.admin.ids("Patient?_has:Flag:subject:_lastUpdated=gt2000") == "new")
            let changes = try await site.admin.get(
                "Patient/new/$everything?_since=2000-01-01T00:00:00Z")
            #expect(changes.says("A merge may have added"))
        }
    }

    @Test(arguments: counts)
    func aNumberFindsTheRecordsOfADeletedPatientWithALocalID(partitions: Int?) async throws {
        try await Site.run(partitions) { site in
            func patient(_ id: String, _ family: String) -> String {
                "Patient/\(id) \(identifier(other)),'name':[{'family':'\(family)'}],'birthDate':'1980-01-01'"
            }
            let query = "AllergyIntolerance?patient.identifier=\(system)|\(other)"
            try await site.admin.store(
                """
                \(patient("ada", "Ash"))
                AllergyIntolerance/a 'patient':{'reference':'Patient/ada'}
                AllergyIntolerance/b 'patient':{\(identifier(other).filter { $0 != "[" && $0 != "]" })}
                """)
            try await site.remove("ada", by: .delete)
            let login = site.admin.with("patient/*.rs", patient: other, actor: TestGatekeeper.login)
            for (client, query) in [
                (site.nurse, query), (site.nurse, "AllergyIntolerance?patient=ada"),
                (login, "AllergyIntolerance"),
            ] {
                #expect(try await client.ids(query).split(separator: " ").sorted() == ["a", "b"])
            }
            for (family, expected) in [("Ash", "a"), ("Birch", "")] {
                try await site.admin.store(patient(other, family))
                #expect(try await site.nurse.ids("\(query)&_id=a") == expected)
            }
        }
    }

    @Test(arguments: counts, ["unused", "referred to", "restricted"])
    func anErasureKeepsANumberOnlyWhileItServes(partitions: Int?, state: String) async throws {
        try await Site.run(partitions) { site in
            func isLinked() throws -> [Bool] {
                try [("ada", other), (other, "ada")].map { name, target in
                    String(decoding: try site.record(name)?.value ?? [], as: UTF8.self).contains(
                        target)
                }
            }
            try await site.admin.store(
                """
                Patient/ada \(identifier(other))\(state == "restricted" ? "," + label("R") : "")
                AllergyIntolerance/a 'patient':{'reference':'Patient/ada'}
                """)
            try await site.remove("ada", by: .delete)
            #expect(try isLinked() == [true, true])
            if state != "referred to" {
                try await site.admin.expect("204 DELETE AllergyIntolerance/a")
            }
            try await site.remove("ada", by: .expunge)
            #expect(try isLinked() == [state != "unused", state != "unused"])
            // The request can be repeated once the records are gone.
            try await site.admin.expect("204 DELETE AllergyIntolerance/a")
            _ = try? await site.db.expunge("Patient", "ada")
            #expect(try isLinked() == [state == "restricted", state == "restricted"])
        }
    }

    @Test(arguments: counts)
    func aReverseChainFollowsADeletedPatientsNumberToACopy(partitions: Int?) async throws {
        try await Site.run(partitions) { site in
            let details = "'name':[{'family':'Ash'}],'birthDate':'1970-01-01'"
            try await site.admin.store(
                """
                Patient/\(former) \(identifier(former)),\(details)
                Patient/copy \(identifier(former)),\(details)
                Flag/f 'subject':{'reference':'Patient/\(current)'}
                """)
            try await site.admin.expect("200 POST Patient/$merge?\(pair)")
            let query = "Patient?_id=copy&_has:Flag:subject:_id=f"
            let before: String = try await site.admin.ids(query)
            try await site.remove(former, by: .delete)
            #expect(try await [before, site.admin.ids(query)] == ["copy", "copy"])
        }
    }

    @Test(arguments: counts)
    func earlierPatientsAreProtectedAndGetTheirRecords(partitions: Int?) async throws {
        try await Site.run(partitions) { site in
            site.admin.setClusterLevel(.five)
            try await site.admin.store(
                """
                Patient/\(other) \(label("V"))
                RelatedPerson/mum 'patient':{'reference':'Patient/\(other)'},'address':[{'city':'Leeds'}]
                """)
            try await site.admin.expect(
                "200 POST Patient/$merge?\(pair)\n204 DELETE Patient/\(other)")
            for isBuilt in [false, true] {
                #expect(
                    try [former, current, other].compactMap(site.record).count == (isBuilt ? 3 : 0))
                #expect(try await site.allergies(of: current) == 2)
                #expect(try await !site.locates("RelatedPerson/mum"))
                site.admin.setClusterLevel(.six)
                try await site.build()
            }
            #expect(
                try site.admin.replicas.allSatisfy {
                    try IdentityRecord.areComplete(in: $0.0.reader())
                })
            // A member that has not seen the new level must not add a link that no record has.
            site.admin.setClusterLevel(.five)
            #expect(try await site.admin.run(put("late", link)).status == 409)
        }
    }

    @Test(arguments: Site.Removal.allCases.dropLast())
    fileprivate func aRemovalFirstRecordsAnEarlierPatient(removal: Site.Removal) async throws {
        try await Site.run(nil) { site in
            site.admin.setClusterLevel(.five)
            try await site.admin.store("Patient/\(former) \(label("R")),\(link)")
            site.admin.setClusterLevel(.six)
            try await site.remove(former, by: removal)
            #expect(try await site.allergies(of: current) == 2)
            #expect(try await !site.locates("RelatedPerson/r\(current)"))
        }
    }

    @Test(arguments: [false, true])
    func theFactsHoldAcrossARecovery(restoring: Bool) async throws {
        try await Site.run(nil) { site in
            try await site.admin.store(
                "RelatedPerson/mum 'patient':{'reference':'Patient/\(other)'},'address':[{'city':'Leeds'}]"
            )
            var point = try TestRestorePoint(site.admin, site.bases)
            try await site.admin.store("Patient/\(other) \(label("R"))")
            try await site.admin.expect(
                "200 POST Patient/$merge?\(pair)\n204 DELETE Patient/\(former)")
            try await point.undo(restoring: restoring)
            #expect(try await !site.locates("RelatedPerson/mum"))
            #expect(try await point.replay().allSatisfy { $0 == .replayed })
            #expect(try await !site.locates("RelatedPerson/mum"))
            #expect(try await site.allergies(of: current) == 2)
        }
    }

    @Test func aRevertedCreationLeavesTheEarlierFacts() async throws {
        try await Site.run(nil) { site in
            try await site.admin.expect(
                "200 \(put(current, label("R")))\n204 DELETE Patient/\(current)")
            try await site.admin.expect(
                "201 \(put(current, label("V")))\n201 \(put(other, label("V")))")
            for id in [current, other] {
                let key = Bytes("Patient/\(id)".utf8)
                let step = try Reversion(
                    key, to: nil, over: site.store(of: id).reader().record(key)?.modRevision,
                    rules: site.db.services.rules)
                let outcome = try await site.db.writing(as: Authorship(author: "operator", .revert))
                {
                    try await $0.passingHolds.revert(step)
                }
                #expect(outcome == .written)
            }
            #expect(try await site.db.identity(of: current)?.restriction == .restricted)
            #expect(try await site.db.identity(of: other) == nil)
        }
    }

    @Test func aCountDoesNotRevealTheNameOfADeletedPatientsRelative() async throws {
        try await Site.run(nil) { site in
            try await site.admin.store(
                """
                Patient/\(other) \(label("V"))
                RelatedPerson/mum 'patient':{'reference':'Patient/\(other)'},'name':[{'family':'Ash'}]
                """)
            try await site.remove(other, by: .delete)
            #expect(
                try await site.nurse.get("RelatedPerson?name=Ash&_summary=count").body["total"] == 0
            )
        }
    }

    private func person(_ id: String, _ targets: [String]) -> String {
        let links: String = targets.map { "{'target':{'reference':'\($0)'}}" }.joined(
            separator: ",")
        return "Person/\(id) 'address':[{'city':'Leeds'}],'link':[\(links)]"
    }

    @Test(arguments: counts) func anErasedRelativeLeavesALinkOnlyWhileItServes(partitions: Int?)
        async throws
    {
        try await Site.run(partitions) { site in
            let relative: String = "RelatedPerson/r\(current)"
            try await site.admin.store(person("p", [relative]))
            for number in [former, current] {
                _ = try await site.db.expunge("RelatedPerson", "r\(number)")
            }
            #expect(try site.record("RelatedPerson/r\(former)") == nil)
            #expect(try await site.locates("Person/p"))
            try await site.admin.store("Patient/\(current) \(label("R"))")
            #expect(try await !site.locates("Person/p"))
            try await site.admin.expect(
                """
                200 PATCH Patient/\(current) [{'op':'remove','path':'/meta/security'}]
                204 DELETE Person/p
                """)
            _ = try? await site.db.expunge("RelatedPerson", "r\(current)")
            #expect(try site.record(relative)?.value == Bytes("{}".utf8))
        }
    }

    @Test func aPersonWithTooManyLinksIsRedacted() async throws {
        try await Site.run(nil) { site in
            let wide: [String] = (0...100).map { "RelatedPerson/w\($0)" }
            let chain: [String] = (0...10).map { person("c\($0)", ["Person/c\($0 + 1)"]) }
            try await site.admin.store(
                (chain + [person("wide", wide), person("full", Array(wide.dropLast()))]).joined(
                    separator: "\n"))
            for (id, isShown) in [("c0", false), ("c1", true), ("wide", false), ("full", true)] {
                #expect(try await site.locates("Person/\(id)") == isShown, "\(id)")
            }
        }
    }

    @Test func noClaimOnANumberIsDropped() async throws {
        try await Site.run(nil) { site in
            for number in 0...100 {
                try await site.admin.store(
                    "Patient/p\(number) \(identifier(other))\nFlag/f\(number) 'subject':{'reference':'Patient/p\(number)'}"
                )
                let reply = try await site.admin.run("DELETE Patient/p\(number)")
                #expect(number < 100 ? reply.status == 204 : reply.says("remove the number first"))
            }
            try await site.admin.store(
                """
                Patient/p100 \(identifier(other)),\(label("R"))
                RelatedPerson/mum 'patient':{'identifier':{'system':'\(system)','value':'\(other)'}},'address':[{'city':'Leeds'}]
                """)
            try await site.remove("p100", by: .expunge)
            #expect(try await !site.locates("RelatedPerson/mum"))
            let many: String = (0...100).map { "{'system':'\(system)','value':'n\($0)'}" }.joined(
                separator: ",")
            let reply = try await site.admin.run(
                put("many", "\(label("R")),'identifier':[\(many)]"))
            #expect(reply.says("more than 100 NHS numbers"))
        }
    }

    @Test func anUnreadableRecordDisclosesNothing() async throws {
        try await Site.run(nil) { site in
            let damage = PutRequest(key: IdentityRecord.prefix + current.utf8, value: [0])
            try site.store(of: current).apply(TxnRequest(success: [.put(damage)]))
            #expect(try await site.nurse.get("RelatedPerson/r\(current)").status == 500)
        }
    }
}
