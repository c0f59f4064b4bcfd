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
import Transfers

@Suite struct PartitionMoveTests {
    private struct Stopped: Error {}

    private func filled(seed: UInt64) throws -> MoveWorld {
        let world = try MoveWorld(seed: seed)
        for _ in 0..<60 { try world.write() }
        return world
    }

    @Test(arguments: 0..<16 as Range<UInt64>)
    func everyKeyEndsWholeInOnePartition(seed: UInt64) throws {
        let world = try filled(seed: seed)
        var writes = 0
        world.faultOneIn = 40
        world.beforeCall = { [unowned world] _ in
            guard writes < 150, world.pick(2 + Int(seed % 8)) == 0 else { return }
            writes += 1
            try world.write()
        }
        try world.expectMoved(world.move(observe: world.index))
    }

    /// The first run stands for one whose fence awaits an approval.
    @Test func thePauseAndASecondRunCoverOnlyTheLastChanges() throws {
        let world = try filled(seed: 1)
        #expect(throws: Stopped.self) {
            try world.move {
                if $0 == .closing { throw Stopped() } else { try world.index(on: $0) }
            }
        }
        var events: [PartitionMove.Event] = []
        let late = TxnRequest(success: [.put(PutRequest(key: Bytes("Basic/z".utf8), value: []))])
        let count = try world.move {
            events.append($0)
            if $0 == .closing { try world.source.apply(late) }
        }
        #expect(events == [.closing, .opened(isIndexed: true)] && world.rowsReadWhileFenced == 2)
        #expect(try world.source.reader().retentionStatus().holds.isEmpty)
        try world.expectMoved(count)
    }

    @Test func holdsJoinTheirResourceAlsoAfterItIsRefiled() throws {
        let world = try MoveWorld(seed: 0)
        func file(under patient: Int) throws {
            let flag = #"{"resourceType":"Flag","subject":{"reference":"Patient/\#(patient)"}}"#
            for key in ["Flag/f", "$hold/Flag/f/\(patient)"] {
                let put = PutRequest(key: Bytes(key.utf8), value: Bytes(flag.utf8))
                try world.source.apply(TxnRequest(success: [.put(put)]))
            }
        }
        let layout = PartitionLayout(count: 3)
        let first = try #require(
            (2..<50).first { layout.home(of: "\($0)") != layout.home(of: "f") })
        try file(under: first)
        try world.move {
            try world.index(on: $0)
            if $0 == .closing { for patient in 50..<55 { try file(under: patient) } }
        }
        let home = world.targets[layout.home(of: "\(first)") - 1]
        #expect(try MoveWorld.versions(in: home).count == 12)
    }

    @Test(arguments: [false, true])
    func aLostRowLeavesTheOldBaseServing(isChange: Bool) throws {
        let (world, key) = (try filled(seed: 2), Bytes("Basic/z".utf8))
        let put = TxnRequest(success: [.put(PutRequest(key: key, value: []))])
        if !isChange { try world.source.apply(put) }
        world.beforeCall = { request in
            guard case .apply(var command) = request,
                case .copy(let rows, let cursor, let point) = command.step
            else { return }
            let kept = try VersionRow.decodeAll(rows).filter { $0.key != key }
            command.step = .copy(
                rows: kept.flatMap { VersionRow.encode($0) }, cursor: cursor, point)
            request = .apply(command)
        }
        let failure = #expect(throws: TransferFailure.self) {
            try world.move {
                if $0 == .awaitingIndex { try world.source.apply(put) }
                try world.index(on: $0)
            }
        }
        #expect(try world.phase == .serving && failure?.description.contains("differ") == true)
    }

    /// Release 0.3.0 begins each partition, sends its rows in batches, completes each, and opens them from the last.
    @Test(arguments: 0...12)
    func aMoveOfRelease030Resumes(commands: Int) throws {
        let (world, layout) = (try filled(seed: 3), PartitionLayout(count: 3))
        let (all, point) = try (
            MoveWorld.versions(in: world.source), world.source.reader().page(.status).point
        )
        func cursor(_ rows: ArraySlice<RecordVersion>) -> Bytes {
            var writer = ByteWriter()
            writer.write(UInt8(1))
            writer.writeLengthPrefixed("keyspace fhir-old".utf8)
            writer.writeVarint(UInt64(rows.count))
            writer.writeRaw([1, 0, 0] as Bytes)
            writer.writeOptional(rows.last?.key ?? [])
            writer.writePosition(rows.last?.position)
            return writer.bytes
        }
        let steps: [[TransferCommand.Step]] = layout.all.map { number in
            let own = all.filter {
                let name = String(decoding: $0.key, as: UTF8.self)
                return ["$holds", "$subscription/s"].contains(name)
                    || name != "$export/e" && layout.directory(of: $0.key).partition == number
            }
            let (rows, cut) = (own.map { VersionRow.encode($0) }, own.count * number / 4)
            return [
                .begin(cursor: cursor([])),
                .copy(rows: Bytes(rows[..<cut].joined()), cursor: cursor(own[..<cut]), nil),
                .copy(rows: Bytes(rows[cut...].joined()), cursor: cursor(own[...]), point),
                .open(nil),
            ]
        }
        try world.party(world.source).apply(.fence, for: "to-fhir", after: TransferState())
        for number in 0..<commands {
            let index = number < 9 ? number % 3 : 11 - number
            let command = TransferCommand(
                id: "to-fhir", sequence: UInt64(number / 3), steps[index][number / 3])
            try world.targets[index].apply(.transfer(command), nil)
        }
        world.faultOneIn = 60
        try world.expectMoved(world.move(observe: world.index))
    }

    @Test func referencesByTheOldURLStayLocal() async throws {
        let old = FHIRClient.base + "-old"
        try await BasePair.with(partitions: 3) { pair in
            let (split, partitions) = (pair.split, try #require(pair.split.partitions))
            let letter =
                "'subject':{'reference':'Patient/ada'},'content':[{'attachment':{'url':'\(old)/Binary/b'}}]"
            try await pair.plain.store(
                """
                Patient/ada 'gender':'female'
                Patient/ben
                SearchParameter/s 'url':'urn:s','status':'active','code':'sex','base':['Patient'],'type':'token','expression':'Patient.gender'
                Binary/b 'contentType':'text/plain'
                DocumentReference/d \(letter)
                Observation/o 'subject':{'reference':'\(old)/Patient/ada'}
                Observation/x 'subject':{'reference':'\(old)er/Patient/ada'}
                """)
            partitions.settings.partitioned?.movedFrom.withLock { $0 = "fhir-old" }
            let world = MoveWorld(pair.plain.service, partitions.stores)
            #expect(throws: Stopped.self) {
                try world.move { if $0 == .closing { throw Stopped() } }
            }
            try await split.index()
            try await split.expect("503 GET Patient/ada\n503 GET Patient\n503 GET _history")
            guard case .here(let base) = partitions.locate("fhir", confirming: false) else {
                throw Stopped()
            }
            func auditedKeys() async throws -> Set<Bytes> {
                try await base.person(.id("ada"), withKeys: true, partitions.settings.database).keys
            }
            #expect(try await auditedKeys().isEmpty)
            try world.move { try #require($0 != .awaitingIndex) }
            #expect(try await auditedKeys().contains(Bytes("Binary/b".utf8)))
            let status = try await split.get("Patient/$export", ["Prefer": "respond-async"])
            let exported = try await split.lines(#require(status.headers[.contentLocation]))
            #expect(Set(exported.compactMap { $0["id"]?.string }) == ["ada", "ben", "b", "d", "o"])
            try await split.expect(
                rules: """
                    Observation?patient=ada -> o
                    Observation?subject=Patient/ada -> o
                    Observation?patient.gender=female -> o
                    Observation?_id=o&_include=Observation:subject -> o +ada
                    Patient?_has:Observation:patient:_id=o -> ada
                    Patient?_id=ada&_revinclude=Observation:subject -> ada +o
                    DocumentReference?patient=\(old)/Patient/ada -> d
                    """)
            let record = try await split.ids("Patient/ada/$everything").split { " +".contains($0) }
            #expect(record.sorted() == ["ada", "b", "d", "o"])
            let stolen = letter.replacing("ada", with: "ben")
            try await pair.asPatient("ben").split.expect(
                "404 GET Binary/b\n422 POST DocumentReference {'resourceType':'DocumentReference',\(stolen)}"
            )
            try await pair.asPatient("ada").split.expect(
                "200 GET Binary/b\n404 GET Observation/x\n204 DELETE Observation/o")
        }
    }

    @Test(arguments: [
        ["https://h/r4", "fhir", "https://h/r4"], ["https://h/r4", "fhir-a", "https://h/fhir-a"],
        ["https://h/x/fhir", "fhir-a", "https://h/x/fhir-a"],
    ])
    func theOldURLFollowsTheConfiguredOne(flagNameAndURL given: [String]) throws {
        let common = FHIRServerSettings(baseURL: given[0])
        guard
            case .here(let base) = try TestPartitions(2, common).locate("fhir-b", confirming: false)
        else { throw Stopped() }
        base.partitioned?.movedFrom.withLock { $0 = given[1] }
        let settings = common.database.of(base)
        let own = try #require(settings.baseURL)
        #expect(
            settings.localBases(own) == [own, given[2]] && settings.presentBase(given[2]) == own)
    }
}
