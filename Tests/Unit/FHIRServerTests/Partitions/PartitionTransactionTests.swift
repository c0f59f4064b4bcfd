import FHIRValidation
import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import HTTPTypes
import JSON
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing

@Suite struct PartitionTransactionTests {
    private static let number = "https://fhir.nhs.uk/Id/nhs-number"

    private static func transaction(_ first: String, _ second: String) -> String {
        "POST / " + bundleText("transaction", BasePair.put(first), BasePair.put(second))
    }

    /// `first` is applied between the reads and the commit of `slow`. Both are `status request`.
    private static func overtake(
        _ slow: String, by first: String, _ fhir: FHIRClient,
        sourceLocation: SourceLocation = #_sourceLocation
    ) async throws {
        fhir.partitions?.interfere {
            do { try await fhir.expect(first, sourceLocation: sourceLocation) } catch {
                Issue.record(error)
            }
        }
        try await fhir.with("system/*.cruds", actor: "slow").expect(
            slow, sourceLocation: sourceLocation)
    }

    @Test func aSlotIsBookedOnce() async throws {
        try await withPartitions { fhir, parts in
            let slot = parts.id("s", in: 4)
            try await fhir.store("Slot/\(slot) 'status':'free'")
            let tag = try #require(try await fhir.get("Slot/\(slot)").etag).replacing(
                "\"", with: "\\'")
            let bookings = [1, 2].map {
                Self.transaction(
                    "Slot/\(slot) 'status':'busy'",
                    "Appointment/a\($0) 'participant':[{'actor':{'reference':'Patient/\(parts.id("p", in: $0))'}}]"
                ).replacing("'url':'Slot", with: "'ifMatch':'\(tag)','url':'Slot")
            }
            try await Self.overtake("412 " + bookings[0], by: "200 " + bookings[1], fhir)
            try await fhir.expect(rules: "Appointment -> a2\nSlot?status=busy -> \(slot)")
        }
    }

    @Test func aLostOrHeldPartitionLeavesNothing() async throws {
        try await withPartitions { fhir, parts in
            let (a, b) = (parts.id("a", in: 1), parts.id("b", in: 2))
            let both = Self.transaction("Patient/\(a) 'active':true", "Patient/\(b) 'active':true")
            let db = Database(records: fhir.service, settings: parts.settings.database)
            for (partition, id) in [(1, a), (2, b)] {
                let hold = try #require(
                    RecoveryHold(key: Bytes("$hold/Patient/\(id)/9".utf8), value: []))
                try await db.placeHolds([hold], in: 3)
                try await fhir.expect("409 " + both)
                try await db.clearHolds([hold], in: partition)
                parts.interfere { parts.lost.withLock { $0 = [3] } }
                try await fhir.with("system/*.cruds", actor: "slow").expect(
                    "503 "
                        + Self.transaction(
                            "Patient/\(parts.id("c", in: 3)) 'active':true", "DELETE Patient/\(id)")
                )
                parts.lost.withLock { $0 = [] }
            }
            #expect(try await fhir.ids("Patient") == "")
            #expect(
                try parts.stores.allSatisfy { try $0.reader().transactionStatus.prepared.isEmpty })
        }
    }

    @Test(arguments: [false, true]) func versionsAreThoseOfEachPartition(isCycle: Bool) async throws
    {
        try await withPartitions { fhir, parts in
            let ids = [1, 2].map { parts.id("p", in: $0) }
            let others = [1, 2, 2, 2].map { "Patient/" + parts.id("q", in: $0) }
            try await fhir.store(others.joined(separator: "\n"))
            let entries = (0...1).map { own in
                "{'fullUrl':'urn:uuid:\(own)','request':{'method':'PUT','url':'Patient/\(ids[own])'},'resource':{'resourceType':'Patient','id':'\(ids[own])','link':[{'other':{'reference':'urn:uuid:\(isCycle ? 1 - own : 1)/_history/1'}}]}}"
            }
            parts.interfere { for other in others { _ = try? await fhir.delete(other) } }
            let reply = try await fhir.with("system/*.cruds", actor: "slow").run(
                "POST / Prefer:return=representation {'resourceType':'Bundle','type':'transaction','entry':[\(entries.joined(separator: ","))]}"
            )
            try #require(reply.entries.count == 2, "\(reply.issue)")
            let stored = [
                try await fhir.get("Patient/\(ids[0])"), try await fhir.get("Patient/\(ids[1])"),
            ]
            #expect(stored[0].etag != stored[1].etag)
            for (own, entry) in reply.entries.enumerated() {
                #expect(
                    entry["resource"] == stored[own].body
                        && entry["response"]?["etag"]?.string == stored[own].etag)
                let link = try #require(
                    stored[own].body["link"]?.array?[0]["other"]?["reference"]?.string)
                #expect(try await fhir.get(link).body == stored[isCycle ? 1 - own : 1].body)
            }
        }
    }

    @Test func aVersionInDoubtBlocksNoOtherPatient() async throws {
        @Sendable func linking(_ referrer: String, to target: String, _ language: String) -> String
        {
            "POST / "
                + bundleText(
                    "transaction", BasePair.put("Patient/\(target) 'language':'\(language)'"),
                    BasePair.put(
                        "Patient/\(referrer) 'link':[{'other':{'reference':'urn:uuid:1/_history/1'}}]"
                    )
                ).replacing(
                    "{'request'", with: "{'fullUrl':'urn:uuid:1','request'", maxReplacements: 1)
        }
        try await withPartitions { fhir, parts in
            let (a, b, other) = (parts.id("a", in: 1), parts.id("b", in: 2), parts.id("o", in: 2))
            try await fhir.store("Patient/\(b) 'language':'first'")
            let before = try await fhir.get("Patient/\(b)").body
            // After the prepare, the coordinator reads the target's revision. Its finish then fails.
            parts.interfere {
                parts.stores[1].beforeRead.withLock { $0 = { parts.lost.withLock { $0 = [2] } } }
            }
            try await fhir.with("system/*.cruds", actor: "slow").expect(
                "504 " + linking(a, to: b, "doubted"))
            parts.lost.withLock { $0 = [] }
            try await fhir.store("Patient/\(other)")
            try await fhir.expect("200 " + linking(parts.id("c", in: 3), to: other, "other"))
            guard
                case .decisions(let found) = await parts.stores[0].respond(
                    to: .read(.decisions(after: nil)))
            else { throw RecordServiceError.unavailable(reason: "no list of decisions") }
            let decision = try #require(found.first)
            _ = await parts.stores[1].respond(to: .apply(.finish(decision.id, decision.commit)))
            let actual = try await fhir.get("Patient/\(b)").body["meta"]?["versionId"]?.string
            for _ in 0..<3 {
                try await fhir.expect("200 " + linking(parts.id("d", in: 3), to: b, "later"))
            }

            let link = try #require(
                try await fhir.get("Patient/\(a)").body["link"]?.array?[0]["other"]?["reference"]?
                    .string)
            let promised = try await fhir.get(link).body
            let number = try #require(promised["meta"]?["versionId"]?.string)
            #expect(promised["language"] == "doubted" && link.hasSuffix("/" + number))
            #expect(number != actual)
            let included = try await fhir.get("Patient?_id=\(a)&_include=Patient:link").entries
            #expect(included.last?["resource"] == promised)
            let first = try #require(before["meta"]?["versionId"]?.string)
            #expect(try await fhir.get("Patient/\(b)/_history/\(first)").body == before)
            try await fhir.expect(
                "404 GET Patient/\(b)/_history/1\n404 GET Patient/\(b)/_history/999")
            try await fhir.with("patient/*.rs", patient: other).expect("404 GET " + link)
        }
    }

    @Test func criteriaHoldInEveryPartition() async throws {
        try await withPartitions { fhir, parts in
            let identifiers =
                "'identifier':[{'system':'\(Self.number)','value':'9990000018'},{'value':'local'}]"
            let away = parts.id("p", in: parts.layout.home(of: "9990000018") % 4 + 1)
            // The first has no marker yet, and so is searched in one partition.
            for criteria in ["\(Self.number)|9990000018", "local"] {
                try await Self.overtake(
                    "200 POST Patient If-None-Exist:identifier=\(criteria) {'resourceType':'Patient',\(identifiers)}",
                    by: "201 " + BasePair.put("Patient/\(away) \(identifiers)"), fhir)
                try await fhir.expect("204 DELETE Patient?identifier=local")
            }
            // Its own marker does not fail it.
            for _ in 0..<4 {
                try await fhir.expect(
                    "201 POST Person If-None-Exist:identifier=\(Self.number)|9990000018 {'resourceType':'Person',\(identifiers)}\n204 DELETE Person?identifier=local"
                )
            }
        }
    }

    @Test(arguments: [false, true]) func aValueIsTakenOnce(isUnique: Bool) async throws {
        try await withPartitions { fhir, parts in
            if isUnique { try await fhir.store(PartitionRuleTests.unique) }
            let puts = [1, 2].map { parts.id("p", in: $0) }.map {
                "PUT Patient\(isUnique ? "/" + $0 : "?identifier=x") {'resourceType':'Patient','id':'\($0)','identifier':[{'value':'x'}]}"
            }
            try await Self.overtake(
                (isUnique ? "409 " : "400 ") + puts[0], by: "201 " + puts[1], fhir)
            let found = try await fhir.get("Patient").found
            #expect(found.count == 1)
        }
    }

    @Test(arguments: ["x", "y"])
    func aNewUniqueParameterHoldsForWritesInFlight(value: String) async throws {
        try await withPartitions { fhir, parts in
            try await fhir.store("Patient/\(parts.id("p", in: 2)) 'identifier':[{'value':'x'}]")
            let id = parts.id("p", in: 3)
            try await Self.overtake(
                "\(value == "x" ? 409 : 201) PUT Patient/\(id) {'resourceType':'Patient','id':'\(id)','identifier':[{'value':'\(value)'}]}",
                by: "200 POST / "
                    + bundleText("transaction", BasePair.put(PartitionRuleTests.unique)), fhir)
        }
    }

    @Test(arguments: [("0", 409), ("new", 200)], [false, true])
    func aLargeTypeIsSurveyedInEveryPartition(other: (value: String, status: Int), isLate: Bool)
        async throws
    {
        try await withPartitions({ $0.limits.search.foreignMax = 2 }) { fhir, parts in
            try await fhir.store(PartitionRuleTests.unique.replacing(":true", with: ":false"))
            for number in 0..<4 {
                try await fhir.store(
                    "Patient/\(parts.id("p\(number)", in: 2)) 'identifier':[{'value':'\(number)'}]")
            }
            try await fhir.index()
            let twin: String =
                "Patient/\(parts.id("p", in: 3)) 'identifier':[{'value':'\(other.value)'}]"
            let put: String = "200 POST / " + bundleText("transaction", BasePair.put(twin))
            let define: String =
                "\(other.status) POST / "
                + bundleText("transaction", BasePair.put(PartitionRuleTests.unique))
            if isLate {
                fhir.partitions?.interfere {
                    do { try await fhir.expect(put) } catch { Issue.record(error) }
                }
            }
            try await fhir.with("system/*.cruds", actor: "slow").expect(
                isLate ? define : "\(put)\n\(define)")
            try await fhir.expect("200 GET Patient/\(parts.id("p", in: 3))")
        }
    }

    @Test func manyContendersRegisterOnePerson() async throws {
        try await withPartitions { fhir, _ in
            await withTaskGroup(of: Void.self) { group in
                for number in 0..<24 {
                    group.addTask {
                        let reply = try? await fhir.run(
                            "POST Patient If-None-Exist:identifier=\(number % 2) {'resourceType':'Patient','identifier':[{'value':'0'},{'value':'1'}]}"
                        )
                        #expect([200, 201].contains(reply?.status))
                    }
                }
            }
            let found = try await fhir.get("Patient").found
            #expect(found.count == 1)
        }
    }

    @Test func updatesByTheSameCriteriaTakeTurns() async throws {
        try await withPartitions({ $0.checksReferences = true }) { fhir, parts in
            parts.settings.partitioned?.criteria.waitMax.withLock { $0 = .seconds(600) }
            let before = try parts.stores.map { try $0.reader().appliedIndex.rawValue }.reduce(0, +)
            await withTaskGroup(of: Void.self) { group in
                for number in 0..<24 {
                    group.addTask {
                        let reply = try? await fhir.run(
                            "PUT Organization?identifier=x {'resourceType':'Organization','name':'n\(number)','identifier':[{'value':'x'}]}"
                        )
                        #expect([200, 201].contains(reply?.status))
                    }
                }
            }
            let after = try parts.stores.map { try $0.reader().appliedIndex.rawValue }.reduce(0, +)
            // An attempt takes seven entries, and only a request's first can be out of date.
            #expect(after - before <= 24 * 2 * 7)
            let found = try await fhir.get("Organization").found
            #expect(found.count == 1)
        }
    }

    @Test func referencesNeverDangle() async throws {
        try await withPartitions({ $0.checksReferences = true }) { fhir, parts in
            let doctor = "Practitioner/" + parts.id("d", in: 2)
            let put = BasePair.put(
                "Patient/\(parts.id("p", in: 3)) 'generalPractitioner':[{'reference':'\(doctor)'}]")
            try await fhir.store(doctor)
            try await Self.overtake("422 " + put, by: "204 DELETE " + doctor, fhir)
            try await fhir.store(doctor)
            try await Self.overtake("409 DELETE " + doctor, by: "201 " + put, fhir)
        }
    }

    @Test func aRegistrationThatLosesItsNumberCanBeRepeated() async throws {
        try await TestPartitions.$count.withValue(4) {
            try await withServices(.shared) { admin, _, _ in
                let pds = FHIRClient.origin + "/personal-demographics/"
                let parts = try #require(admin.partitions)
                try await admin.expect("200 PUT \(pds)number-blocks/9992000000-9992099999")
                let numbers = (9_992_000_000..<9_992_000_300).map { "\($0)" }.filter {
                    NHSNumber.isValid($0)
                }
                let free = try #require(
                    numbers.dropFirst(9).first {
                        parts.layout.home(of: $0) != parts.layout.home(of: numbers[0])
                    })
                parts.interfere {
                    try? await admin.store(
                        numbers.prefix { $0 != free }.map { "Patient/" + $0 }.joined(
                            separator: "\n"))
                }
                let request = try RuleRequest(
                    [
                        "POST Patient", "Content-Type: application/json", "$registration",
                        "X-Request-ID: \(randomResourceID())",
                    ], [:])
                var replies: [FHIRReply] = []
                for _ in 0..<2 {
                    replies.append(
                        try await admin.with("spine/pds.worker", actor: "slow").send(
                            .post, pds + "FHIR/R4/Patient", request.headers, bytes: request.body))
                    try await admin.store("Patient/\(free) 'gender':'other'")
                }
                #expect(
                    replies.map(\.status) == [201, 201] && replies[0].body["id"]?.string == free)
                #expect(replies[0].body == replies[1].body && replies[0].etag == replies[1].etag)
            }
        }
    }
}
