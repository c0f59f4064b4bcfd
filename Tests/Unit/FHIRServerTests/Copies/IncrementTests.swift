import FHIRDatabase
import FHIRSearch
import FHIRServer
import HTTPTypes
import JSON
import Testing

extension ExportFollower {
    /// The ids of the next increment, with `-` before the removed ones; `410` if it was refused.
    mutating func next() async throws -> String {
        guard let increment = try await catchUp() else { return "410" }
        let removed: [String] = increment.removed.map {
            "-" + ($0.split(separator: "/").last ?? "")
        }
        return (increment.resources.compactMap { $0["id"]?.string }.sorted() + removed.sorted())
            .joined(separator: " ")
    }
}

/// An export with `_since` has exactly the resources that have entered, changed or left.
@Suite struct IncrementTests {
    private static let merge = "?source-patient=Patient/b&target-patient=Patient/a"

    private static func allergy(_ id: String, of patient: String, _ more: String = "") -> String {
        "AllergyIntolerance/\(id) 'patient':{'reference':'Patient/\(patient)'}\(more)"
    }

    private static func group(_ ids: String...) -> String {
        "Group/g 'member':[\(ids.map { "{'entity':{'reference':'Patient/\($0)'}}" }.joined(separator: ","))]"
    }

    private func withClinic(
        _ partitions: Int?, _ change: (inout FHIRServerSettings) -> Void = { _ in },
        _ test: @Sendable (FHIRClient) async throws -> Void
    ) async throws {
        let stored: [String] = [
            "Patient/a\nPatient/b\nPractitioner/gp", Self.group("a"), Self.allergy("a1", of: "a"),
            Self.allergy("b1", of: "b", ",'recorder':{'reference':'Practitioner/gp'}"),
        ]
        try await TestPartitions.$count.withValue(partitions) {
            try await withAccess(storing: stored, change) { admin, _ in
                for (store, _) in admin.replicas { store.expungeInPlace() }
                try await test(admin.with("system/*.cruds spine/expunge"))
            }
        }
    }

    @Test(arguments: [nil, 4]) func aGroupsExportFollowsItsRecords(partitions: Int?) async throws {
        try await withClinic(partitions) { fhir in
            var follower = ExportFollower(
                fhir, "Group/g/$export?_type=AllergyIntolerance,Patient,Practitioner")
            #expect(try await follower.next() == "a a1")
            #expect(try await follower.next() == "")
            try await fhir.expect("200 POST Patient/$merge" + Self.merge)
            #expect(try await follower.next().hasSuffix("b b1 gp"))
            try await fhir.expect("200 POST Patient/$unmerge" + Self.merge)
            #expect(try await follower.next().hasSuffix("-b -b1 -gp"))
            try await fhir.store(Self.allergy("a1", of: "b") + "\n" + Self.allergy("b2", of: "b"))
            #expect(try await follower.next() == "-a1")
            try await fhir.store(Self.group("b"))
            #expect(try await follower.next() == "a1 b b1 b2 gp -a")
            try await fhir.expect("200 POST AllergyIntolerance/b2/$expunge")
            #expect(try await follower.next() == "-b2")
            try await fhir.expect("200 POST Group/g/$expunge")
            try await fhir.store(Self.group("a"))
            #expect(try await follower.next() == "410")
            #expect(follower.copy.texts.keys.sorted() == ["Patient/a"])
        }
    }

    @Test(arguments: [nil, 4]) func aDeletionWithThePatientIsReported(partitions: Int?) async throws
    {
        try await withClinic(partitions) { fhir in
            var follower = ExportFollower(
                fhir, "Patient/$export?_type=AllergyIntolerance,Patient&patient=Patient/b")
            #expect(try await follower.next() == "b b1")
            try await fhir.expect(
                "200 POST / "
                    + bundleText("transaction", "DELETE AllergyIntolerance/b1", "DELETE Patient/b"))
            #expect(try await follower.next() == "-b -b1")
            try await fhir.with("patient/*.rs", patient: "a").expect(
                "400 GET Patient/$export?patient=Patient/b&_since=2000")
        }
    }

    @Test(arguments: [nil, 4]) func aRemovalNamesNoOtherPatientsRecord(partitions: Int?)
        async throws
    {
        try await withClinic(partitions) { fhir in
            let app = fhir.with("patient/*.rs", patient: "a")
            var follower = ExportFollower(app, "$export?_type=AllergyIntolerance")
            let first = try #require(try await follower.catchUp())
            try await fhir.store(Self.allergy("a1", of: "b") + "\n" + Self.allergy("b2", of: "b"))
            try await fhir.expect(
                "204 DELETE AllergyIntolerance/b1\n200 POST AllergyIntolerance/b2/$expunge")
            let status = try await app.kickOff(follower.url + "&_since=" + first.time)
            let request: JSONValue = ["method": "DELETE", "url": "AllergyIntolerance/a1"]
            #expect(
                try await app.lines(status, "deleted") == [
                    [
                        "resourceType": "Bundle", "type": "transaction",
                        "entry": [["request": request]],
                    ]
                ])
            #expect(try await app.fileURLs(status).isEmpty)
        }
    }

    @Test(arguments: [nil, 4]) func aDownloadResumesAmongUnwrittenResources(partitions: Int?)
        async throws
    {
        try await withClinic(partitions, { $0.limits.exportChunkWorkMax = 40 }) { fhir in
            for number in 2...9 { try await fhir.store(Self.allergy("b\(number)", of: "b")) }
            var follower = ExportFollower(fhir, "Group/g/$export?_type=AllergyIntolerance")
            let first = try #require(try await follower.catchUp())
            try await fhir.store(Self.group("a", "b") + "\n" + Self.allergy("a2", of: "a"))
            let files = try await fhir.fileURLs(
                fhir.kickOff(follower.url + "&_since=" + first.time))
            var (ids, after, cuts): ([String], String?, Int) = ([], "", 0)
            while let resumed = after, cuts < 50 {
                let lines = try await fhir.download(
                    try #require(files.first) + resumed, prefer: "checkpoints")
                ids += lines.prefix { $0["checkpoint"] == nil }.compactMap { $0["id"]?.string }
                after = lines.compactMap { $0["checkpoint"]?.string }.first.map { "&_after=" + $0 }
                cuts += 1
            }
            #expect(cuts > 3 && ids.sorted() == ["a2"] + (1...9).map { "b\($0)" })
        }
    }

    @Test(arguments: [nil, 4], ["Group/g", "Patient"])
    func recordsThatAreTooLargeForOneSearchAreStillCompared(partitions: Int?, level: String)
        async throws
    {
        try await withClinic(
            partitions,
            {
                $0.limits.search.innerMatchesMax = 1
                $0.limits.search.workMax = 3_000
                $0.limits.exportChunkWorkMax = 1_000
            }
        ) { fhir in
            for number in 0..<(partitions == nil ? 400 : 800) {
                try await fhir.store("Practitioner/other\(number)")
            }
            func letter(_ binary: String) -> String {
                "DocumentReference/l 'subject':{'reference':'Patient/a'},'content':[{'attachment':{'url':'Binary/\(binary)'}}]"
            }
            try await fhir.store(
                [
                    "Practitioner/locum\nBinary/wrong\nBinary/right", letter("wrong"),
                    "Provenance/p 'target':[{'reference':'AllergyIntolerance/b1'}]",
                    Self.group("a", "b"),
                ].joined(separator: "\n"))
            var follower = ExportFollower(
                fhir, level + "/$export?_type=AllergyIntolerance,Binary,Practitioner,Provenance")
            #expect(try await follower.next() == "a1 b1 gp p wrong")
            try await fhir.store(
                Self.allergy("a1", of: "a", ",'recorder':{'reference':'Practitioner/locum'}"))
            try await fhir.store(letter("right"))
            try await fhir.expect(
                "204 DELETE Practitioner/other0\n204 DELETE AllergyIntolerance/b1")
            #expect(try await follower.next() == "a1 locum right -b1 -gp -p -wrong")
        }
    }

    @Test(arguments: [nil, 4]) func otherPatientsChangesAddFewReads(partitions: Int?) async throws {
        try await withClinic(partitions) { fhir in
            func write(_ names: [String], _ more: String = "") async throws {
                let entries: [String] = names.flatMap { name in
                    [
                        "PUT Patient/\(name) {'resourceType':'Patient','id':'\(name)'}",
                        "PUT Flag/\(name) {'resourceType':'Flag','id':'\(name)','subject':{'reference':'Patient/\(name)'}\(more)}",
                    ]
                }
                for entry in entries { #expect(try await fhir.run(entry).status / 100 == 2) }
            }
            let (members, others) = ((0..<60).map { "m\($0)" }, (0..<300).map { "o\($0)" })
            try await write(members)
            let references: [String] = members.map { "{'entity':{'reference':'Patient/\($0)'}}" }
            try await fhir.store("Group/g 'member':[\(references.joined(separator: ","))]")
            var follower = ExportFollower(fhir, "Group/g/$export?_type=Flag,Practitioner")
            try await follower.catchUp()
            var costs: [Int] = []
            for (round, changed) in [Array(others.prefix(3)), others].enumerated() {
                try await write(changed + ["m0"], ",'code':{'text':'\(round)'}")
                let before: Int = fhir.replicas.reduce(0) { $0 + $1.0.reads }
                #expect(try await follower.next() == "m0")
                costs.append(fhir.replicas.reduce(0) { $0 + $1.0.reads } - before)
            }
            #expect(costs[1] <= costs[0] * 3 / 2, "\(costs)")
        }
    }

    @Test(arguments: [nil, 4]) func aViewListsTheRowsToRemove(partitions: Int?) async throws {
        try await withClinic(partitions) { fhir in
            func request(_ operation: String, _ more: String) -> String {
                let view =
                    "{'name':'subjectResource','resource':{'resourceType':'ViewDefinition','status':'active','resource':'AllergyIntolerance',"
                    + "'where':[{'path':'criticality.empty()'}],'select':[{'column':[{'name':'id','path':'getResourceKey()'}]}]}}"
                let subject = operation == "run" ? view : "{'name':'subject','part':[\(view)]}"
                return
                    "POST $sql-\(operation)?_format=json&group=Group/g\(more) {'resourceType':'Parameters','parameter':[\(subject)]}"
            }
            func text(_ table: FHIRReply) -> [String] {
                (table.body.array ?? []).map {
                    $0["id"]?.string ?? "-" + ($0["_removed"]?.string ?? "")
                }.sorted()
            }
            try await fhir.store(Self.allergy("a2", of: "a") + "\n" + Self.allergy("a3", of: "a"))
            let whole = try await fhir.run(request("run", ""))
            #expect(text(whole) == ["a1", "a2", "a3"])
            let time = whole.headers.first { $0.name.canonicalName == "x-transaction-time" }
            let since = "&_since=" + (try #require(time?.value))
            try await fhir.store(
                [
                    Self.allergy("a1", of: "b"),
                    Self.allergy("a2", of: "a", ",'criticality':'low'"),
                    Self.allergy("b1", of: "a"),
                ].joined(separator: "\n"))
            #expect(try await text(fhir.run(request("run", since))) == ["b1"])
            let expected = ["-a1", "-a2", "-b1", "b1"]
            #expect(try await text(fhir.run(request("run", since + "&removals=true"))) == expected)
            let started = try await fhir.run(request("export", since + "&removals=true"))
            let status = try #require(started.headers[.contentLocation], "\(started.issue)")
            let file = status.replacing("export-poll-status", with: "sql-export-file") + "&_file=0"
            #expect(try await text(fhir.get(file)) == expected)
            try await fhir.expect("400 " + request("run", "&removals=true"))
        }
    }
}
