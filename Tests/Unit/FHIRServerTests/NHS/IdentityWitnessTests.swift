import FHIRSearch
import FHIRServer
import JSON
import NHSAPI
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing

@testable import FHIRDatabase

private let (former, current, unknown) = ("9000000017", "9000000009", "9000000025")
private let registry = FHIRClient.origin + "/fhir-pds/"
private let counts: [Int?] = [nil, 4]

/// PDS in a base of its own, and an allergy and a relative in `/fhir`.
private func withWitness(
    _ partitions: Int?,
    _ test: @Sendable (FHIRClient, TestBases, TestRecordService) async throws -> Void
)
    async throws
{
    try await withServices(.shared) {
        var facades = NHSFacades(isSandbox: true)
        facades.pdsBase = "fhir-pds"
        $0.facades = facades.all()
    } _: { admin, _, bases in
        let system = try TestRecordService()
        bases.system.withLock { $0 = system }
        try await bases.add("fhir-pds", partitions: partitions, beside: admin)
        for number in [former, current] {
            try await admin.expect(
                "201 PUT \(registry)Patient/\(number) {'resourceType':'Patient','id':'\(number)'}")
        }
        #expect(system.executed == 0, "a registration is not witnessed")
        for (records, settings) in bases.furtherReplicas {
            let db = Database(records: records, settings: settings.database)
            try await IdentityWitness(ofOwn: db)?.raise(db.replica.number, of: db)
        }
        try await admin.store(
            """
            AllergyIntolerance/a 'patient':{'reference':'Patient/\(former)'}
            RelatedPerson/mum 'patient':{'reference':'Patient/\(former)'},'address':[{'city':'Leeds'}]
            """)
        try await test(admin, bases, system)
    }
}

private let merge =
    "POST \(registry)Patient/$merge?source-patient=Patient/\(former)&target-patient=Patient/\(current)"
private let restrict =
    "PATCH \(registry)Patient/\(current) [{'op':'add','path':'/meta','value':{'security':[{'code':'R'}]}}]"

extension TestBases {
    fileprivate func loseMajority() {
        for (records, _) in furtherReplicas { records.hasMajority.store(false, ordering: .relaxed) }
    }
}

@Suite struct IdentityWitnessTests {
    @Test(arguments: 0..<4) func noLostPartitionConfirmsAGuess(lost: Int) async throws {
        try await withWitness(4) { admin, bases, _ in
            let searches: [String] = ["Leeds", "York"].map {
                "GET RelatedPerson?address-city=\($0)"
            }
            for search in searches { try await admin.with("user/*.rs").expect("200 \(search)") }
            let store: TestRecordService = bases.furtherReplicas[lost].0
            store.hasMajority.store(false, ordering: .relaxed)
            for search in searches { try await admin.with("user/*.rs").expect("200 \(search)") }
            for _ in 0..<100 { store.fail(.unavailable(reason: "no replica remains")) }
            for search in searches { try await admin.with("user/*.rs").expect("503 \(search)") }
        }
    }

    @Test(arguments: counts) func aRemainingReplicaServesEveryAcknowledgedFact(partitions: Int?)
        async throws
    {
        try await withWitness(partitions) { admin, bases, _ in
            try await admin.expect("200 \(merge)\n200 \(restrict)")
            bases.loseMajority()
            let nurse = admin.with("user/*.rs")
            try await nurse.expect("503 GET \(registry)Patient/\(current)")
            #expect(try await nurse.ids("AllergyIntolerance?patient=\(current)") == "a")
            let relative = try await nurse.get("RelatedPerson/mum")
            #expect(relative.status == 200 && relative.body["address"] == nil)
            #expect(try await nurse.ids("AllergyIntolerance?patient=\(unknown)") == "503")
        }
    }

    @Test(arguments: [
        merge.replacing(former, with: "X").replacing(current, with: former).replacing(
            "X", with: current),
        restrict, "DELETE \(registry)Patient/\(current)",
        "PATCH \(registry)Patient/\(current) [{'op':'add','path':'/deceasedBoolean','value':true}]",
        "PATCH \(registry)Patient/\(current) [{'op':'add','path':'/extension','value':[{'url':'https://fhir.hl7.org.uk/StructureDefinition/Extension-UKCore-NominatedPharmacy','valueReference':{'identifier':{'value':'FA565'}}}]}]",
    ])
    func aReplicaThatLacksAChangeIsNotRead(change: String) async throws {
        try await withWitness(nil) { admin, bases, _ in
            let store = bases.furtherReplicas[0].0
            let before: RecordReader = try store.reader()
            #expect(try await admin.run(change).status / 100 == 2)
            bases.loseMajority()
            #expect(try await admin.get("AllergyIntolerance?patient=\(former)").status == 200)
            store.lagging.withLock { $0 = before }
            #expect(try await admin.get("AllergyIntolerance?patient=\(former)").status == 503)
        }
    }

    @Test func withoutTheWitnessNothingIsAcknowledgedOrServed() async throws {
        try await withWitness(nil) { admin, bases, system in
            system.hasMajority.store(false, ordering: .relaxed)
            try await admin.expect("504 \(restrict)\n200 GET AllergyIntolerance?patient=\(former)")
            bases.loseMajority()
            try await admin.expect("503 GET AllergyIntolerance?patient=\(former)")
        }
    }
}
