import FHIRDatabase
import FHIRSearch
import FHIRServer
import HTTPTypes
import JSON
import Primitives
import RecordModel
import Synchronization
import Testing

@Suite struct PartitionRuleTests {
    static let unique =
        "SearchParameter/u 'url':'urn:u','status':'active','code':'u','base':['Patient'],'type':'token','expression':'Patient.identifier','extension':[{'url':'http://hapifhir.io/fhir/StructureDefinition/sp-unique','valueBoolean':true}]"

    /// A new patient with a practitioner that other bundles share.
    private static func bundle(practitioner: Int, patient: String = "") -> String {
        """
        POST / {'resourceType':'Bundle','type':'transaction','entry':[
        {'fullUrl':'urn:uuid:1','resource':{'resourceType':'Patient'},'request':{'method':'POST','url':'Patient'\(patient)}},
        {'fullUrl':'urn:uuid:2','resource':{'resourceType':'Practitioner','identifier':[{'value':'\(practitioner)'}]},'request':{'method':'POST','url':'Practitioner','ifNoneExist':'identifier=\(practitioner)'}},
        {'resource':{'resourceType':'Observation','subject':{'reference':'urn:uuid:1'},'performer':[{'reference':'urn:uuid:2'}]},'request':{'method':'POST','url':'Observation'}}]}
        """
    }

    private func race(_ fhir: FHIRClient, _ request: String) async throws -> [Int] {
        try await withThrowingTaskGroup(of: Int.self) { group in
            for _ in 0..<8 { group.addTask { try await fhir.run(request).status } }
            return try await group.reduce([]) { $0 + [$1] }.sorted()
        }
    }

    /// Stored records depend on these values.
    @Test func theHashIsFixed() {
        #expect(
            ["", "ada", "9990000018"].map(PartitionLayout(count: 256).home(of:)) == [39, 234, 68])
    }

    @Test func onePatientNeedsOnePartition() async throws {
        try await withPartitions { fhir, partitions in
            let (id, other) = (partitions.id("p", in: 2), partitions.id("q", in: 3))
            try await fhir.store("Patient/\(id)\nPatient/\(other)")
            let ids = try await fhir.run(
                Self.bundle(practitioner: 1, patient: ",'ifNoneExist':'_id=\(id)'")
            ).entries.map {
                $0["response"]?["location"]?.string?.split(separator: "/").dropLast(2).last ?? ""
            }
            partitions.lost.withLock { $0 = [1, 3, 4] }
            for client in [fhir, fhir.with("patient/*.cruds", patient: id)] {
                try await client.expect(
                    rules: """
                        Observation?patient=\(id)&_include=Observation:performer -> \(ids[2]) +\(ids[1])
                        Observation?subject=Patient/\(id)&_sort=-date -> \(ids[2])
                        Patient/\(id)/$everything -> \(id) \(ids[2]) +\(ids[1])
                        Patient?_id=\(id)&_revinclude=Observation:patient -> \(id) +\(ids[2])
                        """)
            }
            try await fhir.expect(
                """
                200 GET Observation/\(ids[2])/_history
                201 POST Observation If-None-Exist:patient=\(id)&code=x \(observationText("x", of: id, ",'code':{'coding':[{'code':'x'}]}"))
                204 DELETE Observation/\(ids[2])
                503 GET Patient/\(other)
                503 GET Observation?patient=\(id),\(other)
                503 GET Observation
                503 GET Observation?_summary=count
                503 GET _history
                503 GET $export
                """)
        }
    }

    @Test func concurrentCreatesLeaveOneResource() async throws {
        try await withPartitions { fhir, _ in
            try await fhir.store(Self.unique)
            try await fhir.index()
            for number in 0..<4 {
                #expect(
                    try await race(fhir, Self.bundle(practitioner: number))
                        == Array(repeating: 200, count: 8))
                #expect(try await fhir.get("Practitioner?identifier=\(number)").found.count == 1)
                #expect(
                    try await race(
                        fhir,
                        "POST Patient {'resourceType':'Patient','identifier':[{'value':'\(number)'}]}"
                    ) == [201] + Array(repeating: 409, count: 7))
            }
            // The criteria are not tied to the partition that used them first.
            try await fhir.expect("204 DELETE Practitioner?identifier=0")
            #expect(
                try await race(fhir, Self.bundle(practitioner: 0))
                    == Array(repeating: 200, count: 8))
            #expect(
                try await fhir.get("Practitioner?_summary=count").body["total"] == .number("4"))
        }
    }

    @Test func anExportSinceHasASharedResourceOfAQuietPartition() async throws {
        try await withPartitions { fhir, partitions in
            let (id, doctor) = (partitions.id("p", in: 2), partitions.id("d", in: 3))
            for _ in 0..<9 {
                try await fhir.store(
                    "Patient/\(id) 'generalPractitioner':[{'reference':'Practitioner/\(doctor)'}]")
            }
            try await fhir.store(
                "Group/g 'member':[{'entity':{'reference':'Patient/\(id)'}}]\nPractitioner/\(doctor)"
            )
            let time = try #require(
                try await fhir.get("Practitioner/\(doctor)").body["meta"]?["lastUpdated"]?.string)
            #expect(try await fhir.exported("Group/g/$export?_since=\(time)") == doctor)
        }
    }

    @Test func aLargeRecordIsNotCopiedBetweenPartitions() async throws {
        try await withPartitions({
            ($0.limits.search.foreignMax, $0.limits.search.innerMatchesMax) = (5, 5)
        }) { fhir, partitions in
            let (id, doctor) = (partitions.id("p", in: 2), partitions.id("d", in: 3))
            try await fhir.store("Patient/\(id)\nPractitioner/\(doctor)")
            for _ in 0..<9 {
                try await fhir.expect(
                    "201 POST Observation "
                        + observationText(
                            "x", of: id,
                            ",'status':'final','performer':[{'reference':'Practitioner/\(doctor)'}]"
                        ))
            }
            try await fhir.with("patient/*.rs", patient: id).expect(
                "200 GET Practitioner/\(doctor)")
            try await fhir.expect(
                rules:
                    "Practitioner?_has:Observation:performer:status:not=amended -> \(doctor)\nPractitioner?_revinclude=Observation:performer -> 400"
            )
        }
    }

    @Test func laterPagesShowTheFirstPagesState() async throws {
        try await withPartitions { fhir, _ in
            try await fhir.store(
                (0..<9).map { "Patient/p\($0) 'name':[{'family':'n\($0)'}]" }.joined(
                    separator: "\n"))
            let first = try await fhir.get("Patient?_sort=-family&_count=3")
            try await fhir.expect("204 DELETE Patient/p6\n204 DELETE Patient/p2")
            try await fhir.store(
                "Patient/p4 'name':[{'family':'z'}]\nPatient/new 'name':[{'family':'a'}]")
            let next = try #require(first.link("next"))
            #expect(try await fhir.ids(next) == "p5 p4 p3 p2 p1 p0")
            let previous = try #require(try await fhir.get(next).link("previous"))
            #expect(try await fhir.get(previous).found == first.found)
            #expect(try await fhir.ids(next.replacing("-family", with: "family")) == "400")
        }
    }

    /// Anyone can seal a token.
    @Test(arguments: [nil, 4]) func forgedPageTokensAreHarmless(partitions: Int?) async throws {
        try await TestPartitions.$count.withValue(partitions) {
            try await forgeTokens(incarnation: partitions == nil ? 0 : 7)
        }
    }

    private func forgeTokens(incarnation: Int) async throws {
        try await withAccess(storing: []) { fhir, _ in
            try await fhir.store((0..<9).map { "Patient/p\($0)" }.joined(separator: "\n"))
            var generator = SeededGenerator(seed: 1)
            var statuses: Set<Int> = []
            for (path, identity) in [
                ("Patient?_sort=family&", "\(incarnation) /Patient?_sort=family"),
                ("Patient?", "\(incarnation) /Patient?"),
                ("_history?", "\(incarnation) /_history"),
            ] {
                let link = try #require(try await fhir.get(path + "_count=4").link("next"))
                let sealed = try #require(
                    Base64.url.decode(link.split(separator: "_page=")[1].utf8))
                let place = try #require(ContinuationToken.open(sealed, for: Bytes(identity.utf8)))
                for index in place.indices {
                    for value in [UInt64.max, UInt64(Int64.max), 1 << 63, generator.next() % 8]
                        as [UInt64]
                    {
                        var wire = ByteWriter()
                        wire.writeVarint(value)
                        var forged = place
                        forged.replaceSubrange(index...index, with: wire.bytes)
                        statuses.insert(
                            try await fhir.get(
                                path + "_page="
                                    + Base64.url.encode(
                                        ContinuationToken.seal(forged, for: Bytes(identity.utf8)))
                            ).status)
                    }
                }
            }
            #expect(statuses == [200, 400, 410])
        }
    }
}
